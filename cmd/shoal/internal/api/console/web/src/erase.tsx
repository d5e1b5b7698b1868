// Erasing the stored messages of some topics.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { post } from "./api.js";
import { shown } from "./decode.ts";
import { FormDialog, Input, type Values } from "./form.tsx";
import { count, plural } from "./format.js";
import type { Erased, Erasure } from "./model.ts";
import { Notice } from "./parts.jsx";
import { date } from "./text.tsx";

/** Counts has the messages by their place. */
type Counts = Map<string, number>;

interface Outcome { counts: Counts; first: Erased; last: Erased; unreadable: number; disconnected: number }

/** run repeats a request until it is done, and adds up its answers. */
async function run(request: Erasure, report: (text: string) => void): Promise<Outcome> {
  const counts: Counts = new Map([["Retained messages", 0], ["Queues", 0], ["Dead letters", 0]]);
  const add = (place: string, n: number): void => void counts.set(place, (counts.get(place) ?? 0) + n);
  const first = await post("erase", request);
  const all = { counts, first, last: first, unreadable: 0, disconnected: 0 };
  for (;;) {
    const { last } = all;
    add("Retained messages", last.retained_messages);
    add("Queues", last.queued_messages);
    add("Dead letters", last.dead_letters);
    for (const h of last.histories) add(`History ${h.name}`, h.messages);
    all.unreadable += last.unreadable_messages ?? 0;
    all.disconnected += last.disconnected ?? 0;
    if (!last.next) return all;
    report(last.waits_for ? `Waiting: ${last.waits_for}` : `So far ${plural(totalOf(counts), "message")}`);
    all.last = await post("erase", { ...request, cursor: last.next });
  }
}

const totalOf = (counts: Counts): number => [...counts.values()].reduce((a, b) => a + b);

const byArrival = "The range is that of the messages' arrival, and not of the times in their payloads.";

const Places = ({ of }: { of: Outcome }): VNode => (
  <>
    <dl class="facts">{[...of.counts].map(([place, n]) => <><dt>{place}</dt><dd>{count(n)}</dd></>)}</dl>
    {of.unreadable > 0 && <Notice>Damaged files have {plural(of.unreadable, "message")} of any topic, and stay as they are.</Notice>}
    <p>Backups and the targets of connectors keep their copies.</p>
  </>
);

function timeOf(v: Values, name: string): string | undefined {
  const text = v.optional(name);
  return text && new Date(text).toISOString();
}

/** EraseDialog counts first. The erase then ends at the time of that count, so that it takes nothing newer. */
export function EraseDialog({ filter, close }: { filter: string; close: () => void }): VNode {
  const [found, setFound] = useState<{ request: Erasure & { until: string }; preview: Outcome }>();
  const [progress, setProgress] = useState("");
  const reporting = (request: Erasure): Promise<Outcome> => run(request, setProgress).finally(() => setProgress(""));
  const preview = async (v: Values): Promise<VNode> => {
    const [request, until] = [{ filter: v.text("filter"), since: timeOf(v, "since") }, timeOf(v, "until")];
    const preview = await reporting({ ...request, until, dry_run: true });
    const now = preview.first.time;
    setFound({ request: { ...request, until: until && Date.parse(until) < Date.parse(now) ? until : now }, preview });
    return <></>;
  };
  if (!found) {
    return (
      <FormDialog key="count" title="Erase messages" action="Count" submit={preview} close={close}>
        <Input label="Topic Filter" name="filter" required wide defaultValue={filter} placeholder="plant/ohio/#" />
        <Input label="From" name="since" type="datetime-local" />
        <Input label="Until" name="until" type="datetime-local" />
        <p class="hint">{byArrival}</p>
        <p class="hint">{progress || "It covers histories, retained messages, queues and dead letters. Nothing is deleted before you have seen how much."}</p>
      </FormDialog>
    );
  }
  const { request } = found;
  const erase = async (): Promise<VNode> => {
    const done = await reporting(request);
    const { down_nodes: down, kept_directories: kept } = done.last;
    return (
      <>
        <p>{totalOf(done.counts) > 0 ? "These are erased. The nodes now wipe them from their files." : `No message was found to erase. ${byArrival}`}</p>
        <Places of={done} />
        {done.disconnected > 0 && <p>{plural(done.disconnected, "client")} had some of them in flight, and had to reconnect.</p>}
        {down && <Notice>These nodes are down, and wipe their files when they return: {down.join(", ")}.</Notice>}
        {kept && <Notice>No node wipes the files of bad disks. Delete {shown(kept.join(", "), 1000)}.</Notice>}
      </>
    );
  };
  return (
    <FormDialog key="erase" title="Erase these messages?" action="Erase" danger submit={erase} close={close}>
      <div class="wide">
        <p>This deletes for good the messages of <code>{shown(request.filter)}</code> that arrived{request.since && ` from ${date(request.since)}`} until {date(request.until)}.</p>
        {totalOf(found.preview.counts) === 0 && <Notice>No message was found. {byArrival}</Notice>}
        <Places of={found.preview} />
        <p class="hint">{progress}</p>
      </div>
    </FormDialog>
  );
}
