import { brief, bytes, count, seconds, visible } from "./format.js";
import { href, useFilters } from "./hooks.js";
import { NodeFilter } from "./members.tsx";
import { Field, More, Page, Scroll, Search, Text } from "./parts.jsx";
import { Count, Th, useTable } from "./table.tsx";
import { exact } from "./text.tsx";

const ofDurable = (figure) => (s) => (s.durable ? s[figure] : undefined);
const columns = {
  client: (s) => s.client, user: (s) => s.user, address: (s) => s.address, node: (s) => s.node,
  queued: ofDurable("queued"), dropped: ofDurable("dropped"), subscriptions: ofDurable("subscriptions"),
};

// A connector has a session, but the nodes do not count it as a connected client.
const isConnector = (s) => s.client.startsWith("$connector/");
// The dead letters of a connector are stored as a session below its name.
const isDeadLetters = (s) => /^\$connector\/.*\//.test(s.client);

export function Clients({ route }) {
  const { filters, set, type } = useFilters(route);
  const connectedOnly = filters.connected === "true" || Boolean(filters.node);
  const list = useTable("sessions", {
    prefix: filters.prefix, user: filters.user, node: filters.node, connected: filters.connected, backlog_gt: filters.queued,
  }, columns, (s) => !isDeadLetters(s) && (!connectedOnly || !isConnector(s)));
  return (
    <Page title="Sessions" intro={<>Connected clients, and offline ones with a persistent session. <a href={href("devices")}>Devices</a> says when each was last seen.</>} actions={<button onClick={list.reload}>Refresh</button>}>
      <form class="filters" role="search" onSubmit={(e) => e.preventDefault()}>
        <Field label="Client Identifier begins with" class="wide">
          <Search value={filters.prefix} onInput={(e) => type({ prefix: e.target.value })} />
        </Field>
        <Field label="User">
          <Text value={filters.user} onInput={(e) => type({ user: e.target.value })} />
        </Field>
        <Field label="Connection">
          <select value={filters.connected ?? ""} onChange={(e) => set({ connected: e.target.value, node: e.target.value === "false" ? "" : filters.node })}>
            <option value="">All</option>
            <option value="true">Connected</option>
            <option value="false">Offline</option>
          </select>
        </Field>
        <NodeFilter value={filters.node} choose={(node) => set({ node, connected: "" })} />
        <Field label="Queued messages">
          <select value={filters.queued ?? ""} onChange={(e) => set({ queued: e.target.value })}>
            <option value="">Any number</option>
            {[0, 100, 1000, 10_000].map((n) => <option key={n} value={n}>More than {count(n)}</option>)}
          </select>
        </Field>
      </form>
      <Count table={list} one={connectedOnly ? "connected client" : "session"} />
      {list.items.length > 0 && <Scroll label="Sessions">
        <table>
          <thead>
            <tr>
              <Th table={list} by="client">Client</Th>
              <Th table={list} by="user">User</Th>
              <Th table={list} by="address" class="optional">Address</Th>
              <Th table={list} by="node">Node</Th>
              <Th table={list} by="queued" class="number">Queued</Th>
              <Th table={list} by="dropped" class="number optional">Dropped</Th>
              <Th table={list} by="subscriptions" class="number optional">Subscriptions</Th>
              <th scope="col" class="optional">Session ends</th>
            </tr>
          </thead>
          <tbody>{list.items.map((s) => <Row key={s.client} session={s} />)}</tbody>
        </table>
      </Scroll>}
      <More list={list} none="No session matches." />
    </Page>
  );
}

function Row({ session: s }) {
  // Shards know these figures of durable sessions only.
  const figure = (n, text = count(n)) => (s.durable ? text : <span class="muted" title="Open the client to see what its node knows">–</span>);
  return (
    <tr>
      <th scope="row" class="id"><a href={href("clients", s.client)}>{exact(s.client)}</a><small class="narrow muted">{s.address}</small></th>
      <td>{s.user ? <span class="id">{visible(s.user)}</span> : <span class="muted">{isConnector(s) ? "connector" : s.address ? "none" : "–"}</span>}</td>
      <td class="id address optional">{s.address ?? <span class="muted">–</span>}</td>
      <td>{s.node ? <><i class="dot leader small" /> {s.node}</> : <span class="muted">offline{s.away_seconds > 0 && ` ${seconds(s.away_seconds)}`}</span>}</td>
      <td class="number">{figure(s.queued, <>{brief(s.queued)}{s.queued > 0 && <small class="optional">{bytes(s.queued_bytes)}</small>}</>)}</td>
      <td class={`number optional ${s.dropped ? "bad" : ""}`}>{figure(s.dropped, brief(s.dropped))}</td>
      <td class="number optional">{figure(s.subscriptions)}</td>
      <td class="optional muted">{ends(s)}</td>
    </tr>
  );
}

// forever is the Session Expiry Interval of a session that does not expire.
const forever = 0xffffffff;

export function ends(s) {
  if (!s.durable) return "with its connection";
  if (s.expiry_seconds === forever) return "never";
  if (s.node) return `${seconds(s.expiry_seconds)} after disconnecting`;
  return `in ${seconds(Math.max(0, s.expiry_seconds - (s.away_seconds ?? 0)))}`;
}
