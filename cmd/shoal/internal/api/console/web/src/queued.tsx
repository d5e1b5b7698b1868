// The messages in the queue of a session or connector.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { get, type PathOf, post } from "./api.js";
import { fromBase64, hex, shown } from "./decode.ts";
import { Choice, Input, messageOf, Values } from "./form.tsx";
import { bytes, count, plural } from "./format.js";
import type { QueuedMessage, QueuePage, QueueRange, QueueRemoval } from "./model.ts";
import { Badge, Confirm, Notice, Scroll } from "./parts.jsx";
import { may } from "./role.ts";
import { dateAndSeconds } from "./text.tsx";

type Owner = { client: string } | { connector: string };

interface Search {
  filter?: string;
  newer_than?: string;
}

// Removal is a request that waits for the user's confirmation, with the result of its dry run.
interface Removal extends QueueRemoval {
  path: PathOf<"post", QueueRemoval>;
  body: object;
}

const pageRows = 20;
const shownBytes = 120;
const ages: [string, string][] = [["168h", "7 days"], ["48h", "2 days"], ["24h", "1 day"], ["6h", "6 hours"], ["1h", "1 hour"], ["10m", "10 minutes"], ["1m", "1 minute"]];

const rangeText = (r: QueueRange): string => `${plural(r.messages, "message")}, queued from ${dateAndSeconds(r.from)} to ${dateAndSeconds(r.to)}`;
const payloadText = (m: QueuedMessage): string => (m.payload === undefined ? hex(fromBase64(m.payload_base64)) : shown(m.payload)) + (m.truncated ? "…" : "");

const inFlightText = (of: Owner): string => "The messages of that age are in flight, and a cut leaves those. " + ("client" in of
  ? 'They go when the client acknowledges them. "Skip the oldest" gives up one of them.'
  : "They go when the target takes them, so repair the target. If it rejects one of them, this page offers to set that aside.");

// Queue reads messages only on request, because that needs a role and is audited.
export function Queue({ of }: { of: Owner }): VNode {
  const [page, setPage] = useState<QueuePage & { search: Search }>();
  const [removal, setRemoval] = useState<Removal>();
  const [state, setState] = useState<{ busy?: boolean; note?: string; error?: string }>({});
  const run = (request: () => Promise<string | void>): void => {
    setState({ busy: true });
    request().then((note) => setState({ note: note ?? undefined }), (error: unknown) => setState({ error: messageOf(error) }));
  };
  const look = (search: Search, cursor?: string): void => run(async () => {
    setPage({ ...await get("queue", { ...of, ...search, cursor, limit: pageRows, payload_bytes: shownBytes }), search });
  });
  const preview = (path: Removal["path"], body: object): void => run(async () => {
    const result = await post(path, { ...body, dry_run: true });
    if (result.in_flight) return inFlightText(of);
    return result.messages === 0 ? "There is nothing to delete." : setRemoval({ ...result, path, body });
  });
  const remove = async (r: Removal): Promise<string> => {
    const done = await post(r.path, { ...r.body, bound: r.bound });
    setPage(undefined);
    return `${plural(done.messages, "message")} deleted.`;
  };
  const submit = (use: (v: Values) => void) => (e: Event & { currentTarget: HTMLFormElement }): void => {
    e.preventDefault();
    use(new Values(e.currentTarget));
  };
  return (
    <section class="queue">
      <h2 id="queue">Queue</h2>
      <form class="filters" onSubmit={submit((v) => look({ filter: v.optional("filter"), newer_than: v.optional("newer") }))}>
        <Input label="Topic Filter" name="filter" placeholder="all topics" />
        <Choice label="Queued within" name="newer" options={[["", "any time"], ...ages]} />
        <button disabled={state.busy}>Show messages</button>
      </form>
      {page?.missing_messages?.map((r, i) => <Notice key={i} tone="bad">No replica can read {rangeText(r)}. Delivery stops there.</Notice>)}
      {page?.missing_messages && may("admin") && <p><button class="danger" disabled={state.busy} onClick={() => preview("queue/skip", of)}>Skip missing messages…</button></p>}
      {page && <>
        {page.items.length > 0 ? <Messages list={page.items} /> : <p class="muted">{page.next ? "No message matches in this part of the queue." : "No message matches."}</p>}
        <p class="hint">
          {plural(page.queued, "message")} queued, {count(page.on_disk)} of them only on disk.{" "}
          {page.next && <button class="quiet" disabled={state.busy} onClick={() => look(page.search, page.next)}>Next messages</button>}
        </p>
      </>}
      {may("admin") && <form class="filters" onSubmit={submit((v) => preview("queue/cut", { ...of, older_than: v.text("older") }))}>
        <Choice label="Older than" name="older" options={[...ages, ["0s", "now"]]} />
        <button class="danger" disabled={state.busy}>Cut queue…</button>
        {"client" in of && <button type="button" class="danger" disabled={state.busy} onClick={() => preview("queue/skip-oldest", of)}>Skip the oldest…</button>}
      </form>}
      {state.note && <Notice>{state.note}</Notice>}
      {state.error && <Notice tone="bad">{state.error}.</Notice>}
      {removal && (
        <Confirm title="Delete queued messages?" action="Delete messages" danger close={() => setRemoval(undefined)} run={() => remove(removal)}>
          <p>This deletes {rangeText(removal)}, and leaves {count(removal.left)}. They count as lost.</p>
          {removal.topic !== undefined && <p>Its topic is <bdi class="id">{shown(removal.topic)}</bdi>. If it is in flight, the client is disconnected.</p>}
        </Confirm>
      )}
    </section>
  );
}

const Messages = ({ list }: { list: QueuedMessage[] }): VNode => (
  <Scroll label="Queue">
    <table aria-labelledby="queue">
      <thead><tr><th scope="col">Queued</th><th scope="col">Topic</th><th scope="col" class="number">QoS</th><th scope="col" class="number">Size</th><th scope="col">Payload</th></tr></thead>
      <tbody>{list.map((m, i) => (
        <tr key={i}>
          <td>{dateAndSeconds(m.queued_at)} {m.in_flight && <Badge>in flight</Badge>}</td>
          <th scope="row" class="id">{shown(m.topic)}</th>
          <td class="number">{m.qos}</td>
          <td class="number">{bytes(m.bytes)}</td>
          <td class="id">{payloadText(m)}</td>
        </tr>
      ))}</tbody>
    </table>
  </Scroll>
);
