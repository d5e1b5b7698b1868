import type { VNode } from "preact";
import { shown } from "./decode.ts";
import { DeviceLink, DeviceState, keepAlive, LastPublish } from "./device.tsx";
import { Check } from "./form.tsx";
import { count, seconds } from "./format.js";
import { type Route, useFilters } from "./hooks.js";
import { NodeFilter } from "./members.tsx";
import type { Device } from "./model.ts";
import { Field, More, Page, Scroll, Search, Text } from "./parts.jsx";
import { type Columns, Count, Th, useTable } from "./table.tsx";
import { Ago, notes } from "./text.tsx";

const never = Number.MAX_SAFE_INTEGER;
const columns: Columns<Device> = {
  client: (d) => d.client || d.user, state: (d) => d.state,
  seen: (d) => d.last_seen?.ago_seconds ?? never, publish: (d) => d.last_publish?.ago_seconds ?? never,
  published: (d) => d.published, refusals: (d) => d.denied + d.refused, keepAlive: (d) => d.connected_at && d.keep_alive_seconds,
};

// Devices lists clients whether or not they have a session. Its link has the parameters of GET devices.
export function Devices({ route }: { route: Route }): VNode {
  const { filters: { prefix, user, node, connected, silent_for, denied }, set, type } = useFilters(route);
  const query = { prefix, user, node, connected, silent_for, denied };
  const table = useTable("devices", query, columns);
  const none = table.missing?.length ? "The nodes that answered know no such device."
    : Object.values(query).some(Boolean) ? "No device matches." : "No device has connected yet.";
  return (
    <Page title="Devices" intro="Clients that the cluster has seen, and users that have never connected." actions={<button onClick={table.reload}>Refresh</button>}>
      <form class="filters device-filters" role="search" onSubmit={(e) => e.preventDefault()}>
        <Field label="Client Identifier begins with" class="wide"><Search value={prefix} onInput={(e) => type({ prefix: e.currentTarget.value })} /></Field>
        <Field label="User"><Text value={user} onInput={(e) => type({ user: e.currentTarget.value })} /></Field>
        <Field label="Silent for">
          <Text value={silent_for} list="silences" placeholder="e.g. 10m" onInput={(e) => type({ silent_for: e.currentTarget.value.trim() })} />
        </Field>
        <datalist id="silences">{["1m", "10m", "1h", "24h"].map((time) => <option key={time} value={time} />)}</datalist>
        <Field label="Connection">
          <select value={connected ?? ""} onChange={(e) => set({ connected: e.currentTarget.value })}>
            <option value="">All</option><option value="true">Connected</option><option value="false">Offline</option>
          </select>
        </Field>
        <NodeFilter value={node} choose={(chosen) => set({ node: chosen })} />
        <Check label="Denied only" checked={denied === "true"} onChange={(e) => set({ denied: e.currentTarget.checked ? "true" : "" })} />
      </form>
      {notes(table.note)}
      <Count table={table} one="device" />
      {table.items.length > 0 && <Scroll label="Devices">
        <table class="devices" aria-busy={Boolean(table.loading)}>
          <thead>
            <tr>
              <Th table={table} by="client">Client</Th><Th table={table} by="state">State</Th>
              <Th table={table} by="seen" class="optional">Last seen</Th><Th table={table} by="publish">Last publish</Th>
              <Th table={table} by="published" class="number optional">Published</Th><Th table={table} by="refusals" class="number optional">Refusals</Th>
              <Th table={table} by="keepAlive" class="number optional">Keep-alive</Th><th scope="col" class="optional">Will</th>
            </tr>
          </thead>
          <tbody>{table.items.map((d) => <Row key={JSON.stringify([d.client, d.user])} device={d} silent={Boolean(silent_for) && !table.loading} />)}</tbody>
        </table>
      </Scroll>}
      {/* Here missing has nodes, not shards, and the note names them. */}
      <More list={{ ...table, missing: undefined }} none={none} />
    </Page>
  );
}

const Row = ({ device: d, silent }: { device: Device; silent: boolean }): VNode => (
  <tr>
    <th scope="row">
      <DeviceLink device={d} />
      {d.user && d.user !== d.client && <div class="muted description">{d.client ? `user ${shown(d.user, 80)}` : "a user"}</div>}
      {d.description && <div class="muted description">{shown(d.description, 80)}</div>}
    </th>
    <td>
      <DeviceState device={d} silent={silent} />
      {d.state === "connected" && d.connected_at && <div class="muted description">for {seconds(d.connected_at.ago_seconds)}, at node {d.node}</div>}
      {d.state === "offline" && d.last_seen && <div class="muted description narrow">seen <Ago moment={d.last_seen} /></div>}
      {d.state === "offline" && d.end_reason && <div class="muted description optional">{shown(d.end_reason, 60)}</div>}
    </td>
    <td class="optional"><Ago moment={d.last_seen} /></td>
    <td><LastPublish device={d} /></td>
    <td class="number optional">{count(d.published)}</td>
    <td class={`number optional ${d.being_denied ? "bad" : ""}`} title={`Denied publishes: ${count(d.denied)}. Refused connections: ${count(d.refused)}.`}>{count(d.denied + d.refused)}</td>
    <td class="number optional">{d.connected_at ? keepAlive(d) : "–"}</td>
    <td class="optional" title={d.will_topic && shown(d.will_topic)}>{!d.connected_at ? "–" : d.will_topic ? "yes" : "no"}</td>
  </tr>
);
