import { render } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { get, hasToken } from "./api.js";
import { Bans } from "./bans.jsx";
import { Ended } from "./ended.jsx";
import { Client } from "./client.jsx";
import { Clients } from "./clients.jsx";
import { Cluster } from "./cluster.jsx";
import { Connector, Connectors } from "./connectors.jsx";
import { Devices } from "./devices.tsx";
import { Explain } from "./explain.jsx";
import { visible } from "./format.js";
import { HealthBadge, useHealth } from "./health.tsx";
import { Histories, HistoryPage } from "./histories.tsx";
import { href, usePoll, useRoute } from "./hooks.js";
import { getCaller, Login, LogOut, Outside, useCompanyLogin } from "./login.tsx";
import { Menu } from "./menu.tsx";
import { Message } from "./message.jsx";
import { Overview } from "./overview.tsx";
import { lastView, noteView, setDefaultView } from "./reading_view.ts";
import { Readings } from "./readings.tsx";
import { Page } from "./parts.jsx";
import { Retained } from "./retained.jsx";
import { may, ownTenant, setCaller } from "./role.ts";
import { GroupRules, Rules } from "./rules.tsx";
import { Subscriptions } from "./subscriptions.jsx";
import { TenantHistories, TenantOverview } from "./own_tenant.tsx";
import { TenantPage, Tenants } from "./tenants.tsx";
import { Topics } from "./topics.tsx";
import { Trace } from "./trace.tsx";
import { Traffic } from "./traffic.jsx";
import { User } from "./user.tsx";
import { Users } from "./users.tsx";
import "uplot/dist/uPlot.min.css";
import "./style.css";
import "./data.css";
import "./overview.css";
import "./readings.css";

// views are the links of the menu, in groups. A view may have another one for a single item.
// Its name is in bookmarks, so it never changes.
const views = {
  Status: {
    overview: ["Overview", Overview],
    readings: ["Readings", Readings],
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
    tenants: ["Tenants", Tenants, TenantPage],
    bans: ["Bans", Bans],
  },
  Troubleshoot: {
    explain: ["Explain", Explain],
    trace: ["Trace", Trace],
    ended: ["Ended connections", Ended],
  },
};

// tenantViews are all that the user of a tenant gets.
const tenantViews = {
  Status: { overview: ["Overview", TenantOverview], readings: views.Status.readings },
  Clients: views.Clients,
  Messages: { topics: views.Messages.topics, retained: views.Messages.retained, histories: ["Histories", TenantHistories, TenantHistories] },
  Troubleshoot: { explain: views.Troubleshoot.explain },
};
const ownViews = () => (ownTenant() ? tenantViews : views);
const findView = (name) => new Map(Object.values(ownViews()).flatMap(Object.entries)).get(name === "live" ? "topics" : name);

// rolesOfViews has the views that are of no use without a role.
const rolesOfViews = new Map([["readings", "read"], ["trace", "operate"]]);
const isOffered = (view) => may(rolesOfViews.get(view) ?? "view");

// App begins anew with each login: an answer to the former token says nothing about this one.
function App() {
  const [logins, setLogins] = useState(0);
  return <Session key={logins} again={() => setLogins(logins + 1)} />;
}

// The console also opens if the view cannot be read.
const getView = (signal) => get("readings/view", {}, signal).catch(() => undefined);

async function getSession(signal) {
  const caller = await getCaller(signal);
  return caller.tenant ? [caller] : [caller, ...await Promise.all([get("status", {}, signal), getView(signal)])];
}

function Session({ again }) {
  const { data, error, reload } = usePoll(getSession, 10_000, []);
  // A login that has ended leads to the form at once. The page would show errors until the next poll.
  useLayoutEffect(() => {
    addEventListener("refused", reload);
    return () => removeEventListener("refused", reload);
  }, []);
  const refusal = useRef(); // it holds while the node does not answer
  if (!error || error.status === 401 || error.status === 403) refusal.current = error;
  if (useCompanyLogin(data?.[0], error)) return <Outside><h1>Shoal</h1><p role="status">Your company login has ended. Going to a new one…</p></Outside>;
  if (refusal.current) return <Login refusal={refusal.current} again={again} />;
  if (!data) {
    return (
      <Outside>
        <h1>Shoal</h1>
        <p role="status">{error ? `Waiting for the node: ${error.message}.` : "Loading…"}</p>
        {error && <LogOut again={again} />}
      </Outside>
    );
  }
  const [caller, status, view] = data;
  if (view) setDefaultView(view.link);
  setCaller(caller);
  return <Console key={`${caller.role}/${caller.tenant}`} caller={caller} status={status} again={again} />;
}

function Console({ caller, status, again }) {
  const route = useRoute();
  const health = useHealth();
  noteView(route);
  const [, List, Item] = findView(route.view) ?? [];
  const View = isOffered(route.view) ? (route.item === undefined ? List : Item) ?? Missing : Forbidden;
  return (
    <>
      <a class="skip" href="#main" onClick={(e) => (e.preventDefault(), document.querySelector("h1").focus())}>Skip to the content</a>
      <header class="top">
        <a class="brand" href={href("overview")}><img src="icon.svg" alt="" width="28" height="28" />Shoal</a>
        {caller.tenant ? <span class="health">{caller.tenant}</span> : <HealthBadge health={health} />}
        <Menu groups={ownViews()} isOffered={isOffered} route={route} params={{ readings: lastView() }}>
          <div class="foot">
            {status && <p>Node <b>{status.node}</b>, {status.build}</p>}
            {(hasToken() || caller.is_jwt) && caller.name && <p><b>{visible(caller.name)}</b>, role {caller.role}</p>}
            <Theme />
            <LogOut again={again} />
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

const Forbidden = ({ route }) => <Page title="No access"><p>This page needs the role {rolesOfViews.get(route.view)}. <a href={href("overview")}>Go to the overview</a></p></Page>;

const Missing = () => <Page title="No such page"><p><a href={href("overview")}>Go to the overview</a></p></Page>;

render(<App />, document.getElementById("app"));
