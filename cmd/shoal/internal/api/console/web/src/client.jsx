import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { get, remove } from "./api.js";
import { Ban } from "./ban.tsx";
import { Chart } from "./chart.jsx";
import { ends } from "./clients.jsx";
import { Activity, LastPublish, LatestConnection, useDevices } from "./device.tsx";
import { brief, count, plural, seconds, visible } from "./format.js";
import { ProblemsOf } from "./health.tsx";
import { href, usePoll } from "./hooks.js";
import { Badge, Confirm, Notice, Page, Scroll, Stale, Tile } from "./parts.jsx";
import { Queue } from "./queued.tsx";
import { overflows, SessionLimits } from "./session_limits.tsx";
import { SomeReadings } from "./some_readings.tsx";
import { bytesOfLimit, ofLimit, timeLeft } from "./queue.ts";
import { Replay } from "./replay.tsx";
import { may, ownTenant } from "./role.ts";
import { exact, notes } from "./text.tsx";

// Client shows what one client has done, its connection and its session.
export function Client({ route, health }) {
  const client = route.item;
  const { data: s, error, at, reload } = usePoll((signal) => get("session", { client }, signal), 2000, [client]);
  const [asked, setAsked] = useState();
  const devices = useDevices({ client }, 1, 2000);
  const device = devices.data?.items[0];
  const close = () => (setAsked(), reload(), devices.reload());
  const gone = error?.status === 404;
  const session = gone ? undefined : s;
  const actions = <>
    <a class="button" href={href("explain", undefined, { client })}>Explain…</a>
    {may("operate") && <a class="button" href={href("trace", undefined, { client })}>Trace…</a>}
    {may("operate") && <button onClick={() => setAsked("ban")}>Ban…</button>}
    {session?.node && may("operate") && <button onClick={() => setAsked("disconnect")}>Disconnect…</button>}
    {device?.first_seen && device.state !== "connected" && may("operate") && <button onClick={() => setAsked("forget")}>Forget…</button>}
    {session?.durable && !session.node && !client.startsWith("$connector/") && may("admin") && <button onClick={() => setAsked("limits")}>Queue limits…</button>}
    {session && may("admin") && <button class="danger" onClick={() => setAsked("delete")}>Delete session…</button>}
  </>;
  return (
    <Page title={exact(client)} actions={actions} intro={<>{device?.description && <><bdi class="described">{visible(device.description)}</bdi> · </>}<a href={href("devices")}>All devices</a> · <a href={href("clients")}>All sessions</a></>}>
      {error && !gone ? <Stale error={error} at={at} /> : <Stale {...devices} />}
      {notes(devices.data?.note)}
      <ProblemsOf health={health} kind="client" name={client} />
      {(session || device) && <Figures session={session} device={device} />}
      {session?.durable && <Advice session={session} />}
      <SomeReadings view={{ client }} limit={12} />
      <div class="columns">
        {device && <Activity device={device} />}
        <LatestConnection device={device} present={session?.connection} />
      </div>
      {gone && <><h2>Session</h2><p class="muted" role="status">This client has no session{s && " any more"}.</p></>}
      {!session && !gone && (device || error) && <p class="muted" role="status">Its session and queue are unknown, because the cluster has not answered{!error && " yet"}.</p>}
      {session && <Session session={session} at={at} />}
      {session?.durable && !ownTenant() && <Replay key={"replay " + client} client={client} />}
      {session?.durable && may("read") && <Queue key={client} of={{ client }} />}
      {asked === "forget" && (
        <Confirm title="Forget this device?" action="Forget" danger close={close} run={() => remove("devices", { client })}>
          <p>This deletes its times and counts, for a device that is out of service. Its user and its session stay.</p>
        </Confirm>
      )}
      {asked === "limits" && <SessionLimits session={s} close={close} />}
      {asked === "ban" && <Ban client={client} close={close} />}
      {asked === "disconnect" && (
        <Confirm title="Disconnect this client?" action="Disconnect" close={close} run={() => remove("clients", { client })}>
          <p>{s.durable ? "Its session, subscriptions and queued messages stay." : "Its session ends with the connection."} The client may connect again at once.</p>
        </Confirm>
      )}
      {asked === "delete" && (
        <Confirm title="Delete this session?" action="Delete session" danger close={close} run={() => remove("sessions", { client })}>
          <p>This deletes its {plural(s.filters.length, "subscription")} and its whole queue for good: {plural(s.queued, "message")} so far. {s.node && "The client is disconnected, and may connect again."}</p>
        </Confirm>
      )}
    </Page>
  );
}

// Figures needs a session, a device or both.
function Figures({ session: s, device: d }) {
  const node = s ? s.node : d.state === "connected" && d.node;
  const away = s?.away_seconds ?? (d?.state === "offline" && d.last_seen?.ago_seconds);
  const state = node ? "Connected" : !s && d.state === "never_connected" ? "Never connected" : "Offline";
  return (
    <dl class="tiles summary-tiles">
      <Tile label="Connection" value={state} tone={!node ? "warn" : d?.being_denied ? "" : "good"} note={node ? `to node ${node}` : away > 0 && `for ${seconds(away)}`} />
      {d && <Tile label="Last publish" value={<LastPublish device={d} />} />}
      {d?.denied > 0 && <Tile label="Denied publishes" value={count(d.denied)} tone={d.being_denied ? "bad" : ""} />}
      {s?.durable && <>
        <Tile label="Queued messages" value={brief(s.queued)} note={ofLimit(s.max_queued_messages) + bytesOfLimit(s.queued_bytes, s.max_queued_bytes) + timeLeft(s.full_in_seconds)} />
        {s.oldest_seconds !== undefined && <Tile label="Oldest message" value={seconds(s.oldest_seconds)} />}
        <Tile label="In flight" value={count(s.in_flight)} note={s.in_flight > 0 && "not acknowledged"} />
        <Tile label="Dropped messages" value={brief(s.dropped)} tone={s.dropped ? "bad" : ""} />
      </>}
    </dl>
  );
}

function Session({ session: s, at }) {
  const history = useHistory(s.queued, at);
  return (
    <>
      <h2>Session</h2>
      <div class="columns session">
        <dl class="facts">
          <dt>Kind</dt><dd>{s.durable ? "Outlives its connection" : "Ends with its connection"}</dd>
          {s.durable && <><dt>Ends</dt><dd>{ends(s)}</dd></>}
          {s.durable && <><dt>When the queue is full</dt><dd>{overflows[s.queue_overflow] ?? s.queue_overflow}</dd></>}
          {s.receive_maximum > 0 && <><dt>Receive Maximum</dt><dd>{plural(s.receive_maximum, "message")} at a time</dd></>}
          <dt>Shard</dt><dd>{s.shard}</dd>
        </dl>
        {s.durable && history[0].length > 1 && <Chart title="Queued messages" series={[{ label: "Queued", colour: "--series-1" }]} data={history} format={brief} whole />}
      </div>
      <h2 id="filters">Subscriptions</h2>
      {s.filters.length === 0 ? <p class="muted">It has none, so it gets no messages.</p> : <Scroll label="Subscriptions">
        <table aria-labelledby="filters">
          <thead><tr><th scope="col">Topic Filter</th><th scope="col" class="number">QoS</th><th scope="col">Options</th></tr></thead>
          <tbody>{s.filters.map((f) => (
            <tr key={f.filter}><th scope="row" class="id">{visible(f.filter)}</th><td class="number">{f.qos}</td><td><Options of={f} /></td></tr>
          ))}</tbody>
        </table>
      </Scroll>}
    </>
  );
}

// Advice says why a queue does not get shorter.
function Advice({ session: s }) {
  if (s.queued === 0) return null;
  if (!s.node) return <Notice>Messages wait until the client connects again.</Notice>;
  if (s.receive_maximum > 0 && s.in_flight >= s.receive_maximum) return <Notice>The client has not acknowledged the messages that it got. It gets no more until it does.</Notice>;
  return null;
}

export const Options = ({ of: s }) => (
  <>
    {s.filter.startsWith("$share/") && <Badge>shared</Badge>}
    {s.no_local && <Badge>not its own messages</Badge>}
    {s.retain_as_published && <Badge>keeps the retain flag</Badge>}
    {s.identifier > 0 && <Badge>identifier {s.identifier}</Badge>}
  </>
);

const historyLength = 300;

// useHistory remembers the values that a figure had while the page was open.
function useHistory(value, at) {
  const [history, setHistory] = useState([[], []]);
  const last = useRef();
  useLayoutEffect(() => {
    if (last.current === at) return;
    last.current = at;
    setHistory(([times, values]) => [[...times, at / 1000].slice(-historyLength), [...values, value].slice(-historyLength)]);
  }, [at]);
  return history;
}
