// What the cluster remembers of one client, with or without a session.
import type { VNode } from "preact";
import { get } from "./api.js";
import { shown } from "./decode.ts";
import { count, seconds } from "./format.js";
import { href, type Poll, usePoll } from "./hooks.js";
import type { Connection, Device, DevicePage, Ended } from "./model.ts";
import { Badge, Notice } from "./parts.jsx";
import { ownTenant } from "./role.ts";
import { Ago, exact } from "./text.tsx";

// useDevices reads on until it has enough devices, because a page may be empty before the end.
export const useDevices = (query: { client?: string; user?: string }, enough: number, every: number): Poll<DevicePage> => usePoll(async (signal) => {
  let all: DevicePage = { items: [] };
  do {
    const page = await get("devices", { ...query, cursor: all.next, limit: enough - all.items.length }, signal);
    all = { ...all, ...page, next: page.next, items: [...all.items, ...page.items] };
  } while (all.next && all.items.length < enough);
  return all;
}, every, [query.client, query.user]);

// A user that has never connected may have no Client Identifier.
export const DeviceLink = ({ device: { client, user = "" } }: { device: Device }): VNode => (
  !client && ownTenant() ? <span class="id">{exact(user, 256)}</span>
    : <a class="id" href={client ? href("devices", client) : href("users", user)}>{exact(client || user, 256)}</a>
);

export const DeviceState = ({ device: d, silent }: { device: Device; silent?: boolean }): VNode => (
  <span class="badges">
    <Badge tone={d.state !== "connected" ? "warn" : d.being_denied || silent ? "" : "good"}>{d.state.replace("_", " ")}</Badge>
    {d.being_denied ? <Badge tone="bad">denied</Badge> : silent && d.state === "connected" && <Badge tone="warn">silent</Badge>}
  </span>
);

// Of a device that is known only by its session, nobody knows whether it has published.
export const LastPublish = ({ device: d, dated }: { device: Device; dated?: boolean }): VNode => (
  <Ago moment={d.last_publish} dated={dated} none={d.connected_at || d.state === "never_connected" ? "never" : "unknown"} />
);

export const keepAlive = (d: Device): string => (d.keep_alive_seconds ? seconds(d.keep_alive_seconds) : "off");

export const Activity = ({ device: d }: { device: Device }): VNode => (
  <section class="activity">
    <h2>Activity</h2>
    <dl class="facts">
      <dt>Last seen</dt><dd><Ago moment={d.last_seen} dated /></dd>
      <dt>Last publish</dt><dd><LastPublish device={d} dated /></dd>
      {d.first_seen && <><dt>First seen</dt><dd><Ago moment={d.first_seen} dated /></dd></>}
      <dt>Published</dt><dd>{count(d.published)}</dd>
      <dt>Delivered to it</dt><dd>{count(d.delivered)}</dd>
      <dt>Connections</dt><dd>{count(d.connects)}</dd>
      <dt>Denied publishes</dt>
      <dd>
        {count(d.denied)}{d.last_denied && <>, last <Ago moment={d.last_denied} /></>}
        {d.denied_topic && <div class="id">{shown(d.denied_topic)}</div>}
        {d.denied_reason && <div class="muted">{shown(d.denied_reason)}</div>}
      </dd>
      <dt>Refused logins</dt>
      <dd>
        {count(d.refused)}{d.last_refused && <>, last <Ago moment={d.last_refused} /></>}
        {d.refused_reason && <div class="muted">{shown(d.refused_reason)}</div>}
      </dd>
    </dl>
  </section>
);

const protocols: Record<number, string> = { 3: "MQTT 3.1", 4: "MQTT 3.1.1", 5: "MQTT 5" };

// useLostConnection finds a connection that has ended with its node since the device's record was written. No record can tell of that.
function useLostConnection(d?: Device): Ended | undefined {
  const client = d?.state === "offline" && !ownTenant() ? d.client : ""; // the list is closed to tenants
  const { data } = usePoll(async (signal) => (client ? (await get("ended", { client }, signal)).items : []), 5000, [client]);
  const seen = Date.parse(d?.last_seen?.time ?? "");
  return data?.findLast((e) => e.why === "its node went down" && Date.parse(e.time) >= seen);
}

// LatestConnection shows the present connection, or else the last one.
export function LatestConnection({ device, present }: { device?: Device; present?: Connection }): VNode | null {
  const lost = useLostConnection(device);
  if (present?.unknown) return <section><h2>Connection</h2><Notice>Details are unavailable: {present.unknown}</Notice></section>;
  // A node of an older version has connections of which no record tells.
  const d = device?.connected_at && (!present || device.state === "connected") ? device : undefined;
  const c = present ?? d;
  if (!c) return null;
  const ended = !present && d?.state !== "connected";
  const why = d?.end_reason ?? (lost?.node === d?.node ? lost?.why : undefined);
  return (
    <section class="connection">
      <h2>{ended ? "Last connection" : "Connection"}</h2>
      <dl class="facts">
        {d && <><dt>Connected</dt><dd><Ago moment={d.connected_at} dated /></dd></>}
        {ended && why && <><dt>Why it ended</dt><dd>{shown(why)}</dd></>}
        {ended && lost && why !== lost.why && <><dt>A later connection</dt><dd>ended at node {lost.node}: {lost.why}</dd></>}
        <dt>User</dt><dd>{c.user ? <span class="id">{shown(c.user, 256)}</span> : "anonymous"}</dd>
        <dt>Address</dt><dd class="id">{c.address}</dd>
        <dt>Listener</dt><dd>{c.listener}{ended && `, at node ${d?.node}`}</dd>
        <dt>Protocol</dt><dd>{protocols[c.protocol ?? 0]}</dd>
        {d && <>
          <dt>Keep-alive</dt><dd>{keepAlive(d)}</dd>
          <dt>Will</dt><dd>{d.will_topic ? <span class="id">{shown(d.will_topic)}</span> : "none"}</dd>
        </>}
      </dl>
    </section>
  );
}
