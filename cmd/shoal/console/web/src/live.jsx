import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { get } from "./api.js";
import { Chart } from "./chart.jsx";
import { Feed } from "./feed.js";
import { count, measured, plural, visible } from "./format.js";
import { usePoll } from "./hooks.js";
import { subscriber } from "./mqtt.js";
import { Badge, Field, Notice, Page, Search } from "./parts.jsx";

const intro = "Subscribe to a Topic Filter. Numbers in the messages are drawn.";

// Live needs a WebSocket listener of the node that has served this page, because the
// Content-Security-Policy allows no other host.
export function Live({ route, status }) {
  const config = usePoll((signal) => get("config", {}, signal), 60_000, []);
  const secure = location.protocol === "https:";
  const listeners = (status.listeners ?? []).filter((l) => l.protocol === "ws" && !l.addr.startsWith("unix:"));
  const listener = listeners.find((l) => l.tls === secure) ?? listeners.find((l) => l.tls);
  if (!listener) {
    return (
      <Page title="Live" intro={intro}>
        <Notice>
          {secure && listeners.length > 0
            ? <>This page came over HTTPS, so the browser connects only to listeners with TLS, and node {status.node} has none for WebSockets. Set <code>wss-addr</code>, <code>tls-cert</code> and <code>tls-key</code> in its configuration, and restart it.</>
            : <>Browsers connect over WebSocket, and node {status.node} has no listener for it. Set <code>{secure ? "wss-addr: 0.0.0.0:8084" : "ws-addr: 127.0.0.1:8083"}</code> in its configuration, and restart it.</>}
        </Notice>
      </Page>
    );
  }
  if (!config.data && !config.error) return <Page title="Live" intro={intro} />;
  const port = listener.addr.slice(listener.addr.lastIndexOf(":") + 1);
  const address = `${listener.tls ? "wss" : "ws"}://${location.hostname}:${port}${config.data?.settings["ws-path"] ?? "/mqtt"}`;
  return <Subscription key={route.params.filter} address={address} filter={route.params.filter} anonymous={listener.allow_anonymous} />;
}

const drawEvery = 250; // milliseconds
const again = 2000; // milliseconds after which a connection that broke is tried again
const maxCards = 24;

function Subscription({ address, filter, anonymous }) {
  const form = useRef();
  const feed = useRef(new Feed());
  const stop = useRef(() => {});
  const [state, setState] = useState({});
  const [, draw] = useState(0);

  const start = () => {
    stop.current();
    const { url, filter, user, password } = Object.fromEntries(new FormData(form.current));
    feed.current = new Feed();
    let retry;
    let opened = false; // once
    const open = () => {
      const close = subscriber(url, filter, { user, password }, {
        open: () => (opened = true, setState({ running: true, opened, filter })),
        message: (topic, payload) => feed.current.add(topic, payload, Date.now()),
        close: (why) => {
          setState({ running: opened, why, filter });
          if (opened) retry = setTimeout(open, again);
        },
      });
      stop.current = () => (close(), clearTimeout(retry));
    };
    setState({ running: true, filter });
    open();
  };
  const end = () => (stop.current(), setState({}));

  useLayoutEffect(() => {
    if (filter && anonymous) start();
    let drawn;
    const timer = setInterval(() => {
      if (feed.current.messages !== drawn) draw((drawn = feed.current.messages));
    }, drawEvery);
    return () => (clearInterval(timer), stop.current());
  }, []);

  const submit = (e) => {
    e.preventDefault();
    if (state.running) end();
    else start();
  };
  const series = feed.current.sorted();
  return (
    <Page title="Live" intro={intro}>
      <form class="filters" ref={form} onSubmit={submit}>
        <Field label="Topic Filter" class="wide"><Search name="filter" required value={filter ?? "#"} readOnly={state.running} /></Field>
        <Field label="User"><input name="user" autocomplete="username" required={!anonymous} readOnly={state.running} /></Field>
        <Field label="Password"><input name="password" type="password" autocomplete="current-password" readOnly={state.running} /></Field>
        <Field label="WebSocket" class="wide"><input name="url" type="url" required defaultValue={address} readOnly={state.running} spellcheck={false} /></Field>
        <button class={state.running ? "" : "primary"}>{state.running ? "Stop" : "Subscribe"}</button>
      </form>
      {state.why && <Notice tone="bad">{state.running ? "Disconnected, reconnecting" : "Not subscribed"}: {state.why}.</Notice>}
      {state.running && !state.why && <p class="muted">{!state.opened ? "Connecting…" : series.length ? `${plural(feed.current.messages, "message")} received` : "Subscribed. Waiting for the first message."}</p>}
      <ul class="live">{series.slice(0, maxCards).map((s) => <Series key={s.key} series={s} />)}</ul>
      {series.length > maxCards && <p class="muted">{feed.current.overflow && "More than "}{count(series.length)} series have arrived. These are the first {maxCards}: a narrower Topic Filter shows others.</p>}
    </Page>
  );
}

const Series = ({ series: s }) => (
  <li class="card">
    <h2 class="id"><span title={s.topic}>{visible(s.topic)}</span>{s.name && <> <Badge>{s.name}</Badge></>}</h2>
    {s.data ? <>
      <p class="value">{measured(s.value)}</p>
      <Chart small title={s.name || s.topic} series={[{ label: "now", colour: "--series-1" }]} data={s.data} format={measured} />
    </> : <pre tabIndex={0}>{s.text || "(empty)"}</pre>}
  </li>
);
