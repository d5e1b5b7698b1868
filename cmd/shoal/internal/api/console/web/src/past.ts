// Reads the past of topics from the histories that keep them.
import { useMemo, useRef, useState } from "preact/hooks";
import { get, type Params, type Problem } from "./api.js";
import { rowName } from "./fields.ts";
import { type Poll, usePoll } from "./hooks.js";
import { fromHistory, type Message } from "./messages.ts";
import type { History, HistoryGap, HistoryMessage, HistoryMessages, HistoryPage } from "./model.ts";
import { birthTopic, type Point, pointsOf } from "./points.ts";
import { intervalOf, iso, type Range } from "./range.ts";
import { ownTenant } from "./role.ts";

// useHistories lists the histories. Those of a shard that has no leader stay in the list.
export function useHistories(): Poll<HistoryPage> {
  const known = useRef<History[]>([]);
  return usePoll(async (signal) => {
    const page = await get("histories", {}, signal);
    known.current = [...page.items, ...known.current.filter((h) => page.missing?.includes(h.shard))];
    return { ...page, items: known.current };
  }, 5000, []);
}

// matches reports whether a filter has a topic, or all topics of another filter.
export function matches(filter: string, topic: string): boolean {
  if (topic.startsWith("$") && /^[+#]/.test(filter)) return false;
  const [wanted, levels] = [filter.split("/"), topic.split("/")];
  if (wanted[0] === "$+" && topic.startsWith("$")) wanted[0] = "+"; // how a tenant is told that all its topics with $ are kept
  const isOpen = wanted.at(-1) === "#";
  if (isOpen) wanted.pop();
  return (isOpen ? levels.length >= wanted.length : levels.length === wanted.length) && wanted.every((w, i) => (w === "+" && levels[i] !== "#") || w === levels[i]);
}

const maxFilterBytes = 1024; // of a query

export const oldestOf = (h: History): number => (h.oldest ? Date.parse(h.oldest) : Number.MAX_SAFE_INTEGER);
export const newestOf = (h: History): number => (h.newest ? Date.parse(h.newest) : 0);

// A tenant gets the present time as the newest, and messages of the last seconds may not be stored yet.
const settledUntil = (h: History): number => newestOf(h) - (ownTenant() ? 5000 : 0);

// keeping returns the histories that have a topic. The first is the preferred one, or else reaches back furthest.
export function keeping(histories: History[], topic: string, preferred?: string): History[] {
  if (new TextEncoder().encode(topic).length > maxFilterBytes) return [];
  return histories.filter((h) => h.topics.some((f) => matches(f, topic)))
    .sort((a, b) => Number(b.name === preferred) - Number(a.name === preferred) || oldestOf(a) - oldestOf(b));
}

// hasKey reports whether a history tells the devices of a topic apart, or places its samples by their own time.
export const hasKey = (h: History, topic: string, key: "device" | "time"): boolean => Boolean(h[key] ?? h.for_topics?.some((k) => k[key] && matches(k.filter, topic)));

// Points has the points of each row by their time. A row is a topic, or one of its devices.
type Points = Map<string, Map<number, Point>>;

// add joins a point with the one of its interval, which may have begun in an earlier page.
function add(all: Points, topic: string, p: Point): void {
  const points = all.get(topic) ?? new Map<number, Point>();
  const was = points.get(p.time);
  const count = p.count + (was?.count ?? 0);
  points.set(p.time, !was ? p : {
    time: p.time, count, min: Math.min(was.min, p.min), mean: was.mean + (p.mean - was.mean) * (p.count / count), max: Math.max(was.max, p.max),
    item: was.item, mixed: was.mixed === true || p.mixed === true || was.item !== p.item,
  });
  all.set(topic, points);
}

// maxSingles is how many readings a chart shows one by one, however close they are.
const maxSingles = 40;

// Late samples make a chart read its range again: after at least this pause, and for at most this share of the time.
const minRereadPause = 5000;
const rereadShare = 0.05;

// StatsReader reads one field of some topics from one history. What lies before the history's newest message does not
// change, so it reads that once. Only the few seconds after it are read at each update. If the history places samples by
// their own time, the past does change, and is read again now and then.
class StatsReader {
  // points is what the chart shows, by row.
  points = new Map<string, Point[]>();
  // gaps has the times that the points lack, by their reason and beginning.
  readonly gaps = new Map<string, HistoryGap>();
  hasMissed = false;
  hasTooLate = false;
  isComplete = false;
  // isSplit: each point is one reading, although some share an interval.
  isSplit = false;

  readonly #settled: Points = new Map();
  #settledUntil = 0;
  #rereadAt = Infinity;
  // #unfinished is the read that goes on after a failure.
  #unfinished?: { until: number; params: Params };

  // #singles has the readings of intervals, by the interval's topic, time and count.
  #singles = new Map<string, Point[]>();

  constructor(readonly history: string, readonly field: string, readonly device: string, readonly topics: string[], readonly interval: number, readonly hasTime: boolean) {}

  // update reads from since to until, which may be Infinity. During the first read it calls progress after each page.
  async update(since: number, until: number, newest: number, signal: AbortSignal, progress: () => void): Promise<void> {
    since = Math.floor(since / this.interval) * this.interval;
    until = Math.ceil(until / this.interval) * this.interval;
    const began = performance.now();
    if (began > this.#rereadAt && !this.#unfinished) {
      this.#settled.clear();
      this.gaps.clear();
      [this.#settledUntil, this.#rereadAt] = [0, Infinity];
    }
    const [begin, end] = [Math.max(since, this.#settledUntil), Math.min(until, newest)];
    if (begin < end) this.#unfinished ??= { until: end, params: { since: iso(begin), until: iso(end) } };
    while (this.#unfinished) {
      const cursor = await this.#readPage(this.#unfinished.params, this.#settled, signal);
      if (cursor) this.#unfinished.params = { cursor };
      else [this.#settledUntil, this.#unfinished] = [this.#unfinished.until, undefined];
      if (cursor && !this.isComplete) {
        this.#show(this.#settled);
        progress();
      }
    }
    for (const points of this.#settled.values()) for (const time of points.keys()) if (time < since) points.delete(time);

    const all: Points = new Map([...this.#settled].map(([topic, points]) => [topic, new Map(points)]));
    const rest = Math.max(since, this.#settledUntil);
    if (rest < until) {
      let cursor = await this.#readPage({ since: iso(rest), until: until < Infinity ? iso(until) : undefined }, all, signal);
      while (cursor) cursor = await this.#readPage({ cursor }, all, signal);
    }
    if (!this.hasTime) await this.#split(all, signal); // messages are found by their arrival
    else if (this.#rereadAt === Infinity) this.#rereadAt = began + Math.max(minRereadPause, (performance.now() - began) / rereadShare);
    this.#show(all);
    this.isComplete = true;
  }

  // #split replaces each mean by its readings, if there are few in all. Several may have one time, so no interval is short enough.
  async #split(all: Points, signal: AbortSignal): Promise<void> {
    const flat = (): [string, Point][] => [...all].flatMap(([topic, points]) => [...points.values()].map((p): [string, Point] => [topic, p]));
    const means = flat().reduce((n, [, p]) => n + p.count, 0) > maxSingles ? [] : flat().filter(([, p]) => p.count > 1);
    const singles = new Map<string, Point[]>();
    for (const [topic, mean] of means) {
      const key = JSON.stringify([topic, mean.time, mean.count]);
      const points = this.#singles.get(key) ?? await this.#readSingles(topic, mean.time, signal);
      singles.set(key, points);
      if (points.length !== mean.count) continue; // one page did not have them all, or another has come since
      all.get(topic)?.delete(mean.time);
      for (const p of points) add(all, topic, p);
    }
    this.#singles = singles;
    this.isSplit = means.length > 0 && flat().every(([, p]) => p.count === 1);
  }

  async #readSingles(row: string, start: number, signal: AbortSignal): Promise<Point[]> {
    const topic = row.split("#", 1)[0]!;
    const filter = [...new Set([topic, birthTopic(topic)])];
    const page = await get("history/messages", { name: this.history, filter, since: iso(start), until: iso(start + this.interval), readings: true, limit: 1000 }, signal);
    const own = (m: HistoryMessage): Message["readings"] => ({ items: m.readings?.items?.filter((r) => rowName({ topic, device: r.device }) === row) });
    return pointsOf(page.items.map((m) => ({ time: Date.parse(m.time), readings: own(m) })), this.field);
  }

  async #readPage(params: Params, into: Points, signal: AbortSignal): Promise<string | undefined> {
    const page = await get("history/stats", { name: this.history, interval: `${this.interval}ms`, field: this.field, device: this.device, filter: this.topics, ...params }, signal);
    for (const { topic, device, start, ...figures } of page.items) add(into, rowName({ topic, device }), { time: Date.parse(start), ...figures });
    this.hasTooLate ||= Boolean(page.too_late);
    this.hasMissed ||= Boolean(page.missed);
    for (const gap of page.gaps ?? []) this.gaps.set(JSON.stringify([gap.text, gap.since]), gap);
    return page.next;
  }

  #show(all: Points): void {
    this.points = new Map([...all].map(([topic, points]) => [topic, [...points.values()].sort((a, b) => a.time - b.time)]));
  }
}

export interface Past {
  // points is by row.
  points: Map<string, Point[]>;
  interval: number;
  isComplete: boolean;
  // isSplit means that the points are single readings, and not the means of intervals.
  isSplit: boolean;
  // gaps are the times of the range of which the histories may lack messages.
  gaps: HistoryGap[];
  // hasMissed means that a history had lost messages of the range.
  hasMissed: boolean;
  // hasTooLate means that samples are left out, because they came too long after their time.
  hasTooLate: boolean;
  error?: Problem;
}

// usePast reads a field of topics from their histories. from is where the range begins now.
export function usePast(topics: { topic: string; history: History }[], field: string, device: string, range: Range, from: number): Past {
  const interval = intervalOf(range.span);
  const latest = useRef({ topics, from });
  latest.current = { topics, from };
  const readers = useMemo(() => [...new Set(topics.map((t) => t.history.name))].map((name) => {
    const own = topics.filter((t) => t.history.name === name);
    return new StatsReader(name, field, device, own.map((t) => t.topic), interval, own.some((t) => hasKey(t.history, t.topic, "time")));
  }), [JSON.stringify([topics.map(({ topic, history: h }) => [topic, h.name, h.device, h.time, h.time_format, h.time_zone, h.for_topics]), field, device, range])]);
  const [, setPages] = useState(0);
  const { error } = usePoll(async (signal) => {
    for (const reader of readers) {
      const history = latest.current.topics.find((t) => t.history.name === reader.history)?.history;
      if (history) await reader.update(latest.current.from, range.end ?? Infinity, settledUntil(history), signal, () => setPages((n) => n + 1));
    }
  }, interval < 60_000 ? 1000 : 5000, [readers]);
  return {
    points: new Map(readers.flatMap((r) => [...r.points])), interval, error,
    isComplete: readers.every((r) => r.isComplete), isSplit: readers.every((r) => r.isSplit), hasMissed: readers.some((r) => r.hasMissed),
    hasTooLate: readers.some((r) => r.hasTooLate), gaps: readers.flatMap((r) => [...r.gaps.values()]).filter((g) => !g.until || Date.parse(g.until) > from),
  };
}

// lastMessage finds the newest message of a topic. The API reads only forwards, so it looks back in growing steps until
// it finds a message, and then halves the time in which a later one may be.
async function lastMessage(history: History, topic: string, signal: AbortSignal): Promise<HistoryMessage | undefined> {
  let last: HistoryMessage | undefined;
  // look reads the first messages of a time, or all. It reports whether it has found the last one of that time.
  const look = async (since: number, until: number, all = false): Promise<"none" | "some" | "last"> => {
    let [cursor, found]: [string | undefined, boolean] = [undefined, false];
    do {
      const page: HistoryMessages = await get("history/messages", { name: history.name, filter: topic, since: iso(since), until: iso(until), cursor, readings: true, limit: all ? 1000 : 20 }, signal);
      [cursor, found, last] = [page.next, found || page.items.length > 0, page.items.at(-1) ?? last];
    } while (cursor && (all || !found));
    return !found ? "none" : cursor ? "some" : "last";
  };
  let until = newestOf(history) + 1; // no message of the topic is later
  for (let step = 60_000; !last && until > oldestOf(history); step *= 8) {
    const since = Math.max(until - step, 0);
    const found = await look(since, until);
    if (found === "last") return last;
    if (found === "none") until = since;
  }
  while (last) {
    const since = Date.parse(last.time);
    const isShort = until - since <= 1000;
    const middle = isShort ? since : Math.floor((since + until) / 2);
    const found = await look(middle, until, isShort);
    if (found === "last" || isShort) break;
    if (found === "none") until = middle;
  }
  return last;
}

// useLastMessage reads the newest message that a history has of a topic, once. data is null if it has none.
export function useLastMessage(history: History | undefined, topic: string): Poll<Message | null> {
  const state = useMemo((): { found?: Message | null } => ({}), [history?.name, topic]);
  return usePoll(async (signal) => {
    if (state.found === undefined) {
      const last = history && await lastMessage(history, topic, signal);
      state.found = history && last ? fromHistory(last, history.name) : null;
    }
    return state.found;
  }, 5000, [state]);
}
