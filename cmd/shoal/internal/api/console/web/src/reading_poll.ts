// Asks for the latest readings, and lets them age while there is no answer.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { get, type Params, Problem } from "./api.js";
import { type Poll, usePoll } from "./hooks.js";
import type { ReadingList } from "./model.ts";
import { parseAmount, typedTimeUnits } from "./range.ts";
import { may } from "./role.ts";

// useReadings asks only if there is a query, and the role may read. data is null otherwise.
export function useReadings(query: Params | undefined, every: number): Poll<ReadingList | null> {
  const key = JSON.stringify(query);
  const hadRows = useRef<string>(undefined); // the key of the last answer, if that had rows
  return usePoll(async (signal) => {
    if (!query || !may("read")) return null;
    const list = await get("readings", query, signal);
    // A history without its leader is an outage too: old rows say more than none.
    if (list.problems && list.topics === 0 && hadRows.current === key) throw new Problem(503, list.problems.join("; "));
    hadRows.current = list.items.length > 0 ? key : undefined;
    return list;
  }, every, [key]);
}

// The request to a frozen node fails only much later.
const overdueAfter = 7000;

export interface Present {
  // list is the last answer, with the ages of now. at is when it came.
  list?: ReadingList;
  at?: number;
  // outage says why there is no newer one.
  outage?: Problem;
}

// usePresent keeps an answer until there is another, also when the query changes. stale is the query's silent_for.
export function usePresent({ data, at, error }: Poll<ReadingList | null>, stale: string): Present {
  const last = useRef<{ list?: ReadingList; at?: number }>({});
  if (data) last.current = { list: data, at };
  const { list, at: since } = last.current;
  const [, setTick] = useState(0);
  const isOverdue = (): boolean => since !== undefined && Date.now() - since > overdueAfter;
  useLayoutEffect(() => {
    const timer = setInterval(() => (error !== undefined || isOverdue()) && setTick((n) => n + 1), 1000);
    return () => clearInterval(timer);
  }, [since, error !== undefined]);
  const outage = error ?? (isOverdue() ? new Problem(0, "the node's answer is overdue") : undefined);
  if (!outage || !list || since === undefined) return { list, at: since, outage };
  return { list: aged(list, Math.max(Date.now() - since, 0) / 1000, (parseAmount(stale, typedTimeUnits) || Infinity) / 1000), at: since, outage };
}

// aged returns a list as it is some seconds later, if no message has come.
function aged(list: ReadingList, seconds: number, staleAfter: number): ReadingList {
  const later = (age: number): number => Math.floor(age + seconds);
  const items = list.items.map((r) => ({
    ...r, age_seconds: later(r.age_seconds), stale: r.stale === true || r.age_seconds + seconds > staleAfter,
    values: r.values.map((v) => (v.age_seconds === undefined ? v : { ...v, age_seconds: later(v.age_seconds) })),
  }));
  const turned = items.filter((r, i) => r.stale && !list.items[i]?.stale).length;
  return { ...list, items, stale: seconds > staleAfter ? list.topics : list.stale + turned };
}
