import type { VNode } from "preact";
import { get } from "./api.js";
import { shown } from "./decode.ts";
import { bytes, count, seconds } from "./format.js";
import { type Health, HealthUnknown, Problems } from "./health.tsx";
import { href, usePoll } from "./hooks.js";
import type { HealthDisk, Health as HealthReport } from "./model.ts";
import { Page, Stale, Tile } from "./parts.jsx";
import { ofLimit, timeLeft } from "./queue.ts";
import { defaultView, isEmpty, withoutVisit } from "./reading_view.ts";
import { SomeReadings } from "./some_readings.tsx";
import { MessagesChart, RateTiles, useTraffic } from "./throughput.tsx";

// Overview is the first page: what is wrong, and the figures that show a cluster at work.
export function Overview({ health }: { health: Health }): VNode {
  const traffic = useTraffic("");
  const { report } = health;
  return (
    <Page title="Overview">
      <HealthUnknown health={health} />
      {health.unknown === undefined && <Stale {...traffic} />}
      <dl class="tiles summary-tiles">
        <RateTiles samples={traffic.data} now={report?.time} />
        <Online />
        <Backlog report={report} />
      </dl>
      <Problems health={health} />
      <SomeReadings view={withoutVisit(defaultView())} limit={isEmpty(defaultView()) ? 3 : 6} />
      <div class="overview">
        <MessagesChart samples={traffic.data} />
        <section class="card disks">
          <h2>Disks</h2>
          {report?.disks?.length ? <ul>{report.disks.map((d) => <DiskUse key={d.node} disk={d} />)}</ul> : <p class="muted">Unknown.</p>}
          {report?.last_backup && <p class="muted">Last backup: {seconds(Math.max(0, Date.parse(report.time) - Date.parse(report.last_backup)) / 1000)} ago</p>}
          <a href={href("cluster")}>Nodes and shards</a>
        </section>
      </div>
    </Page>
  );
}

// Online counts what the page of devices lists.
export function Online(): VNode {
  const { data, error } = usePoll((signal) => get("devices", { count: true }, signal), 5000, []);
  const n = error ? undefined : data?.count;
  return (
    <Tile label="Devices" value={n ? <><a href={href("devices", undefined, { connected: "true" })}>{count(n.connected)}</a> <span class="of">of {count(n.devices)} online</span></> : "–"}
      note={<>{data?.missing && "or more; "}<a href={href("devices", undefined, { silent_for: "10m" })}>Find silent devices</a></>} />
  );
}

function Backlog({ report }: { report?: HealthReport }): VNode {
  const longest = report?.longest_backlog;
  if (!longest) return <Tile label="Longest backlog" value={report?.complete ? "0" : "–"} />;
  const owner = longest.connector ? <a href={href("connectors", longest.connector)}>connector {shown(longest.connector, 40)}</a>
    : <a href={href("clients", longest.client)}>{shown(longest.client, 40)}</a>;
  return <Tile label="Longest backlog" value={count(longest.queued)} note={<>{ofLimit(longest.limit)}for {owner}{timeLeft(longest.full_in_seconds)}</>} />;
}

const DiskUse = ({ disk: { node, free_bytes: free, total_bytes: total } }: { disk: HealthDisk }): VNode => (
  <li>
    <p><b>{node}</b> <span class="muted">{bytes(free)} free{total > 0 && ` of ${bytes(total)}`}</span></p>
    {total > 0 && <div class="bar" aria-hidden="true"><i style={{ width: `${100 * (1 - free / total)}%` }} /></div>}
  </li>
);
