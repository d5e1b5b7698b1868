// The charts of a topic. The link has all that the user chooses.
import type { ComponentChildren, VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { Compare, maxCompared } from "./compare.tsx";
import { csv } from "./csv.ts";
import { apiField, numberOf, shown } from "./decode.ts";
import { FormDialog, Input, type Values } from "./form.tsx";
import { list, plural, seconds } from "./format.js";
import { AddHistory } from "./histories.tsx";
import { href, type Poll, type RouteParams } from "./hooks.js";
import { type Message, useMessages } from "./messages.ts";
import type { History, HistoryPage } from "./model.ts";
import { Notice, Stale } from "./parts.jsx";
import { keeping, newestOf, oldestOf, type Point, useHistories, usePast } from "./past.ts";
import { fieldName, save } from "./payload.tsx";
import { moment, Plot } from "./plot.tsx";
import { covering, hour, paramsOf, presets, type Range, rangeOf, shifted, zoomed } from "./range.ts";
import { isBookkeeping } from "./values.ts";
import { may } from "./role.ts";

const maxChoices = 200;
const maxCharts = 8;

// listOf reads a list in JSON from the link.
export function listOf(text = ""): string[] | undefined {
  try {
    const items: unknown = JSON.parse(text);
    return Array.isArray(items) ? [...new Set(items.filter((f) => typeof f === "string"))] : undefined;
  } catch {
    return undefined;
  }
}

const isSparkplug = (topic: string): boolean => /^spBv1\.0\/[^/]+\/[ND](BIRTH|DATA|DEATH|CMD)\//.test(topic);

// Source is a topic in the charts.
interface Source {
  topic: string;
  history?: History;
  live: Message[];
}

// isStored reports whether a field of a source comes from its history.
const isStored = (s: Source, path: string): s is Source & { history: History } => s.history !== undefined && !isSparkplug(s.topic) && apiField(path) !== undefined;

interface Props {
  topic: string;
  messages: Message[];
  // current is the message whose fields are offered.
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
  const figures = [...current?.payload.fields ?? []].filter(([, token]) => numberOf(token) !== undefined).map(([path]) => path);

  // The first message with a number decides what is shown until the user chooses.
  const first = useRef<{ field: string; age: number }>();
  const field = figures.find((f) => !isBookkeeping(f)) ?? figures[0];
  if (current && field !== undefined) first.current ??= { field, age: clock - current.time };
  const fields = (listOf(params.fields) ?? (first.current ? [first.current.field] : [])).slice(0, maxCharts);
  const change = (other: RouteParams): void => set({ fields: JSON.stringify(fields), ...other });
  const choices = [...new Set([...figures.slice(0, maxChoices), ...fields])];
  if (choices.length === 0) return null;

  const all = histories.data?.items ?? [];
  const others = (listOf(params.with) ?? []).filter((t) => t !== topic).slice(0, maxCompared);
  const sources = [topic, ...others].map((t): Source => ({ topic: t, history: keeping(all, t, params.history)[0], live: t === topic ? messages : followed.get(t) ?? [] }));
  const read = sources.flatMap((s) => (s.history && fields.some((f) => isStored(s, f)) ? [s.history] : []));
  const now = Math.max(clock, ...read.map(newestOf), ...sources.map((s) => s.live.at(-1)?.time ?? 0));
  const chosen = rangeOf(params);
  const automatic = read.length > 0 ? { span: covering(Math.min(now - Math.min(...read.map(oldestOf)), Math.max(hour, 2 * (first.current?.age ?? 0)))) } : liveRange(sources, now);
  const range = chosen ?? automatic;
  const to = range.end ?? now;
  const setRange = (r?: Range): void => change(paramsOf(r));
  const alternatives = keeping(all, topic).map((h) => h.name);
  return (
    <div class="topic-charts">
      <fieldset class="choices">
        <legend class={figures.length > maxChoices ? "" : "hidden"}>Fields to chart{figures.length > maxChoices && `: the first ${maxChoices} of ${plural(figures.length, "number")}`}</legend>
        {choices.map((path) => {
          const isChosen = fields.includes(path);
          return (
            <label key={path} class="id">
              <input type="checkbox" checked={isChosen} disabled={!isChosen && fields.length >= maxCharts}
                onChange={() => change({ fields: JSON.stringify(isChosen ? fields.filter((f) => f !== path) : [...fields, path]) })} />
              {fieldName(path)}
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
        <div class="charts">{fields.toReversed().map((path) => <FieldChart key={path} path={path} sources={sources} range={range} to={to} setRange={setRange} />)}</div>
        <Unkept sources={sources} histories={histories} />
        {sources.slice(1).filter((s) => !fields.every((f) => isStored(s, f))).map((s) => (
          <Follower key={s.topic} topic={s.topic} got={(live) => setFollowed((was) => new Map([...was].filter(([t]) => others.includes(t))).set(s.topic, live))} />
        ))}
      </>}
      {dialog === "range" && <RangeDialog from={to - range.span} to={to} setRange={setRange} close={() => setDialog(undefined)} />}
      {dialog === "compare" && <Compare topic={topic} others={others} setOthers={(t) => change({ with: t.length ? JSON.stringify(t) : "" })} close={() => setDialog(undefined)} />}
    </div>
  );
}

interface StoredProps extends Pick<Props, "topic" | "now" | "params" | "set"> {
  // field has the API's syntax, and name is what people read.
  field: string;
  name: string;
  // lastAt is the time of the topic's last message, if that is known.
  lastAt?: number;
  title: ComponentChildren;
}

// StoredChart is the chart of one field that a history has.
export function StoredChart({ topic, field, name, lastAt, now: clock, params, set, title }: StoredProps): VNode {
  const histories = useHistories();
  const [isAsking, setAsking] = useState(false);
  const last = useRef<number>(); // the row may leave the screen
  last.current = lastAt ?? last.current;
  const history = keeping(histories.data?.items ?? [], topic)[0];
  const now = Math.max(clock, history ? newestOf(history) : 0);
  const chosen = rangeOf(params);
  const range = chosen ?? { span: covering(Math.min(history ? now - oldestOf(history) : hour, Math.max(hour, 2 * (now - (last.current ?? now))))) };
  const to = range.end ?? now;
  const setRange = (r?: Range): void => set(paramsOf(r));
  return (
    <div class="topic-charts">
      <div class="toolbar range">
        {title}
        <RangeControls chosen={chosen} range={range} now={now} setRange={setRange} />
        <button onClick={() => setAsking(true)}>From and to…</button>
      </div>
      {history ? <FieldChart path="" field={field} name={name} sources={[{ topic, history, live: [] }]} range={range} to={to} setRange={setRange} />
        : histories.data ? <Notice>No history that answers keeps this topic.</Notice> : <Stale error={histories.error} />}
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

function livePoints(messages: Message[], path: string, from: number, to: number): Point[] {
  return messages.flatMap((m) => {
    const n = numberOf(m.payload.fields.get(path));
    return n === undefined || m.time < from || m.time > to ? [] : [{ time: m.time, count: 1, min: n, mean: n, max: n }];
  }).sort((a, b) => a.time - b.time); // the clocks of nodes differ
}

// labelsOf leaves out the levels with which all topics begin and end.
function labelsOf(topics: string[]): string[] {
  if (topics.length === 1) return ["Value"];
  const levels = topics.map((t) => t.split("/"));
  const isCommon = (at: number): boolean => levels.every((l) => l.length > 1 && l.at(at) === levels[0]?.at(at));
  while (isCommon(0)) for (const l of levels) l.shift();
  while (isCommon(-1)) for (const l of levels) l.pop();
  return levels.map((l) => shown(l.join("/"), 80) || "(empty)");
}

interface FieldProps {
  // path finds the field in live messages, and field in a history.
  path: string;
  field?: string;
  name?: string;
  sources: Source[];
  range: Range;
  to: number;
  setRange: (r: Range) => void;
}

function FieldChart({ path, field = apiField(path) ?? "", name = fieldName(path), sources, range, to, setRange }: FieldProps): VNode {
  const from = to - range.span;
  const stored = sources.filter((s) => isStored(s, path));
  const past = usePast(stored, field, range, from);
  const labels = labelsOf(sources.map((s) => s.topic));
  const lines = sources.map((s, n) => ({
    topic: s.topic, label: labels[n] ?? "", colour: `--series-${n + 1}`,
    points: stored.some((t) => t === s) ? past.points.get(s.topic) ?? [] : livePoints(s.live, path, from, to),
  }));
  const isEmpty = lines.every((l) => l.points.length === 0);
  const exportCSV = (): void => save("chart.csv", csv(["topic", "field", "start", "count", "min", "mean", "max"],
    lines.flatMap((l) => l.points.map((p) => [l.topic, path || field || "value", new Date(p.time), p.count, p.min, p.mean, p.max]))));
  const names = [...new Set(stored.map((s) => s.history.name))];
  const unread = sources.find((s) => s.history && !stored.some((t) => t === s));
  return (
    <figure class="card chart" aria-busy={!past.isComplete && !past.error}>
      <figcaption>
        <h2>{name}</h2>
        <span class="muted" role="status">{past.error ? "" : !past.isComplete ? "Reading…" : isEmpty && "No numbers in this range"}</span>
        <button class="quiet" disabled={isEmpty || !past.isComplete} onClick={exportCSV}>Export CSV</button>
      </figcaption>
      <Plot title={name} lines={lines} from={from} to={to} zoom={(a, b) => setRange({ span: b - a, end: b })} />
      {past.error && <Notice tone="bad">The chart is not complete: {shown(past.error.message, 500)}.</Notice>}
      {past.hasMissed && <Notice>The history has lost messages of this range.</Notice>}
      <p class="hint">
        {range.end !== undefined && `${moment(from)} to ${moment(to)}. `}
        {names.length > 0 && <>
          Mean, minimum and maximum of each {past.interval < 1000 ? `${past.interval} ms` : seconds(past.interval / 1000)}, from history{" "}
          {names.map((name, i) => <>{i > 0 && ", "}<a href={href("histories", name)}>{name}</a></>)}.{" "}
        </>}
        {unread && `A history cannot sum up ${isSparkplug(unread.topic) ? "Sparkplug B" : "a field with an empty or very long key"}, so these are live messages. `}
        Drag to zoom.
      </p>
    </figure>
  );
}
