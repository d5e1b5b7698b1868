// What a list of readings lacks, and why.
import type { VNode } from "preact";
import { shown } from "./decode.ts";
import { fullName } from "./fields.ts";
import { count, plural } from "./format.js";
import type { ReadingList, ReadingValue } from "./model.ts";
import { Notice } from "./parts.jsx";
import { moment } from "./plot.tsx";
import { maxAdvice, reasons } from "./reading_cell.tsx";

export const HistoryProblems = ({ list }: { list: ReadingList }): VNode => (
  <>{list.problems?.map((p) => <Notice key={p} tone="bad">Readings are missing or out of date: {shown(p, 500)}.</Notice>)}</>
);

// Gaps says why topics may be missing.
export const Gaps = ({ list }: { list: ReadingList }): VNode => (
  <>
    {list.full && <Notice>The histories have more topics than the node has memory for, so some are missing.</Notice>}
    {list.searching_before && list.searching_before !== list.as_of && <p class="hint searching" role="status">Still reading: topics and fields that stopped before {moment(Date.parse(list.searching_before))} may be missing…</p>}
  </>
);

const maxNamed = 5;

// someNames names the first fields, and counts the others.
export const someNames = (fields: string[]): string =>
  fields.slice(0, maxNamed).map(fullName).join(", ") + (fields.length > maxNamed ? ` and ${count(fields.length - maxNamed)} more` : "");

// Unmatched warns of limits that check nothing, perhaps for a typing error.
export function Unmatched({ list }: { list: ReadingList }): VNode | null {
  if (!list.unmatched?.length || list.topics === 0 || list.problems) return null;
  return <Notice>No topic has {list.unmatched.length > 1 ? "these fields, so their limits check" : "this field, so its limit checks"} nothing: <bdi>{someNames(list.unmatched)}</bdi>.</Notice>;
}

// Skipped says to how many rows no limit applies, since these look as calm as the rows that pass.
export function Skipped({ list, noun }: { list: ReadingList; noun: string }): VNode | null {
  const skipped = list.skipped ? `No limit applies to ${count(list.skipped)} of ${plural(list.topics, noun)}: the fields with limits are missing there.` : "";
  if (list.similar) return <Notice>{skipped} Similar fields are not checked: <bdi>{someNames(list.similar)}</bdi>. Give each its own limit.</Notice>;
  return skipped && list.skipped !== list.topics ? <p class="hint skipped">{skipped}</p> : null;
}

// Unknowns explains the unknown values in view. With isTerse, it has only what the viewer must change.
export function Unknowns({ list, fields, isTerse }: { list: ReadingList; fields: string[]; isTerse: boolean }): VNode {
  // A doubt that a window has answered needs nothing of those who look at a wall.
  const isAdvised = (v: ReadingValue): boolean => v.unchecked ?? (isTerse && v.window ? false : v.outside ?? fields.includes(v.field));
  const inView = list.items.flatMap((r) => r.values.flatMap((v) => (v.unknown && (v.unchecked ?? fields.includes(v.field)) ? [v.unknown] : [])));
  const advice = new Set(list.items.flatMap((r) => r.values.flatMap((v) => (v.advice && v.doubt && isAdvised(v) ? [v.advice] : []))));
  return (
    <>
      {[...advice].sort().slice(0, isTerse ? 1 : maxNamed).map((text) => <p key={text} class="hint">In doubt: <bdi>{shown(text, maxAdvice)}</bdi></p>)}
      {[...new Set(inView)].sort().filter((why) => !isTerse || why === "moved").map((why) => <p key={why} class="hint">{reasons[why]}</p>)}
      {!isTerse && list.items.some((r) => r.cut) && <p class="hint">Fields left out: a topic has more than the node has room for. A limit on such a field cannot be checked.</p>}
    </>
  );
}
