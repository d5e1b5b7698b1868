// The points of a chart.
import type { Message } from "./messages.ts";

// Point sums up the numbers of one interval, or is one number.
export interface Point {
  time: number;
  count: number;
  min: number;
  mean: number;
  max: number;
  // item is the field's name by key, if the chart names a position. mixed: the numbers are from several items.
  item?: string;
  mixed?: boolean;
}

// A chart has one point at a time, so readings that came together are so many milliseconds apart.
const tick = 0.001;

// pointsOf returns a point for each number of a field, the latest one last.
export function pointsOf(messages: Pick<Message, "time" | "readings">[], field: string): Point[] {
  let time = -Infinity;
  return messages.toSorted((a, b) => a.time - b.time).flatMap((m) => { // the clocks of nodes differ
    const own = (m.readings.items ?? []).filter((r) => r.field === field || r.position === field);
    return own.sort((a, b) => Number(b.earlier ?? 0) - Number(a.earlier ?? 0)).flatMap(({ number: n, field: item }) => (
      n === undefined ? [] : [{ time: (time = Math.max(m.time, time + tick)), count: 1, min: n, mean: n, max: n, item: item === field ? undefined : item }]
    ));
  });
}

// birthTopic returns the topic of the births whose values count for a topic of Sparkplug B, and any other topic itself.
export const birthTopic = (topic: string): string => topic.replace(/((?:^|\/)spBv1\.0\/[^/]+\/[ND])DATA\//, "$1BIRTH/");
