import { render } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";
import { get, hasToken, setToken } from "./api.js";
import { Bans } from "./bans.jsx";
import { Ended } from "./ended.jsx";
import { Client } from "./client.jsx";
import { Clients } from "./clients.jsx";
import { Cluster } from "./cluster.jsx";
import { Connector, Connectors } from "./connectors.jsx";
import { Devices } from "./devices.tsx";
import { Explain } from "./explain.jsx";
import { HealthBadge, useHealth } from "./health.tsx";
import { Histories, HistoryPage } from "./histories.tsx";
import { href, usePoll, useRoute } from "./hooks.js";
import { Menu } from "./menu.tsx";
import { Message } from "./message.jsx";
import { Overview } from "./overview.tsx";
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
import "./overview.css";

// views are the links of the menu, in groups. A view may have another one for a single item.
// Its name is in bookmarks, so it never changes.
const views = {
  Status: {
    overview: ["Overview", Overview],
    traffic: ["Traffic", Traffic],
    cluster: ["Cluster", Cluster],
  },
  Clients: {
    devices: ["Devices", Devices, Client],
    clients: ["Sessions", Clients, Client],
    subscriptions: ["Subscriptions", Subscriptions],
  },
  Messages: {
    topics: ["Topics", Topics],
    retained: ["Retained", Retained, Message],
    histories: ["Histories", Histories, HistoryPage],
    connectors: ["Connectors", Connectors, Connector],
  },
  Access: {
    users: ["Users", Users, User],
    rules: ["Rules", Rules, GroupRules],
    bans: ["Bans", Bans],
  },
  Troubleshoot: {
    explain: ["Explain", Explain],
    trace: ["Trace", Trace],
    ended: ["Ended connections", Ended],
  },
};
const viewsByName = new Map(Object.values(views).flatMap(Object.entries)).set("live", views.Messages.topics);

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
  const health = useHealth();
  const [, List, Item] = viewsByName.get(route.view) ?? [];
  const View = (route.item === undefined ? List : Item) ?? Missing;
  return (
    <>
      <a class="skip" href="#main" onClick={(e) => (e.preventDefault(), document.querySelector("h1").focus())}>Skip to the content</a>
      <header class="top">
        <a class="brand" href={href("overview")}><img src="icon.svg" alt="" width="28" height="28" />Shoal</a>
        <HealthBadge health={health} />
        <Menu groups={views} route={route}>
          <div class="foot">
            <p>Node <b>{status.node}</b>, {status.build}</p>
            <Theme />
            {logout && <button onClick={logout}>Log out</button>}
          </div>
        </Menu>
      </header>
      <View key={`${route.view}/${route.item}`} route={route} status={status} health={health} />
    </>
  );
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

const Missing = () => <Page title="No such page"><p><a href={href("overview")}>Go to the overview</a></p></Page>;

render(<App />, document.getElementById("app"));
