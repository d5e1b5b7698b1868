// The points of a chart.
import type { Message } from "./messages.ts";
import type { MessageReading } from "./model.ts";

// Point sums up the numbers of one interval, or is one number.
export interface Point {
  time: number;
  // span is the length of the interval that begins at time. A single reading has none.
  span?: number;
  count: number;
  min: number;
  mean: number;
  max: number;
  // item is the field's name by key, if the chart names a position. mixed: the numbers are from several items.
  item?: string;
  mixed?: boolean;
}

// A chart has one point at a time, so readings that came together are so many milliseconds apart.
export const tick = 0.001;

const readingsOf = (m: Pick<Message, "readings">, field: string): MessageReading[] => (m.readings.items ?? []).filter((r) => r.field === field || r.position === field);

// pointsOf returns a point for each number of a field, the latest one last.
export function pointsOf(messages: Pick<Message, "time" | "readings">[], field: string): Point[] {
  let time = -Infinity;
  return messages.toSorted((a, b) => a.time - b.time).flatMap((m) => { // the clocks of nodes differ
    return readingsOf(m, field).sort((a, b) => Number(b.earlier ?? 0) - Number(a.earlier ?? 0)).flatMap(({ number: n, field: item }) => (
      n === undefined ? [] : [{ time: (time = Math.max(m.time, time + tick)), count: 1, min: n, mean: n, max: n, item: item === field ? undefined : item }]
    ));
  });
}

// faultsOf returns the times at which a field had something else than a number. A message may lack a named field, because
// devices send only what has changed. The bare value is the whole payload, so every other payload is a fault.
export const faultsOf = (messages: Pick<Message, "time" | "readings">[], field: string): number[] => messages.flatMap((m) => {
  const own = readingsOf(m, field);
  return field === "" && own.length === 0 ? [m.time] : own.filter((r) => r.number === undefined).map(() => m.time);
});

// unwatchedOf returns a time in each pause that the page has not watched. That includes the one after a stored retained message.
export const unwatchedOf = (messages: Message[]): number[] => messages.slice(1).filter((m, i) => m.afterGap === true || !messages[i]?.node).map((m) => m.time - 1);
