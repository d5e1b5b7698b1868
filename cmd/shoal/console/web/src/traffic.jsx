import { useRef, useState } from "preact/hooks";
import { get } from "./api.js";
import { Chart } from "./chart.jsx";
import { Delays } from "./delays.js";
import { brief, bytes, bytesPerSecond, count, delay } from "./format.js";
import { usePoll } from "./hooks.js";
import { losses } from "./losses.js";
import { Field, Page, Scroll, Stale, Tile } from "./parts.jsx";
import { present } from "./rates.js";

// useDelays collects them as long as the console is open, so that the charts have a past.
export function useDelays() {
  const delays = useRef(new Delays());
  return usePoll(async (signal) => delays.current.add((await get("latencies", {}, signal)).items, Date.now()), 3000, []);
}

const perSecond = (n) => `${brief(n)}/s`;

export function Traffic({ cluster, rates, delays }) {
  const [node, setNode] = useState(""); // "" for all
  const members = cluster.data?.members ?? [];
  const chosen = members.filter((m) => !node || m.node === node);
  const column = (name) => rates.column(node, name);
  const now = (name) => column(name).at(-1) ?? 0;
  const chart = (title, format, times, ...series) => (
    <Chart title={title} format={format} data={[times, ...series.map(([, values]) => values)]}
      series={series.map(([label, , colour], i) => ({ label, colour: colour ?? `--series-${i + 1}` }))} />
  );
  const took = (title, kind) => {
    const values = (percent) => delays.data.column(node, kind, percent);
    return chart(title, delay, delays.data.times, ["Median", values(50)], ["99th percentile", values(99)]);
  };
  return (
    <Page title="Traffic" intro="What clients send and receive." actions={members.length > 1 && (
      <Field label="Node"><select value={node} onChange={(e) => setNode(e.target.value)}>
        <option value="">All</option>
        {members.map((m) => <option key={m.node}>{m.node}</option>)}
      </select></Field>
    )}>
      <Stale error={cluster.error} at={cluster.at} />
      <dl class="tiles">
        <Tile label="Connected clients" value={count(present(chosen, "clients/connected"))} />
        <Tile label="Messages received" value={perSecond(now("received"))} />
        <Tile label="Messages delivered" value={perSecond(now("delivered"))} />
        <Tile label="Memory" value={bytes(present(chosen, "heap/current"))} />
      </dl>
      <div class="charts">
        {chart("Messages", perSecond, rates.times, ["Received", column("received")], ["Delivered", column("delivered")], ["Lost", column("lost"), "--bad"])}
        {chart("Network", bytesPerSecond, rates.times, ["Received", column("bytesIn")], ["Sent", column("bytesOut")])}
        {delays.data && <>
          {took("Time until a message is acknowledged", "acknowledge")}
          {took("Time that a message waits for its subscriber", "deliver")}
          {took("Time to write to the disk", "disk")}
        </>}
      </div>
      <Lost />
    </Page>
  );
}

function Lost() {
  const { data, error, at } = usePoll(async (signal) => losses((await get("drops", {}, signal)).items), 5000, []);
  return (
    <>
      <h2 id="losses">Lost messages in the cluster</h2>
      <Stale error={error} at={at} />
      {data?.length === 0 && <p class="muted">None.</p>}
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
    </>
  );
}
