import type { VNode } from "preact";
import { shown } from "./decode.ts";
import type { HistoryGap } from "./model.ts";
import { Notice } from "./parts.jsx";
import { moment } from "./plot.tsx";
import { ownTenant } from "./role.ts";

// HistoryGaps says from when a chart or a replay that ends at to is complete, and why not before.
export function HistoryGaps({ of, gaps, to }: { of: "chart" | "replay"; gaps: HistoryGap[]; to: number }): VNode {
  const endOf = (g: HistoryGap): number => (g.until ? Date.parse(g.until) : Infinity);
  // A tenant's gaps end at the next full minute, which may not have come yet.
  const endText = (g: HistoryGap): string => (ownTenant() ? `a time in the minute from ${moment(endOf(g) - 60_000)}` : moment(endOf(g)));
  const when = (g: HistoryGap): string => {
    if (!g.since) return g.until ? `Before ${endText(g)}` : "In all of this time";
    return g.until ? `From ${moment(Date.parse(g.since))} to ${endText(g)}` : `Since ${moment(Date.parse(g.since))}`;
  };
  const end = Math.max(...gaps.map(endOf));
  return <Notice>{end <= to ? `The ${of} is complete only from ${moment(end)}.` : `The ${of} is incomplete.`}{gaps.map((g) => ` ${when(g)}: ${shown(g.text, 300)}.`)}</Notice>;
}
