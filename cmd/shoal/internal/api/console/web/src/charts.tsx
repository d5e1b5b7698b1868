// The charts of a topic. The link has all that the user chooses.
import type { ComponentChildren, VNode } from "preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { Compare, maxCompared } from "./compare.tsx";
import { shown } from "./decode.ts";
import { FieldChart, maxLines, type Source } from "./field_chart.tsx";
import { fieldsOf, fullName, isAlias, measured, partsOf } from "./fields.ts";
import { FormDialog, Input, type Values } from "./form.tsx";
import { list, seconds } from "./format.js";
import { AddHistory } from "./histories.tsx";
import type { Poll, RouteParams } from "./hooks.js";
import { chartsOf, listOf } from "./links.ts";
import { type Message, useMessages } from "./messages.ts";
import type { History, HistoryPage, ReadingRow } from "./model.ts";
import type { Bounds } from "./numbers.ts";
import { Notice, Stale } from "./parts.jsx";
import { hasKey, keeping, matches, newestOf, oldestOf, useHistories } from "./past.ts";
import { covering, hour, paramsOf, presets, type Range, rangeOf, shifted, zoomed } from "./range.ts";
import { useReadings } from "./reading_poll.ts";
import { maxRows } from "./reading_view.ts";
import { may } from "./role.ts";
import { ExportSamples } from "./samples.tsx";

const maxChoices = 200;
const maxCharts = 8;

const isKeyed = (histories: History[], topic: string, key: "device" | "time"): boolean => keeping(histories, topic).some((h) => hasKey(h, topic, key));

// keyPaths returns the members that the histories of a topic take for its device or its time.
const keyPaths = (histories: History[], topic: string): string[] => keeping(histories, topic)
  .flatMap((h) => [h, ...h.for_topics?.filter((k) => matches(k.filter, topic)) ?? []]).flatMap((k) => [...partsOf(k.device ?? []), ...k.time ?? []]);

// useFields returns as figures the fields that have had a number in the messages, or have one in the topic's rows: a device may
// send only what has changed. A history may name them otherwise, by its keys or by a birth of Sparkplug B that the messages
// lack. Then only its rows count. texts are the other fields of the rows, which may have had numbers before.
function useFields(topic: string, messages: Message[], histories: History[]): { figures: string[]; texts: string[]; rows: ReadingRow[] } {
  const readings = useMemo(() => messages.flatMap((m) => m.readings.items ?? []), [messages]);
  const hasKeys = isKeyed(histories, topic, "device") || isKeyed(histories, topic, "time");
  const isKept = keeping(histories, topic).length > 0;
  const lacksBirth = isKept && readings.some((r) => isAlias(r.field));
  const { data } = useReadings(isKept ? { filter: topic, order: "age", limit: maxLines } : undefined, 3000);
  return useMemo(() => {
    const rows = data?.items ?? [];
    const live = lacksBirth ? readings.filter((r) => !isAlias(r.field)) : hasKeys ? [] : readings;
    const all = [...live, ...rows.flatMap((r) => r.values)];
    const figures = new Set(all.filter((r) => r.number !== undefined && !r.repeat).map((r) => r.field));
    return { figures: [...figures], texts: fieldsOf(rows).filter((f) => !figures.has(f)), rows };
  }, [readings, hasKeys, lacksBirth, data]);
}

// lastSampled returns the time at which a chart has the newest value of a field.
function lastSampled(rows: ReadingRow[], field: string): number | undefined {
  const times = rows.flatMap((r) => r.values.filter((v) => v.field === field).map((v) => Date.parse(v.sample_time ?? v.time ?? r.time)));
  return times.length > 0 ? Math.max(...times) : undefined;
}

// storedRange covers an hour, and the last value if that has a greater age. It is shorter if the histories are young, unless
// samples can be older than their messages.
function storedRange(read: History[], hasTime: boolean, now: number, age = 0): Range {
  return { span: covering(Math.min(hasTime ? Infinity : now - Math.min(...read.map(oldestOf)), Math.max(hour, 2 * age))) };
}

interface Props {
  topic: string;
  messages: Message[];
  // current is the message that is shown.
  current?: Message;
  histories: Poll<HistoryPage>;
  // now is the cluster's time.
  now: number;
  params: RouteParams;
  set: (change: RouteParams) => void;
}

// Charts has a chart for each chosen field, because fields differ in their units. Each has a line for each topic.
export function Charts({ topic, messages, current, histories, now: clock, params, set }: Props): VNode | null {
  const [dialog, setDialog] = useState<"range" | "compare">();
  const [followed, setFollowed] = useState(new Map<string, Message[]>());
  const all = histories.data?.items ?? [];
  const { figures, texts, rows } = useFields(topic, messages, all);

  // The first message with a number decides what is shown until the user chooses.
  const first = useRef<{ field: string; age: number }>(undefined);
  const field = first.current ? undefined : measured(figures, keyPaths(all, topic))[0];
  if (current && field !== undefined && (histories.data ?? histories.error)) first.current = { field, age: clock - (lastSampled(rows, field) ?? current.time) };
  const fields = (chartsOf(params, topic.startsWith("spBv1.0/")) ?? (first.current ? [first.current.field] : [])).slice(0, maxCharts);
  const change = (other: RouteParams): void => set({ charts: JSON.stringify(fields), fields: "", ...other });
  const choices = [...new Set([...[...figures, ...texts].slice(0, maxChoices), ...fields])];
  if (choices.length === 0) return null;
  const isCut = figures.length + texts.length > maxChoices || current?.readings.cut;

  const others = (listOf(params.with) ?? []).filter((t) => t !== topic).slice(0, maxCompared);
  const sources = [topic, ...others].map((t): Source => ({ topic: t, history: keeping(all, t, params.history)[0], live: t === topic ? messages : followed.get(t) ?? [] }));
  const read = sources.flatMap((s) => (s.history ? [s.history] : []));
  const now = Math.max(clock, ...read.map(newestOf), ...sources.map((s) => s.live.at(-1)?.time ?? 0));
  const chosen = rangeOf(params);
  const automatic = read.length > 0 ? storedRange(read, isKeyed(all, topic, "time"), now, first.current?.age) : liveRange(sources, now);
  const range = chosen ?? automatic;
  const to = range.end ?? now;
  const setRange = (r?: Range): void => change(paramsOf(r));
  const alternatives = keeping(all, topic).map((h) => h.name);
  return (
    <div class="topic-charts">
      <fieldset class="choices">
        <legend class={isCut ? "" : "hidden"}>Fields to chart{isCut && ": only the first ones are offered"}</legend>
        {choices.map((name) => {
          const isChosen = fields.includes(name);
          return (
            <label key={name} class={texts.includes(name) ? "id muted" : "id"}>
              <input type="checkbox" checked={isChosen} disabled={!isChosen && fields.length >= maxCharts}
                onChange={() => change({ charts: JSON.stringify(isChosen ? fields.filter((f) => f !== name) : [...fields, name]) })} />
              {fullName(name)}
            </label>
          );
        })}
      </fieldset>
      {fields.length > 0 && (histories.data ?? histories.error) && <>
        <div class="toolbar range">
          <RangeControls chosen={chosen} range={chosen ?? { span: range.span }} now={now} setRange={setRange} />
          <button onClick={() => setDialog("range")}>From and to…</button>
          <button onClick={() => setDialog("compare")}>Compare…</button>
          {alternatives.length > 1 && (
            <select aria-label="History" value={sources[0]?.history?.name} onChange={(e) => change({ history: e.currentTarget.value })}>
              {alternatives.map((name) => <option key={name} value={name}>History {name}</option>)}
            </select>
          )}
        </div>
        {/* The field that was chosen last is on top, where the user sees it. */}
        <div class="charts">{fields.toReversed().map((name) => <FieldChart key={name} field={name} sources={sources} range={range} to={to} setRange={setRange} />)}</div>
        {read.length > 0 && <ExportSamples sources={sources} fields={fields} range={range} to={to} />}
        <Unkept sources={sources} histories={histories} />
        {sources.slice(1).filter((s) => !s.history).map((s) => (
          <Follower key={s.topic} topic={s.topic} got={(live) => setFollowed((was) => new Map([...was].filter(([t]) => others.includes(t))).set(s.topic, live))} />
        ))}
      </>}
      {dialog === "range" && <RangeDialog from={to - range.span} to={to} setRange={setRange} close={() => setDialog(undefined)} />}
      {dialog === "compare" && <Compare topic={topic} others={others} setOthers={(t) => change({ with: t.length ? JSON.stringify(t) : "" })} close={() => setDialog(undefined)} />}
    </div>
  );
}

interface StoredProps extends Pick<Props, "topic" | "now" | "params" | "set"> {
  // device is empty for all of the topic's.
  device: string;
  field: string;
  unit?: string;
  bounds?: Bounds;
  title: ComponentChildren;
}

// StoredChart is the chart of one field that a history has.
export function StoredChart({ topic, device, field, unit, bounds, now: clock, params, set, title }: StoredProps): VNode {
  const histories = useHistories();
  const [isAsking, setAsking] = useState(false);
  const all = histories.data?.items ?? [];
  const history = keeping(all, topic)[0];
  const now = Math.max(clock, history ? newestOf(history) : 0);
  const chosen = rangeOf(params);
  const latest = useReadings(chosen ? undefined : { filter: topic, field: [field], order: "age", limit: device ? maxRows : maxLines }, 10_000);
  const last = lastSampled(latest.data?.items.filter((r) => !device || r.device === device) ?? [], field);
  const range = chosen ?? storedRange(history ? [history] : [], !history || isKeyed(all, topic, "time"), now, now - (last ?? now));
  const to = range.end ?? now;
  const setRange = (r?: Range): void => set(paramsOf(r));
  return (
    <div class="topic-charts">
      <div class="toolbar range">
        {title}
        <RangeControls chosen={chosen} range={range} now={now} setRange={setRange} />
        <button onClick={() => setAsking(true)}>From and to…</button>
      </div>
      {history ? <FieldChart field={field} device={device} unit={unit} bounds={bounds} sources={[{ topic, history, live: [] }]} range={range} to={to} setRange={setRange} />
        : histories.data ? <Notice>No history that answers keeps this topic.</Notice> : <Stale error={histories.error} />}
      {history && <ExportSamples sources={[{ topic, history }]} fields={[field]} device={device} range={range} to={to} />}
      {isAsking && <RangeDialog from={to - range.span} to={to} setRange={setRange} close={() => setAsking(false)} />}
    </div>
  );
}

// liveRange covers the messages that the page has collected, and at least ten seconds.
function liveRange(sources: Source[], now: number): Range {
  const all = sources.flatMap((s) => s.live);
  const live = all.filter((m) => m.node); // an old retained message would squeeze them into a corner
  const times = (live.length > 1 ? live : all).map((m) => m.time);
  const end = times.length ? Math.max(...times) : now;
  return { span: Math.max(end - Math.min(end, ...times), 10_000), end };
}

// Follower collects the live messages of a compared topic.
function Follower({ topic, got }: { topic: string; got: (messages: Message[]) => void }): VNode {
  const { data, error, at } = useMessages(topic);
  useLayoutEffect(() => got(data?.messages ?? []), [data?.messages]);
  return <Stale error={error} at={at} />;
}

// Unkept names the topics that no history keeps, and offers to add one.
function Unkept({ sources, histories }: { sources: Source[]; histories: Poll<HistoryPage> }): VNode {
  const [adding, setAdding] = useState<string[]>();
  const topics = sources.filter((s) => !s.history).map((s) => s.topic);
  const unknown = histories.error?.message ?? (histories.data?.missing?.length ? "a shard has no leader" : undefined);
  return (
    <>
      {topics.length > 0 && (unknown ? <Notice>It is not known which histories there are: {unknown}.</Notice> : (
        <p class="hint">
          No history keeps {sources.length === 1 ? "this topic" : list(topics.map((t) => shown(t)))}, so a reload empties the chart.{" "}
          {may("admin") && <button class="quiet" onClick={() => setAdding(topics)}>Add a history…</button>}
        </p>
      ))}
      {adding && <AddHistory topics={adding} close={() => { setAdding(undefined); histories.reload(); }} />}
    </>
  );
}

// RangeControls does without a pointer what dragging does, and more.
function RangeControls({ chosen, range, now, setRange }: { chosen?: Range; range: Range; now: number; setRange: (r?: Range) => void }): VNode {
  const isFixed = range.end !== undefined;
  const spans = [...new Set([...presets, ...(chosen && !isFixed ? [chosen.span] : [])])].sort((a, b) => a - b);
  const button = (label: string, sign: string, next: Range): VNode => <button aria-label={label} title={label} onClick={() => setRange(next)}>{sign}</button>;
  return (
    <>
      <label>
        <span class="hidden">Range</span>
        <select value={isFixed ? "fixed" : String(chosen?.span ?? "")} onChange={(e) => setRange(e.currentTarget.value ? { span: Number(e.currentTarget.value) } : undefined)}>
          <option value="">Automatic</option>
          {spans.map((span) => <option key={span} value={String(span)}>Last {seconds(span / 1000)}</option>)}
          {isFixed && <option value="fixed" disabled>Fixed range</option>}
        </select>
      </label>
      <div class="segments" role="group" aria-label="Move and zoom">
        {button("Earlier", "‹", shifted(range, -0.5, now))}
        {button("Zoom out", "−", zoomed(range, 2, now))}
        {button("Zoom in", "+", zoomed(range, 0.5, now))}
        {button("Later", "›", shifted(range, 0.5, now))}
      </div>
    </>
  );
}

// localSeconds returns a time as a field of the type datetime-local wants it.
const localSeconds = (time: number): string => new Date(time - new Date(time).getTimezoneOffset() * 60_000).toISOString().slice(0, 19);

function RangeDialog({ setRange, close, ...range }: { from: number; to: number; setRange: (r: Range) => void; close: () => void }): VNode {
  const [initial] = useState(range); // the chart moves on while the user types
  const submit = (v: Values): Promise<undefined> => {
    const [from, to] = [Date.parse(v.text("from")), Date.parse(v.text("to"))];
    if (!(from < to)) throw new Error("The end must be later than the beginning");
    setRange({ span: to - from, end: to });
    return Promise.resolve(undefined);
  };
  return (
    <FormDialog title="Choose a range" action="Show" submit={submit} close={close}>
      <Input label="From" name="from" type="datetime-local" step={1} required defaultValue={localSeconds(initial.from)} wide />
      <Input label="To" name="to" type="datetime-local" step={1} required defaultValue={localSeconds(initial.to)} wide />
      <p class="hint">Times are in this browser's zone, {Intl.DateTimeFormat().resolvedOptions().timeZone}.</p>
    </FormDialog>
  );
}
