// The chart of one field, with a line for each topic, and for each device of a gateway.
import type { VNode } from "preact";
import { useMemo } from "preact/hooks";
import { csv } from "./csv.ts";
import { shown } from "./decode.ts";
import { fullName, rowName } from "./fields.ts";
import { count, plural } from "./format.js";
import { HistoryGaps } from "./history_gaps.tsx";
import { href } from "./hooks.js";
import { leftOutText } from "./left_out.ts";
import type { Message } from "./messages.ts";
import type { History } from "./model.ts";
import type { Bounds } from "./numbers.ts";
import { Notice } from "./parts.jsx";
import { type Past, usePast } from "./past.ts";
import { save } from "./payload.tsx";
import { moment, Plot, spanText } from "./plot.tsx";
import { faultsOf, type Point, pointsOf, unwatchedOf } from "./points.ts";
import type { Range } from "./range.ts";
import { someNames } from "./reading_notes.tsx";

// Source is a topic in the charts. Its live messages count only if it has no history.
export interface Source {
  topic: string;
  history?: History;
  live: Message[];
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

// colours is the number of those for series in style.css.
const colours = 12;
export const maxLines = 4 * colours;

// rowsOf returns the rows of a topic that have samples, or else the one that is asked for.
function rowsOf({ points, faults }: Past, topic: string, device: string): string[] {
  const rows = [...new Set([...points.keys(), ...faults.map((f) => f.row)])].filter((row) => row === topic || row.startsWith(`${topic}#`));
  return rows.length > 0 ? rows.sort((a, b) => a.localeCompare(b, "en", { numeric: true })) : [rowName({ topic, device })];
}

// mixedItems returns the items of a line that shows a position, if there was more than one.
function mixedItems(points: Point[]): string[] {
  const items = [...new Set(points.map((p) => p.item))];
  return items.length > 1 || points.some((p) => p.mixed) ? items.filter((item) => item !== undefined) : [];
}

interface Props {
  field: string;
  // device selects one on the topics, if their history has that key.
  device?: string;
  unit?: string;
  bounds?: Bounds;
  sources: Source[];
  range: Range;
  to: number;
  setRange: (r: Range) => void;
}

export function FieldChart({ field, device = "", unit, bounds, sources, range, to, setRange }: Props): VNode {
  const from = to - range.span;
  const name = fullName(field) + (unit ? ` in ${shown(unit, 20)}` : "");
  const stored = sources.filter((s): s is Source & { history: History } => s.history !== undefined);
  const past = usePast(stored, field, device, range, from);
  const labels = labelsOf(sources.map((s) => s.topic));
  const found = sources.flatMap((s, n) => {
    const label = labels[n] ?? "";
    const live = s.live.filter((m) => m.time >= from && m.time <= to);
    if (!s.history) return [{ row: s.topic, label, points: pointsOf(live, field), faults: faultsOf(live, field), unwatched: unwatchedOf(live) }];
    return rowsOf(past, s.topic, device).map((row) => {
      const own = device ? "" : shown(row.slice(s.topic.length + 1), 80);
      return { row, label: !own ? label : sources.length > 1 ? `${label}#${own}` : own, points: past.points.get(row) ?? [], faults: past.faults.filter((f) => f.row === row).map((f) => f.time), unwatched: [] };
    });
  });
  const isEmpty = found.every((l) => l.points.length === 0);
  // A row keeps its colour when a zoom hides others. The lone line of an empty chart may only stand in for devices, and reserves none.
  const order = useMemo(() => new Map<string, number>(), [field, device, JSON.stringify(sources.map((s) => s.topic))]);
  if (!isEmpty || found.length > 1) for (const { row } of found) order.set(row, order.get(row) ?? order.size);
  const lines = found.map((line) => ({ ...line, colour: `--series-${(order.get(line.row) ?? 0) % colours + 1}` }));
  const faults = lines.flatMap((l) => l.faults);
  const resumed = sources.flatMap((s) => (s.history ? [] : s.live.slice(1))).filter((m) => m.afterGap && m.time >= from && m.time <= to).map((m) => m.time);
  const leftOut = leftOutText(past.leftOut);
  const items = [...new Set(lines.flatMap((l) => mixedItems(l.points)))];
  const exportCSV = (): void => save("chart.csv", csv(["topic", "field", "start", "count", "min", "mean", "max"],
    lines.flatMap((l) => l.points.map((p) => [l.row, field || "value", new Date(p.time), p.count, p.min, p.mean, p.max]))));
  const names = [...new Set(stored.map((s) => s.history.name))];
  return (
    <figure class="card chart" aria-busy={!past.isComplete && !past.error}>
      <figcaption>
        <h2>{name}</h2>
        <span class="muted" role="status">{past.error ? "" : !past.isComplete ? "Reading…" : isEmpty && "No numbers in this range"}</span>
        <button class="quiet" disabled={isEmpty || !past.isComplete} onClick={exportCSV}>Export points</button>
      </figcaption>
      {items.length > 0 && <Notice>This position has had different items, so the line mixes them. Chart an item by its key, such as <bdi>{someNames(items)}</bdi>.</Notice>}
      <Plot title={name} lines={lines.slice(0, maxLines)} bounds={bounds} from={from} to={to} zoom={(a, b) => setRange({ span: b - a, end: b })} />
      {past.error && <Notice tone="bad">The chart is not complete: {shown(past.error.message, 500)}.</Notice>}
      {lines.length > maxLines && <Notice>The chart has {maxLines} of {count(lines.length)} devices. Choose another one on the page <a href={href("readings", undefined, { filter: stored[0]?.topic })}>Readings</a>.</Notice>}
      {faults.length > 0 && <Notice>No number in {plural(faults.length, "sample")}, last at {moment(faults.reduce((a, b) => Math.max(a, b)))}. No line is drawn through these.</Notice>}
      {past.unsearched > 0 && <Notice>Up to {plural(past.unsearched, "sample")} of this range had no number in this field. Zoom in to see whether the line breaks there.</Notice>}
      {resumed.length > 0 && <Notice>This page may have missed messages, last before {moment(Math.max(...resumed))}. No line is drawn where it did not watch.</Notice>}
      {leftOut && <Notice>The chart leaves out up to {leftOut}.</Notice>}
      {past.gaps.length > 0 && <HistoryGaps of="chart" gaps={past.gaps} to={to} />}
      {past.hasMissed && <Notice>The history has lost messages of this range.</Notice>}
      <p class="hint">
        {range.end !== undefined && `${moment(from)} to ${moment(to)}. `}
        {names.length > 0 && <>
          {past.isSplit ? "Each reading" : `Mean, minimum and maximum of each ${spanText(past.interval)}`}, from history{" "}
          {names.map((name, i) => <>{i > 0 && ", "}<a href={href("histories", name)}>{name}</a></>)}.{" "}
        </>}
        Drag to zoom.
      </p>
    </figure>
  );
}
