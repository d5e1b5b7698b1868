import { useState } from "preact/hooks";
import { get, post } from "./api.js";
import { Differences } from "./differences.tsx";
import { consequences } from "./drain.js";
import { brief, bytes, count, plural } from "./format.js";
import { DrainedNodes } from "./health.tsx";
import { href, usePoll } from "./hooks.js";
import { useCluster } from "./members.tsx";
import { Badge, Confirm, Notice, Page, Scroll, Stale, Tile } from "./parts.jsx";
import { present } from "./rates.js";
import { may } from "./role.ts";
import { RoundTrips } from "./round_trips.tsx";

export function Cluster({ status, health }) {
  const cluster = useCluster();
  const { data, error, at } = cluster;
  const [asked, setAsked] = useState(); // the node to drain or undrain
  const close = () => (setAsked(), cluster.reload());
  return (
    <Page title="Cluster" intro="Its nodes, and which of them leads which shard. A shard keeps a part of the sessions and retained messages.">
      <Stale error={error} at={at} />
      {data && <>
        {data.members.filter((m) => m.state !== "up").map((m) => <Notice key={m.node} tone="bad">{absenceText(m, data.repairs)}</Notice>)}
        <Slow status={status} />
        <DrainedNodes health={health} />
        {data.risks?.filter((r) => r.kind !== "node").map((r) => <Notice key={r.kind + r.name}>{riskText(r)}</Notice>)}
        {data.waiting && <Notice>Replicas are not yet where they should be: {data.waiting}</Notice>}
        <Differences />
        <Totals {...data} />
        <h2>Nodes</h2>
        <ul class="nodes">
          {data.members.map((m) => <Node key={m.node} node={m} total={data.shards.length} ask={() => setAsked(m)} />)}
        </ul>
        <RoundTrips members={data.members} />
        <h2 id="shards">Shards</h2>
        <Shards data={data} />
        {asked && (asked.wish ? <Undrain node={asked} close={close} /> : <Drain data={data} node={asked} close={close} />)}
      </>}
    </Page>
  );
}

function absenceText(m, repairs) {
  const repair = repairs?.find((r) => r.node === m.node);
  return repair ? repairText(repair) : `Node ${m.node} ${m.state === "down" ? "is down" : "does not answer"}.`;
}

// Slow lists the delays in one notice, because they often have one cause.
const Slow = ({ status }) => status.slow?.length > 0 && (
  <Notice>Slow, as node {status.node} sees it:<ul>{status.slow.map((delay) => <li key={delay}>{delay}</li>)}</ul></Notice>
);

// repairText says what becomes of the replicas of a node that is down.
function repairText(r) {
  const outlook = {
    waiting: `The repair starts in ${r.starts_in_seconds > 90 ? plural(Math.round(r.starts_in_seconds / 60), "minute") : plural(r.starts_in_seconds, "second")}.`,
    running: "The repair is running.",
    blocked: `No repair is possible, because ${r.reason}.`,
    off: "There is no repair, because repair-after is off.",
  };
  return `Node ${r.node} is down, and has ${plural(r.shards.length, "replica")}. ${outlook[r.state]}`;
}

function riskText(r) {
  return `The loss of ${r.kind === "host" ? "machine" : "zone"} ${r.name} would stop the cluster or a shard. It has the nodes ${r.nodes.join(", ")}.`;
}

function Totals({ members, shards, can_lose: canLose }) {
  const sum = (figure) => shards.reduce((n, s) => n + s[figure], 0);
  const note = shards.some((s) => !s.leader) && "or more";
  const link = (n, view, params) => <a href={href(view, undefined, params)}>{count(n)}</a>;
  return (
    <dl class="tiles">
      <Tile label="Connected clients" value={link(present(members, "clients/connected"), "clients", { connected: "true" })} />
      <Tile label="Sessions" value={link(sum("sessions"), "clients")} note={note} />
      <Tile label="Queued messages" value={link(sum("queued"), "clients", { queued: "0" })} note={note} />
      <Tile label="Retained messages" value={link(sum("retained"), "retained")} note={note} />
      <Tile label="Nodes that may fail" value={canLose < 0 ? "Majority lost" : count(canLose)} />
    </dl>
  );
}

// condition returns the colour and the words for a node's state.
function condition(m) {
  if (m.state === "down") return ["bad", "Down"];
  if (m.state === "silent") return ["bad", "Does not answer"];
  if (m.wish === "leaving") return ["warn", "Is being removed"];
  if (m.wish === "drained") return ["warn", "Drained"];
  return m.ready ? ["good", "Ready"] : ["warn", "Not ready"];
}

// cutText says what becomes of the traffic on a link that does not work.
function cutText(l) {
  return `The link to ${l.to} is cut. ${l.via ? `Node ${l.via} relays the traffic.` : "No other node can relay it."}`;
}

function Node({ node: m, total, ask }) {
  const [tone, text] = condition(m);
  return (
    <li class="card">
      <header>
        <h3>{m.node}</h3>
        <Badge tone={tone}>{text}</Badge>
      </header>
      {m.reason && !m.wish && <p class="reason">{m.reason}</p>}
      {m.cut_links?.map((l) => <p class="reason" key={l.to}>{cutText(l)}</p>)}
      <dl class="facts">
        {m.figures && <><dt>Clients</dt><dd>{count(m.figures["clients/connected"])}</dd></>}
        <dt>Leads</dt><dd>{m.leads} of {plural(total, "shard")}</dd>
        <dt>Replicas</dt><dd>{m.replicas}</dd>
        {m.disk_free > 0 && <><dt>Free disk space</dt><dd>{bytes(m.disk_free)}</dd></>}
        <dt>MQTT</dt><dd class="id">{m.mqtt_addr}</dd>
        {m.zone && <><dt>Zone</dt><dd>{m.zone}</dd></>}
        <dt>Version</dt><dd>{m.build}</dd>
      </dl>
      <footer>
        <a href={href("clients", undefined, { node: m.node })} aria-label={`Clients of ${m.node}`}>Clients</a>
        {may("operate") && <button onClick={ask} aria-label={`${m.wish ? "Undrain" : "Drain"} ${m.node}`}>{m.wish ? "Undrain…" : "Drain…"}</button>}
      </footer>
    </li>
  );
}

function Shards({ data }) {
  return (
    <>
      <Scroll label="Shards and their replicas">
        <table class="map" aria-labelledby="shards">
          <thead>
            <tr>
              <th scope="col">Shard</th>
              {data.members.map((m) => <th scope="col" key={m.node} class="place">{m.node}</th>)}
              <th scope="col" class="number">Sessions</th>
              <th scope="col" class="number">Queued</th>
              <th scope="col" class="number optional">Retained</th>
            </tr>
          </thead>
          <tbody>
            {data.shards.map((s) => (
              <tr key={s.shard}>
                <th scope="row">{s.shard.replace("shard-", "")}{!s.leader && <> <Badge tone="bad">no leader</Badge></>}</th>
                {data.members.map((m) => <td key={m.node} class="place"><Replica replica={s.replicas.find((r) => r.node === m.node)} leads={s.leader === m.node} /></td>)}
                <td class="number">{count(s.sessions)}</td>
                <td class="number">{count(s.queued)}</td>
                <td class="number optional">{count(s.retained)}</td>
              </tr>
            ))}
          </tbody>
        </table>
      </Scroll>
      <p class="legend" aria-hidden="true">
        <span><i class="dot leader" /> leader</span>
        <span><i class="dot follower" /> follower</span>
        <span><i class="dot moving" /> being moved</span>
        <span><i class="dot unknown" /> does not answer</span>
      </p>
    </>
  );
}

// A follower is always some entries behind while messages arrive. So many take it a moment.
const farBehind = 5000;

function Replica({ replica: r, leads }) {
  if (!r) return <span class="hidden">none</span>;
  const kind = leads ? "leader" : r.change ? "moving" : r.state === "unknown" ? "unknown" : "follower";
  const note = (r.copy && `${Math.floor(100 * r.copy.bytes_done / (r.copy.bytes || 1))} % copied`) || r.change || (r.behind > farBehind && `${brief(r.behind)} behind`);
  return <><i class={`dot ${kind}`} title={kind} /><span class="hidden">{kind}</span>{note && <small> {note}</small>}</>;
}

function Drain({ data, node, close }) {
  const { data: loss } = usePoll((signal) => get("can-lose", { node: node.node }, signal), 5000, [node.node]);
  return (
    <Confirm title={`Drain ${node.node}?`} action="Drain" close={close}
      run={async () => `${(await post("cluster/drain", { node: node.node })).text}.`}>
      <p>Drain a node before you stop it for long. It stays a member of the cluster.</p>
      <ul>{consequences(data, node.node).map((s) => <li key={s}>{s}</li>)}</ul>
      {loss && node.state === "up" && (
        <Notice tone={loss.can ? "good" : "warn"}>
          {loss.can ? `${node.node} can be stopped now, and no acknowledged message is lost: ` : `Do not stop ${node.node} now: `}
          {(loss.can ? loss.effects : loss.reasons).join("; ")}.
        </Notice>
      )}
    </Confirm>
  );
}

const Undrain = ({ node, close }) => (
  <Confirm title={`Undrain ${node.node}?`} action="Undrain" close={close}
    run={async () => `${(await post("cluster/undrain", { node: node.node })).text}.`}>
    <p>{node.node} will take replicas and leaderships again{node.wish === "leaving" && ", and will not be removed"}. Load balancers can send it clients.</p>
  </Confirm>
);
