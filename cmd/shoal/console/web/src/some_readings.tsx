import type { VNode } from "preact";
import { count } from "./format.js";
import { href } from "./hooks.js";
import { Stale } from "./parts.jsx";
import { Gaps, HistoryProblems } from "./reading_notes.tsx";
import { usePresent, useReadings, usualStale } from "./reading_poll.ts";
import { ReadingCards } from "./reading_table.tsx";

// SomeReadings shows the first readings of a query on another page, if there are any.
export function SomeReadings({ query, limit }: { query: { client?: string }; limit: number }): VNode | null {
  const { list, at, outage } = usePresent(useReadings({ ...query, silent_for: usualStale, limit }, 3000), usualStale);
  if (!list || (list.items.length === 0 && !(query.client && (list.searching_before ?? list.problems)))) return null;
  return (
    <section class={`some-readings ${outage ? "old" : ""}`}>
      <div class="section"><h2>Readings</h2><a href={href("readings", undefined, query)}>{list.more ? `All ${count(list.topics)} topics` : "Open as a page"}</a></div>
      <Stale error={outage} at={at} />
      <HistoryProblems list={list} />
      <Gaps list={query.client ? list : { ...list, searching_before: undefined }} />
      {list.items.length > 0 && <ReadingCards rows={list.items} link={(topic, field) => href("readings", undefined, { ...query, topic, field })} />}
    </section>
  );
}
