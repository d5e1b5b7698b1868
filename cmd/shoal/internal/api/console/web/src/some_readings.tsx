import type { VNode } from "preact";
import { shown } from "./decode.ts";
import { count } from "./format.js";
import { href, type RouteParams } from "./hooks.js";
import { limitsOf, listOf, unitsOf } from "./links.ts";
import { Notice, Stale } from "./parts.jsx";
import { Gaps, HistoryProblems } from "./reading_notes.tsx";
import { usePresent, useReadings } from "./reading_poll.ts";
import { ReadingCards } from "./reading_table.tsx";
import { queryOf, usualStale } from "./reading_view.ts";

// SomeReadings shows the first rows of a view on another page, if there are any. With thresholds, problems come first.
export function SomeReadings({ view, limit }: { view: RouteParams; limit: number }): VNode | null {
  const { list, at, outage } = usePresent(useReadings({ ...queryOf(view), problems_first: view.limits ? true : undefined, limit }, 3000), view.stale ?? usualStale);
  if (outage?.status === 400 && !view.client) return <Notice>The setting http-readings-view is wrong: {shown(outage.message, 500)}.</Notice>;
  if (!list || (list.items.length === 0 && !(view.client && (list.searching_before ?? list.problems)))) return null;
  return (
    <section class={`some-readings ${outage ? "old" : ""}`}>
      <div class="section"><h2>Readings</h2><a href={href("readings", undefined, view)}>{list.more ? `All ${count(list.topics)} ${view.group_level ? "rows" : "topics"}` : "Open as a page"}</a></div>
      <Stale error={outage} at={at} />
      <HistoryProblems list={list} />
      <Gaps list={view.client ? list : { ...list, searching_before: undefined }} />
      {list.items.length > 0 && (
        <ReadingCards rows={list.items} fields={listOf(view.fields)} limits={limitsOf(view.limits)} units={unitsOf(view.units)} link={(chart) => href("readings", undefined, { ...view, ...chart })} />
      )}
    </section>
  );
}
