import { render } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";
import { get, hasToken, setToken } from "./api.js";
import { Bans } from "./bans.jsx";
import { Ended } from "./ended.jsx";
import { Client } from "./client.jsx";
import { Clients } from "./clients.jsx";
import { Cluster } from "./cluster.jsx";
import { Connector, Connectors } from "./connectors.jsx";
import { Explain } from "./explain.jsx";
import { plural } from "./format.js";
import { href, usePoll, useRoute } from "./hooks.js";
import { Message } from "./message.jsx";
import { Notice, Page } from "./parts.jsx";
import { Retained } from "./retained.jsx";
import { GroupRules, Rules } from "./rules.tsx";
import { Subscriptions } from "./subscriptions.jsx";
import { Topics } from "./topics.tsx";
import { Trace } from "./trace.tsx";
import { Traffic } from "./traffic.jsx";
import { User } from "./user.tsx";
import { Users } from "./users.tsx";
import "uplot/dist/uPlot.min.css";
import "./style.css";
import "./data.css";

// views are the links of the navigation. A view may have another one for a single item.
const views = {
  cluster: ["Cluster", Cluster],
  topics: ["Topics", Topics],
  traffic: ["Traffic", Traffic],
  clients: ["Clients", Clients, Client],
  subscriptions: ["Subscriptions", Subscriptions],
  retained: ["Retained", Retained, Message],
  users: ["Users", Users, User],
  rules: ["Rules", Rules, GroupRules],
  connectors: ["Connectors", Connectors, Connector],
  trace: ["Trace", Trace],
  explain: ["Explain", Explain],
};
// more has the views that other views link to. Links to #/live open the topics.
const more = { bans: ["", Bans], ended: ["", Ended], live: ["", Topics] };

// App begins anew with each login: an answer to the former token says nothing about this one.
function App() {
  const [logins, setLogins] = useState(0);
  return <Session key={logins} again={() => setLogins(logins + 1)} />;
}

function Session({ again }) {
  const status = usePoll((signal) => get("status", {}, signal), 10_000, []);
  const problem = status.error?.status;
  if (problem === 401) return <Login again={again} failed={hasToken()} />;
  if (problem === 403) return <Outside><h1>No access</h1><p>{status.error.message}.</p></Outside>;
  const logout = hasToken() && (() => (setToken(""), again()));
  if (!status.data) {
    return (
      <Outside>
        <h1>Shoal</h1>
        <p role="status">{status.error ? `Waiting for the node: ${status.error.message}.` : "Loading…"}</p>
        {status.error && logout && <button onClick={logout}>Log out</button>}
      </Outside>
    );
  }
  return <Console status={status.data} logout={logout} />;
}

const Outside = ({ children }) => <main class="outside"><img src="icon.svg" alt="" width="40" height="40" />{children}</main>;

function Login({ again, failed }) {
  const submit = (e) => {
    e.preventDefault();
    setToken(new FormData(e.target).get("token").trim());
    again();
  };
  return (
    <Outside>
      <h1>Log in</h1>
      <form onSubmit={submit}>
        <label class="field"><span>Token of the HTTP API</span>
          <input name="token" type="password" required autoComplete="current-password" autoFocus />
        </label>
        {failed && <Notice tone="bad">This token is wrong.</Notice>}
        <button class="primary">Log in</button>
      </form>
      <p class="muted">The token is in the file that <code>http-token-file</code> names in the node's configuration. The browser forgets it when you close this tab.</p>
    </Outside>
  );
}

function Console({ status, logout }) {
  const route = useRoute();
  const cluster = usePoll((signal) => get("cluster", {}, signal), 3000, []);
  const [, List, Item] = views[route.view] ?? more[route.view] ?? [];
  const View = (route.item === undefined ? List : Item) ?? Missing;
  return (
    <>
      <a class="skip" href="#main" onClick={(e) => (e.preventDefault(), document.querySelector("h1").focus())}>Skip to the content</a>
      <header class="top">
        <a class="brand" href={href("cluster")}><img src="icon.svg" alt="" width="28" height="28" />Shoal</a>
        <Health cluster={cluster} />
        <nav aria-label="Views">
          {Object.entries(views).map(([name, [title]]) => (
            <a key={name} href={href(name)} aria-current={route.view === name ? "page" : undefined}>{title}</a>
          ))}
        </nav>
        <div class="foot">
          <p>Node <b>{status.node}</b><br />{status.build}</p>
          <Theme />
          {logout && <button onClick={logout}>Log out</button>}
        </div>
      </header>
      <View key={`${route.view}/${route.item}`} route={route} status={status} cluster={cluster} />
    </>
  );
}

// Health is the state of the cluster in a few words, on every page.
function Health({ cluster: { data, error } }) {
  if (error) return <a class="health bad" href={href("cluster")}>No answer</a>;
  if (!data) return <span class="health" />;
  const unready = data.members.filter((m) => !m.ready && !m.wish).length;
  const headless = data.shards.filter((s) => !s.leader).length;
  const cut = new Set(data.members.flatMap((m) => m.cut_links ?? []).map((l) => [l.from, l.to].sort().join())).size; // both directions are one link
  const [tone, text] = headless ? ["bad", `${plural(headless, "shard")} without leader`]
    : unready ? ["warn", `${plural(unready, "node")} not ready`]
    : cut ? ["warn", `${plural(cut, "link")} cut`] : ["good", "Healthy"];
  return <a class={`health ${tone}`} href={href("cluster")}>{text}</a>;
}

const themeKey = "shoal-theme";
const root = document.documentElement;
root.dataset.theme = localStorage.getItem(themeKey) ?? "";

function Theme() {
  const [theme, setTheme] = useState(root.dataset.theme);
  useLayoutEffect(() => {
    root.dataset.theme = theme;
    localStorage.setItem(themeKey, theme);
    dispatchEvent(new Event("themechange"));
  }, [theme]);
  return (
    <select aria-label="Colours" value={theme} onChange={(e) => setTheme(e.target.value)}>
      <option value="">System</option>
      <option value="light">Light</option>
      <option value="dark">Dark</option>
    </select>
  );
}

const Missing = () => <Page title="No such page"><p><a href={href("cluster")}>Go to the cluster</a></p></Page>;

render(<App />, document.getElementById("app"));
