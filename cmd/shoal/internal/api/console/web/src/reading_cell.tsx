// One reading. It is within its limits, outside, or cannot be checked, and each state has a shape as well as a colour.
import type { VNode } from "preact";
import { fromBase64, shown } from "./decode.ts";
import { clock, seconds } from "./format.js";
import type { ReadingRow, ReadingSample, ReadingTrend, ReadingValue, ReadingWindow } from "./model.ts";
import { type Bounds, boundsText, readingText, sideOf } from "./numbers.ts";
import { moment } from "./plot.tsx";

// Column is what the viewer has said about a field.
export interface Column {
  name: string;
  bounds?: Bounds;
  unit?: string;
  // isMinor: a small wall leaves it out to show more problems.
  isMinor?: boolean;
}

export const captionOf = ({ bounds, unit }: Column): string => (bounds ? [boundsText(bounds), shown(unit ?? "", 20)].filter(Boolean).join("\u00a0") : "");

// reasons explains the texts that the node has for unknown values.
export const reasons: Record<NonNullable<ReadingValue["unknown"]>, string> = {
  reading: "Still reading: the node has not come to this field's last message yet.",
  unreadable: "Unreadable payload: a later message could not be read, and may have had this field.",
  replaced: "No single value: a later message has another shape here. With Sparkplug B, a new birth may lack this metric.",
  empty: "Empty message: the last one had no payload, as when a retained message is deleted. If the topic is gone for good, exclude it under Rows.",
  left_out: "Left out: this may be one of the fields for which the node had no room.",
  expired: "No longer kept: the last message with this field has left the history. Let the device send all its fields now and then.",
  no_birth: "No birth: the history lacks the birth of Sparkplug B that declares this metric. Ask the edge node for a rebirth.",
  moved: "Position changes: this place in a list has had different items. Choose the item by its key, such as values[temp].v, under Columns and limits.",
  too_late: "Too late: all samples of this field came too long after their own time. Check the device's clock, and the history's time format and zone.",
  missing: "Missing: the topic lacks this field, and seems to have the reading under another name. Give that field a limit too, or exclude the topic under Rows.",
  ambiguous: "In two topics: two topics of a row have a field of this name. Exclude one of them, or group by another level.",
};

export const maxAdvice = 1000;

// The topics of a row do not send at the same moment. A value that lags less than these seconds needs no age of its own.
const usualLag = 60;

// hasOwnAge is false for the state of a machine that has its own topic, because that is sent only when it changes.
function hasOwnAge(v: ReadingValue, rowAge: number): boolean {
  if (v.topic === undefined || v.too_old) return true;
  return (v.number !== undefined || v.unchecked === true) && (v.age_seconds ?? 0) > rowAge + usualLag;
}

// ageOf says how old a value is, unless its row says that.
function ageOf(v: ReadingValue, row: ReadingRow): string {
  const delay = v.sample_time ? (Date.parse(v.time ?? row.time) - Date.parse(v.sample_time)) / 1000 : 0;
  const sampled = (delay > usualLag || (v.too_old && v.sample_time)) && `sampled ${seconds((v.age_seconds ?? row.age_seconds) + delay)} ago`;
  const own = hasOwnAge(v, row.age_seconds) && v.age_seconds !== undefined && `${seconds(v.age_seconds)} ago`;
  return [v.too_old && "too old", sampled ? sampled : own].filter(Boolean).join(": ");
}

const gaps: Record<NonNullable<ReadingWindow["gap"]>, string> = {
  reading: "still reading the window", no_number: "a sample was no number", unreadable: "a payload was unreadable", no_birth: "an alias had no birth",
  left_out: "no memory for the window",
};

// InWindow says what the latest value does not show.
function InWindow({ value: { window: w, number }, bounds }: { value: ReadingValue; bounds?: Bounds }): VNode {
  const text = (s: ReadingSample): string => readingText(s.number, undefined, bounds);
  return (
    <>
      {w?.worst && w.worst.number !== number && <small class="worst" title={moment(Date.parse(w.worst.time))}>worst {text(w.worst)} at {clock(Date.parse(w.worst.time))}</small>}
      {w?.min && w.max && !w.worst && number === undefined && <small>{text(w.min)} to {text(w.max)}</small>}
      {w?.gap && <small>{gaps[w.gap]}</small>}
    </>
  );
}

export function Cell({ value: v, row, column, link, isChosen }: { value: ReadingValue; row: ReadingRow; column: Column; link: string; isChosen: boolean }): VNode {
  const label = <small class="label"><bdi>{column.name}</bdi> {captionOf(column)}</small>;
  const ago = v.age_seconds === undefined ? undefined : `${seconds(v.age_seconds)} ago`;
  const ownAge = ageOf(v, row);
  const age = <><InWindow value={v} bounds={column.bounds} />{ownAge && <small class="own-age">{ownAge}</small>}</>;
  const isUnsure = v.unchecked === true || v.unknown === "moved";
  const state = v.outside ? `alarm ${sideOf(v.window?.worst?.number ?? v.number ?? 0, column.bounds) < 0 ? "low" : ""}` : isUnsure ? "unsure" : "";
  const spoken = (v.outside ?? v.unchecked) && <span class="hidden"> {v.outside ? "outside its limits" : "cannot be checked"}</span>;
  const reason = v.unknown ? reasons[v.unknown] : v.advice && shown(v.advice, maxAdvice);
  if (v.number === undefined) {
    // The field may have had numbers before, so a text has a chart too.
    return (
      <a class={`value text ${state} ${v.unknown ? "unknown" : ""}`} href={link} aria-current={isChosen ? "true" : undefined} title={reason ?? ago}>
        {label}<bdi>{shown(v.text ?? (isUnsure ? "(empty)" : ""))}</bdi>{spoken}{age}
      </a>
    );
  }
  const t = v.trend;
  const samples = t && `${readingText(t.min, undefined, column.bounds)} to ${readingText(t.max, undefined, column.bounds)} in samples of ${seconds(t.seconds)}`;
  const unit = column.unit && !/[^-+\d.,\s]/.test(v.text ?? "") && <bdi class="unit">{"\u00a0"}{shown(column.unit, 20)}</bdi>; // unless the device has sent one
  return (
    <a class={`value ${state}`} href={link} aria-current={isChosen ? "true" : undefined} title={reason ?? samples}>
      {label}<b>{readingText(v.number, v.text && shown(v.text), column.bounds)}{unit}</b>{spoken}
      <Sparkline trend={t} />{v.unknown === "moved" && <small>position changes</small>}{v.doubt && column.bounds && <small>{v.window && !v.unchecked ? "last of several" : "in doubt"}</small>}{age}
    </a>
  );
}

function Sparkline({ trend }: { trend?: ReadingTrend }): VNode {
  const heights = fromBase64(trend?.heights_base64);
  const points = Array.from(heights, (h, i) => `${(100 * i / (heights.length - 1)).toFixed(1)},${255 - h}`);
  const starts = [0, ...trend?.breaks ?? []];
  const runs = starts.map((start, n) => points.slice(start, starts[n + 1]));
  const ground = (point = ""): string => point.replace(/,.*/, ",290");
  const area = runs.map((run) => `M${ground(run[0])}L${run.join("L")}L${ground(run.at(-1))}Z`).join("");
  const line = runs.map((run) => `M${run.join("L")}h0`).join(""); // h0 makes a dot of a single sample
  return (
    <svg class="spark" viewBox="0 0 100 255" preserveAspectRatio="none" aria-hidden="true">
      {trend && <><path class="area" d={area} /><path d={line} /><path class="end" d={`M${points.at(-1)}h0`} /></>}
    </svg>
  );
}
