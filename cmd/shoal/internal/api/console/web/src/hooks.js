import { useCallback, useLayoutEffect, useRef, useState } from "preact/hooks";

// All effects of the console are layout effects. Others run only after the browser has drawn:
// what a user typed or pressed before that would be erased or missed.

// usePoll calls load now and then every so many milliseconds while the page is visible. data is
// the last good answer, and error says why there is no newer one.
export function usePoll(load, every, deps) {
  const [state, setState] = useState({});
  const again = useRef(() => {});
  useLayoutEffect(() => {
    const stop = new AbortController();
    let timer;
    let running = false;
    const look = async () => {
      if (running) return;
      running = true;
      clearTimeout(timer);
      try {
        const data = await load(stop.signal);
        if (!stop.signal.aborted) setState({ data, at: Date.now() });
      } catch (error) {
        if (!stop.signal.aborted) setState((s) => ({ ...s, error }));
      }
      running = false;
      if (!stop.signal.aborted && !document.hidden) timer = setTimeout(look, every);
    };
    const shown = () => document.hidden || look();
    document.addEventListener("visibilitychange", shown);
    again.current = look;
    look();
    return () => {
      stop.abort();
      clearTimeout(timer);
      document.removeEventListener("visibilitychange", shown);
      setState({});
    };
  }, deps);
  return { ...state, reload: useCallback(() => again.current(), []) };
}

// separator joins the values of exclude, the one parameter that a link repeats. No topic has this character.
export const separator = "\0";

export function paramsIn(query) {
  const all = new URLSearchParams(query);
  return { ...Object.fromEntries(all), ...(all.has("exclude") && { exclude: all.getAll("exclude").join(separator) }) };
}

export const queryIn = (params) => String(new URLSearchParams(
  Object.entries(params ?? {}).filter(([, v]) => v).flatMap(([name, v]) => (name === "exclude" ? v.split(separator) : [v]).map((each) => [name, each])),
));

// The part of the URL after # names the view: #/clients/ID?node=a. Its item may contain any
// character.
function parse() {
  const [path, query] = location.hash.replace(/^#\/?/, "").split("?");
  const [view, item] = path.split("/");
  try {
    return { view: view || "overview", item: item && decodeURIComponent(item), params: paramsIn(query) };
  } catch {
    return { view: "overview", params: {} }; // no URL of ours
  }
}

export function useRoute() {
  const [route, setRoute] = useState(parse);
  useLayoutEffect(() => {
    const changed = () => setRoute(parse());
    addEventListener("hashchange", changed);
    return () => removeEventListener("hashchange", changed);
  }, []);
  return route;
}

export function href(view, item, params) {
  const query = queryIn(params);
  return `#/${view}${item === undefined ? "" : `/${encodeURIComponent(item)}`}${query && `?${query}`}`;
}

// useFilters keeps what a list selects in the URL, so that links and the back button work. set
// changes it at once, type when the user pauses.
export function useFilters(route) {
  const timer = useRef();
  const typed = useRef({}); // in all fields, since the last pause
  const latest = useRef();
  latest.current = route.params;
  const set = (change) => {
    clearTimeout(timer.current);
    change = { ...typed.current, ...change };
    typed.current = {};
    const now = parse();
    if (now.view !== route.view || now.item !== route.item) return; // the user is leaving, and must not be taken back
    latest.current = { ...latest.current, ...change };
    location.replace(href(route.view, undefined, latest.current));
  };
  useLayoutEffect(() => () => clearTimeout(timer.current), []);
  return {
    filters: route.params,
    set,
    type: (change) => {
      clearTimeout(timer.current);
      typed.current = { ...typed.current, ...change };
      timer.current = setTimeout(set, 250, {});
    },
  };
}
