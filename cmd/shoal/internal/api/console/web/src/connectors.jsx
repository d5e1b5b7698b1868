import { useState } from "preact/hooks";
import { get, post } from "./api.js";
import { AddConnector, EditConnector, RemoveConnector } from "./connector_form.tsx";
import { Blocked, DeadLetters } from "./dead_letters.tsx";
import { clock, count, leaderless, list, plural, seconds, visible } from "./format.js";
import { href, usePoll } from "./hooks.js";
import { FileBadge, FromFile } from "./origin.tsx";
import { Badge, Confirm, Notice, Page, Scroll, Stale, Tile } from "./parts.jsx";
import { Queue } from "./queued.tsx";
import { bytesOfLimit, ofLimit } from "./queue.ts";
import { may } from "./role.ts";
import { sameConnector } from "./same.ts";
import { Th, useSort } from "./table.tsx";

// A connector without a kind has no definition at all.
const originOf = (c) => ({ managed_by: c?.managed_by, declared: Boolean(c?.clashes_on || (c?.kind && !c.in_cluster)) });

const columns = { name: (c) => c.name, kind: (c) => c.kind, state: (c) => c.state, node: (c) => c.node, queued: (c) => c.queued, setAside: (c) => c.set_aside };

const tones = { running: "good", paused: "", waiting: "warn", orphaned: "warn", retrying: "bad", stalled: "bad" };

const State = ({ of }) => <Badge tone={tones[of.state]}>{of.state}</Badge>;

// Only the leader of its shard knows a connector's figures.
const figure = (c, n) => (c.node ? count(n) : "unknown");
const oldest = (c) => (c.queued ? seconds(c.oldest_seconds) : "–");
const fullIn = (c) => (c.full_in_seconds === undefined ? "–" : seconds(c.full_in_seconds));

// Problems says why a connector does not write, what it has lost, and where its definition differs.
const Problems = ({ of: c }) => (
  <>
    {c.reason && <Notice tone={tones[c.state]}>{c.name} is {c.state}: {visible(c.reason)}{c.waiting_since && `, since ${clock(Date.parse(c.waiting_since))}`}.</Notice>}
    <Blocked of={c} />
    {c.notices?.map((n) => <Notice key={n.text} tone={n.level === "note" ? "" : "warn"}>{c.name}: {visible(n.text)}.</Notice>)}
    {c.alarm && <Notice tone="bad">{c.name}: {c.alarm}. Resuming the connector ends this alarm.</Notice>}
    {c.dropped > 0 && <Notice tone="bad">{c.name} has lost {plural(c.dropped, "message")} from its queue. <a href={href("traffic")}>Traffic</a> has the reasons.</Notice>}
    {c.clashes_on && <Notice>{c.name} is defined in the cluster and in the files of {list(c.clashes_on)}, which use their files. Take it out of the files, or remove the cluster's definition.</Notice>}
    {c.differs_on && <Notice>The definition of {c.name} on {list(c.differs_on)} differs from the one in force.</Notice>}
    {c.missing_on && <Notice>The definition of {c.name} is missing on {list(c.missing_on)}.</Notice>}
  </>
);

export function Connectors() {
  const poll = usePoll((signal) => get("connectors", {}, signal), 3000, []);
  const { items, missing } = poll.data ?? {};
  const table = useSort(items, columns);
  const [adding, setAdding] = useState(false);
  return (
    <Page title="Connectors" intro="A connector writes the messages of some topics to another system, and queues them while that is away."
      actions={may("admin") && <button class="primary" onClick={() => setAdding(true)}>Add connector…</button>}>
      <Stale {...poll} />
      {missing && <Notice>The list is not complete: {leaderless(missing)}.</Notice>}
      {items?.map((c) => <Problems key={c.name} of={c} />)}
      {items?.length === 0 && !missing && <p class="more muted" role="status">There are no connectors. Add one to write messages to PostgreSQL, Kafka, HTTP or another broker.</p>}
      {items?.length > 0 && <Scroll label="Connectors">
        <table>
          <thead>
            <tr>
              <Th table={table} by="name">Name</Th><Th table={table} by="kind" class="optional">Kind</Th><Th table={table} by="state">State</Th><Th table={table} by="node" class="optional">Node</Th>
              <Th table={table} by="queued" class="number">Queued</Th><th scope="col" class="number optional">Oldest</th>
              <th scope="col" class="number optional">Full in</th><Th table={table} by="setAside" class="number">Dead letters</Th>
            </tr>
          </thead>
          <tbody>{table.items.map((c) => (
            <tr key={c.name}>
              <th scope="row" class="id"><a href={href("connectors", c.name)}>{c.name}</a><FileBadge of={originOf(c)} /></th>
              <td class="optional">{c.kind}</td>
              <td><State of={c} />{c.rewinding && <Badge>rewinding</Badge>}</td>
              <td class="optional">{c.node}</td>
              <td class="number">{figure(c, c.queued)}{c.history_unread > 0 && <div class="muted description">{count(c.history_unread)} unread</div>}</td>
              <td class="number optional">{oldest(c)}</td>
              <td class="number optional">{fullIn(c)}</td>
              <td class="number">{figure(c, c.set_aside)}</td>
            </tr>
          ))}</tbody>
        </table>
      </Scroll>}
      {adding && <AddConnector close={() => (setAdding(false), poll.reload())} />}
    </Page>
  );
}

export function Connector({ route: { item: name } }) {
  const poll = usePoll((signal) => get("connector", { name }, signal), 3000, [name]);
  // A dialog is about the connector as it was when the dialog opened.
  const [{ asked, seen }, setDialog] = useState({});
  const c = poll.data;
  const ask = (question) => setDialog({ asked: question, seen: c });
  const close = () => (setDialog({}), poll.reload());
  const actions = c && (
    <>
      {c.state !== "paused" && may("operate") && <button onClick={() => ask("pause")}>Pause…</button>}
      {(c.state === "paused" || c.alarm) && may("operate") && <button onClick={() => ask("resume")}>Resume…</button>}
      {c.in_cluster && !c.clashes_on && may("admin") && <button onClick={() => ask("edit")}>Edit…</button>}
      {c.in_cluster && may("admin") && <button onClick={() => ask("remove")}>Remove…</button>}
    </>
  );
  const steer = async () => {
    await sameConnector(seen);
    await post(asked === "pause" ? "connector/pause" : "connector/resume", { name });
  };
  return (
    <Page title={visible(name)} intro={<><a href={href("connectors")}>All connectors</a>{c?.topics && <>. It gets the messages of {visible(list(c.topics))}.</>}</>} actions={actions}>
      <Stale {...poll} />
      {c && (
        <>
          <FromFile of={originOf(c)} />
          <Problems of={c} />
          <dl class="tiles">
            <Tile label="State" value={c.state} tone={tones[c.state]} note={c.node && `on node ${c.node}`} />
            <Tile label="Queued" value={figure(c, c.queued)} note={c.node && ofLimit(c.max_queued, count, "; ") + bytesOfLimit(c.queued_bytes, c.max_queued_bytes)} />
            {c.history && <Tile label="Unread in the history" value={count(c.history_unread ?? 0)} note="of any topic" />}
            <Tile label="Oldest" value={oldest(c)} />
            <Tile label="Full in" value={fullIn(c)} />
            <Tile label="Dead letters" value={figure(c, c.set_aside)} />
          </dl>
          {c.history && <Notice tone="plain">It reads its messages from history <a href={href("histories", c.history)}>{c.history}</a>.{c.rewinding && " It is rewinding: it writes a range again."}</Notice>}
          {c.last_error && !c.reason && <p class="muted">The last error was at {clock(c.last_error_at)}: {visible(c.last_error)}.</p>}
          {may("read") && <DeadLetters key={"dead " + name} name={name} total={c.set_aside} changed={poll.reload} />}
          {may("read") && <Queue key={name} of={{ connector: name }} />}
        </>
      )}
      {asked === "edit" && <EditConnector name={name} origin={originOf(c)} topics={c?.topics} close={close} />}
      {asked === "remove" && <RemoveConnector seen={seen} origin={originOf(seen)} close={close} />}
      {(asked === "pause" || asked === "resume") && (
        <Confirm title={`${asked === "pause" ? "Pause" : "Resume"} ${name}?`} action={asked === "pause" ? "Pause" : "Resume"} run={steer} close={close}>
          <p>{asked === "pause" ? "It queues its messages until it is resumed." : "It writes its queued messages."}</p>
        </Confirm>
      )}
    </Page>
  );
}
