import { useState } from "preact/hooks";
import { get } from "./api.js";
import { Chart } from "./chart.jsx";
import { Crashes, MissingCounts } from "./crashes.tsx";
import { bytes, bytesPerSecond, count, delay, leaderless, plural } from "./format.js";
import { usePoll } from "./hooks.js";
import { losses } from "./losses.js";
import { silentNodes, useCluster } from "./members.tsx";
import { Field, Notice, Page, Scroll, Stale, Tile } from "./parts.jsx";
import { present } from "./rates.js";
import { measured, MessagesChart, RateTiles, useTraffic } from "./throughput.tsx";

export function Traffic({ health }) {
  const [node, setNode] = useState(""); // "" for all
  const members = useCluster().data?.members ?? [];
  const chosen = members.filter((m) => !node || m.node === node);
  const traffic = useTraffic(node);
  const samples = traffic.data ?? [];
  const times = samples.map((s) => Date.parse(s.time) / 1000);
  const column = (name) => measured(samples, name);
  const chart = (title, format, ...series) => (
    <Chart title={title} format={format} whole={format === count} data={[times, ...series.map(([, values]) => values)]}
      series={series.map(([label], i) => ({ label, colour: `--series-${i + 1}` }))} />
  );
  const took = (title, kind) => {
    const values = (percent) => samples.map((s) => s.latencies?.[kind]?.[`p${percent}`] ?? null);
    return chart(title, delay, ["Median", values(50)], ["99th percentile", values(99)]);
  };
  return (
    <Page title="Traffic" intro="What clients send and receive, in the last hour." actions={members.length > 1 && (
      <Field label="Node"><select value={node} onChange={(e) => setNode(e.target.value)}>
        <option value="">All</option>
        {members.map((m) => <option key={m.node}>{m.node}</option>)}
      </select></Field>
    )}>
      <Stale error={traffic.error} at={traffic.at} />
      <dl class="tiles">
        <Tile label="Connected clients" value={count(present(chosen, "clients/connected"))} />
        <RateTiles samples={samples} now={health.report?.time} />
        <Tile label="Memory" value={bytes(present(chosen, "heap/current"))} />
      </dl>
      <div class="charts">
        <MessagesChart samples={samples} />
        {chart("Network", bytesPerSecond, ["Received", column("bytes_received")], ["Sent", column("bytes_sent")])}
        {chart("Clients", count, ["Connected", column("clients")])}
        {took("Time until a message is acknowledged", "acknowledge")}
        {took("Time that a message waits for its subscriber", "deliver")}
        {took("Time to write to the disk", "disk")}
      </div>
      <Lost />
    </Page>
  );
}

function Lost() {
  // One poll, so that "None" is never shown before the reasons to doubt it have come.
  const poll = usePoll((signal) => Promise.all(["drops", "crashes", "cluster"].map((path) => get(path, {}, signal))), 5000, []);
  const [drops, { items: crashes = [] } = {}, cluster] = poll.data ?? [];
  const data = drops && losses(drops.items);
  const silent = silentNodes(cluster);
  const none = silent.length > 0 || drops?.missing?.length > 0 ? "The nodes that answer have counted none." : crashes.length > 0 ? "The nodes have counted none." : "None.";
  const held = crashes.reduce((sum, c) => sum + c.messages, 0);
  return (
    <>
      <h2 id="losses">Lost messages in the cluster</h2>
      <Stale {...poll} />
      {held > 0 && <Notice tone="bad">{plural(held, "unacknowledged message")} of clean sessions may have been lost with the nodes that are listed below.</Notice>}
      <MissingCounts nodes={silent} />
      {drops?.missing?.length > 0 && <Notice>These counts are not complete: {leaderless(drops.missing)}.</Notice>}
      {data?.length === 0 && <p class="muted">{none}</p>}
      {data?.length > 0 && <Scroll label="Lost messages by reason">
        <table aria-labelledby="losses">
          <thead><tr><th scope="col">Reason</th><th scope="col" class="optional">Where</th><th scope="col" class="number">Last hour</th><th scope="col" class="number">Total</th></tr></thead>
          <tbody>{data.map((l) => (
            <tr key={l.key}>
              <th scope="row">{l.why}</th><td class="optional muted">{l.where}</td>
              <td class={`number ${l.recent ? "bad" : ""}`}>{count(l.recent)}</td><td class="number">{count(l.total)}</td>
            </tr>
          ))}</tbody>
        </table>
      </Scroll>}
      <Crashes crashes={crashes} />
    </>
  );
}
