// Replays of a history into a persistent session.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { get, post } from "./api.js";
import { Choice, FormDialog, Input, type Values } from "./form.tsx";
import { count, plural, visible } from "./format.js";
import { HistoryGaps } from "./history_gaps.tsx";
import { usePoll } from "./hooks.js";
import type { HistoryReplay } from "./model.ts";
import { Badge, Confirm, Notice, Stale } from "./parts.jsx";
import { may } from "./role.ts";
import { dateAndSeconds } from "./text.tsx";

// Replay shows the latest replay into a session, and lets an administrator start or cancel one.
export function Replay({ client }: { client: string }): VNode | null {
  const { data: r, error, at, reload } = usePoll((signal) => get("history/replay", { client }, signal), 2000, [client]);
  const [asked, setAsked] = useState<"start" | "cancel">();
  const close = (): void => {
    setAsked(undefined);
    reload();
  };
  if (!r || (r.state === "none" && !may("admin"))) return null;
  const isActive = r.state === "waiting" || r.state === "running";
  return (
    <section class="replay" aria-labelledby="replay">
      <h2 id="replay">Replay</h2>
      <Stale error={error} at={at} />
      {r.state === "none" ? <p class="muted">A replay sends a range of a history to this session again, and to nobody else.</p> : <Progress of={r} />}
      {may("admin") && <p>{isActive ? <button onClick={() => setAsked("cancel")}>Cancel replay…</button> : <button onClick={() => setAsked("start")}>Replay a history…</button>}</p>}
      {asked === "start" && <Start client={client} close={close} />}
      {asked === "cancel" && (
        <Confirm title="Cancel this replay?" action="Cancel replay" close={close} run={async () => void await post("history/replay/cancel", { client })}>
          <p>The client still gets the messages that are in its queue already.</p>
        </Confirm>
      )}
    </section>
  );
}

function Progress({ of: r }: { of: HistoryReplay }): VNode {
  const handled = r.queued + r.unmatched;
  return (
    <>
      {r.missed > 0 && <Notice tone="bad">The replay is incomplete: up to {plural(r.missed, "message")} left the history before their turn, or cannot be read.</Notice>}
      <dl class="facts">
        <dt>State</dt>
        <dd><Badge tone={r.state === "done" ? "good" : ""}>{r.state}</Badge>{r.state === "waiting" && " until the client is connected and has subscribed"}</dd>
        <dt>History</dt><dd>{r.history}</dd>
        {r.topics && <><dt>Topic Filters</dt><dd class="id">{visible(r.topics.join(", "))}</dd></>}
        <dt>Range</dt><dd>{dateAndSeconds(r.since)} to {dateAndSeconds(r.until)}</dd>
        <dt>Queued</dt><dd>{plural(r.queued, "message")}{r.reached && `, up to ${dateAndSeconds(r.reached)}`}</dd>
        {r.unmatched > 0 && <><dt>Not subscribed to</dt><dd>{plural(r.unmatched, "message")}</dd></>}
        {r.remaining !== undefined && <><dt>To go</dt><dd><progress aria-label="Progress" value={handled} max={handled + r.remaining || 1} /> at most {count(r.remaining)}</dd></>}
      </dl>
    </>
  );
}

function Start({ client, close }: { client: string; close: () => void }): VNode {
  const { data, error, at } = usePoll((signal) => get("histories", {}, signal), 30_000, []);
  const submit = async (v: Values): Promise<VNode | undefined> => {
    const [since, until] = [v.text("since"), v.text("until")].map((text) => (text ? new Date(text).toISOString() : undefined));
    const { gaps, until: end } = await post("history/replay", { client, name: v.text("name"), topics: v.list("topics", ","), since, until });
    return gaps && <><p>The replay has started.</p><HistoryGaps of="replay" gaps={gaps} to={end ? Date.parse(end) : Date.now()} /></>;
  };
  return (
    <FormDialog title="Replay a history" action="Start replay" submit={submit} close={close}>
      <Stale error={error} at={at} />
      {data && (data.items.length > 0 ? <Choice label="History" name="name" options={data.items.map((h) => [h.name, h.name])} /> : <Notice>The cluster has no history.</Notice>)}
      <Input label="Topic Filters, with commas" name="topics" placeholder="all that it subscribes to" wide />
      <Input label="From" name="since" type="datetime-local" step={1} required wide />
      <Input label="To, or empty for now" name="until" type="datetime-local" step={1} wide />
      <p class="hint">
        Times are in this browser's zone, {Intl.DateTimeFormat().resolvedOptions().timeZone}. The client gets old values after newer ones, and old commands that have not expired.
      </p>
    </FormDialog>
  );
}
