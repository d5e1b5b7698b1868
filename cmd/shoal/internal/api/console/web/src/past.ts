// Reads the past of topics from the histories that keep them.
import { useMemo, useRef, useState } from "preact/hooks";
import { get, type Params, type Problem } from "./api.js";
import { rowName } from "./fields.ts";
import { type Poll, usePoll } from "./hooks.js";
import { type LeftOut, sumLeftOut } from "./left_out.ts";
import { fromHistory, type Message } from "./messages.ts";
import type { History, HistoryGap, HistoryMessage, HistoryMessages, HistoryPage, HistorySamples } from "./model.ts";
import { faultsOf, type Point, tick } from "./points.ts";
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
    time: p.time, span: p.span, count, min: Math.min(was.min, p.min), mean: was.mean + (p.mean - was.mean) * (p.count / count), max: Math.max(was.max, p.max),
    item: was.item, mixed: was.mixed === true || p.mixed === true || was.item !== p.item,
  });
  all.set(topic, points);
}

// maxSingles is how many readings a chart shows one by one, however close they are.
const maxSingles = 40;

// maxSearched is how many samples a chart reads at once, to find those that are no number.
const maxSearched = 20_000;

// Sample is one value of a row. Without a number it is a fault, such as "ERR".
interface Sample {
  row: string;
  time: number;
  number?: number;
}

// Part is a time that is being read. It counts the numbers so far, and the messages and samples that had none.
interface Part {
  since: number;
  until: number;
  cursor?: string;
  isSummed?: boolean;
  numbers: number;
  others: number;
  leftOut: LeftOut;
}

const newPart = (since: number, until: number): Part => ({ since, until, numbers: 0, others: 0, leftOut: {} });

// Faults has the samples that were no number, the parts that are too long to search for them, and those that leave something out.
interface Faults {
  found: Sample[];
  unsearched: Part[];
  incomplete: Part[];
}

// Late samples make a chart read its range again: after at least this pause, and for at most this share of the time.
const minRereadPause = 5000;
const rereadShare = 0.05;

// StatsReader reads one field of some topics from one history. What lies before the history's newest message does not
// change, so it reads that once. Only the few seconds after it are read at each update. If the history places samples by
// their own time, the past does change, and is read again now and then. So is a tenant's, who is not told of erased messages.
class StatsReader {
  // points is what the chart shows, by row.
  points = new Map<string, Point[]>();
  // gaps has the times that the points lack, by their reason and beginning.
  readonly gaps = new Map<string, HistoryGap>();
  faults: Faults = { found: [], unsearched: [], incomplete: [] };
  hasMissed = false;
  isComplete = false;
  // isSplit: each point is one reading at its own time.
  isSplit = false;

  readonly #settled: Points = new Map();
  #settledFaults: Faults = { found: [], unsearched: [], incomplete: [] };
  #settledUntil = 0;
  #rereadAt = Infinity;
  // #unfinished is the read that goes on after a failure.
  #unfinished?: Part;

  // #singles has the readings of intervals, by the interval's row, time and count.
  #singles = new Map<string, Sample[]>();

  constructor(readonly history: string, readonly field: string, readonly device: string, readonly topics: string[], readonly interval: number,
    readonly hasTime: boolean) {}

  // update reads from since to until, which may be Infinity. During the first read it calls progress after each page.
  async update(since: number, until: number, newest: number, signal: AbortSignal, progress: () => void): Promise<void> {
    since = Math.floor(since / this.interval) * this.interval;
    until = Math.ceil(until / this.interval) * this.interval;
    const began = performance.now();
    if (began > this.#rereadAt && !this.#unfinished) {
      this.#settled.clear();
      this.gaps.clear();
      this.#settledFaults = { found: [], unsearched: [], incomplete: [] };
      [this.#settledUntil, this.#rereadAt] = [0, Infinity];
    }
    const [begin, end] = [Math.max(since, this.#settledUntil), Math.min(until, newest)];
    if (begin < end) this.#unfinished ??= newPart(begin, end);
    if (this.#unfinished) {
      await this.#read(this.#unfinished, this.#settled, this.#settledFaults, signal, () => {
        if (this.isComplete) return;
        this.#show(this.#settled);
        progress();
      });
      [this.#settledUntil, this.#unfinished] = [this.#unfinished.until, undefined];
    }
    const { found, unsearched, incomplete } = this.#settledFaults;
    this.#settledFaults = { found: found.filter((s) => s.time >= since), unsearched: unsearched.filter((p) => p.until > since), incomplete: incomplete.filter((p) => p.until > since) };
    for (const points of this.#settled.values()) for (const time of points.keys()) if (time < since) points.delete(time);

    const all: Points = new Map([...this.#settled].map(([topic, points]) => [topic, new Map(points)]));
    const rest = Math.max(since, this.#settledUntil);
    const faults = structuredClone(this.#settledFaults);
    if (rest < until) await this.#read(newPart(rest, until), all, faults, signal);
    await this.#split(all, signal);
    if ((this.hasTime || ownTenant()) && this.#rereadAt === Infinity) this.#rereadAt = began + Math.max(minRereadPause, (performance.now() - began) / rereadShare);
    this.#show(all);
    this.faults = faults;
    this.isComplete = true;
  }

  // #read adds the points and the faults of a part. After a failure it goes on where it was.
  async #read(part: Part, points: Points, faults: Faults, signal: AbortSignal, progress?: () => void): Promise<void> {
    while (!part.isSummed) {
      await this.#readPage(part, points, signal);
      if (part.cursor) progress?.();
      else part.isSummed = true;
    }
    if (part.others > 0) {
      if (part.numbers + part.others > maxSearched) faults.unsearched.push(part);
      else faults.found = faults.found.concat(await this.#readFaults(part.since, part.until, signal));
    }
    if (Object.keys(part.leftOut).length > 0) faults.incomplete.push(part);
  }

  // #readFaults reads whole messages for the bare value, because a payload such as E04 gives no sample.
  async #readFaults(since: number, until: number, signal: AbortSignal): Promise<Sample[]> {
    if (this.field !== "") return (await this.#readSamples(since, until, signal)).filter((s) => s.number === undefined);
    const faults: Sample[] = [];
    let cursor: string | undefined;
    do {
      const page: HistoryMessages = await get("history/messages", { ...this.#query(since, until, cursor), device: undefined, readings: true, limit: 1000 }, signal);
      faults.push(...page.items.flatMap(({ topic, time, readings = {} }) => faultsOf([{ time: Date.parse(time), readings }], "").map((at) => ({ row: topic, time: at }))));
      cursor = page.next;
    } while (cursor);
    return faults;
  }

  // #split replaces each interval by its readings, if there are few in all. Several may have one time, so no interval is short enough.
  async #split(all: Points, signal: AbortSignal): Promise<void> {
    const every = [...all].flatMap(([row, points]) => [...points.values()].map((mean) => ({ row, mean, key: JSON.stringify([row, mean.time, mean.count]) })));
    const means = every.reduce((n, { mean }) => n + mean.count, 0) > maxSingles ? [] : every;
    const unread = means.filter(({ key }) => !this.#singles.has(key)).map(({ mean }) => mean.time);
    const samples = unread.length > 0 ? await this.#readSamples(Math.min(...unread), Math.max(...unread) + this.interval, signal) : [];
    const singles = new Map<string, Sample[]>();
    this.isSplit = means.length > 0;
    for (const { row, mean, key } of means) {
      const own = this.#singles.get(key) ?? samples.filter((s) => s.row === row && s.number !== undefined && s.time >= mean.time && s.time < mean.time + this.interval);
      singles.set(key, own);
      if (own.length !== mean.count) { // another has come since
        this.isSplit = false;
        continue;
      }
      all.get(row)?.delete(mean.time);
      let time = -Infinity;
      for (const { time: at, number: n = 0 } of own.toSorted((a, b) => a.time - b.time)) {
        time = Math.max(at, time + tick);
        add(all, row, { time, count: 1, min: n, mean: n, max: n, item: mean.item, mixed: mean.mixed });
      }
    }
    this.#singles = singles;
  }

  #query(since: number, until: number, cursor?: string): Params {
    return { name: this.history, device: this.device, filter: this.topics, ...(cursor ? { cursor } : { since: iso(since), until: until < Infinity ? iso(until) : undefined }) };
  }

  async #readSamples(since: number, until: number, signal: AbortSignal): Promise<Sample[]> {
    const samples: Sample[] = [];
    let cursor: string | undefined;
    do {
      const page: HistorySamples = await get("history/samples", { ...this.#query(since, until, cursor), field: [this.field], limit: 1000 }, signal);
      samples.push(...page.items.map((s) => ({ row: rowName(s), time: Date.parse(s.time), number: s.values[0]?.number })));
      cursor = page.next;
    } while (cursor);
    return samples;
  }

  async #readPage(part: Part, into: Points, signal: AbortSignal): Promise<void> {
    const page = await get("history/stats", { ...this.#query(part.since, part.until, part.cursor), interval: `${this.interval}ms`, field: this.field }, signal);
    for (const { topic, device, start, ...figures } of page.items) {
      add(into, rowName({ topic, device }), { time: Date.parse(start), span: this.interval, ...figures });
      part.numbers += figures.count;
    }
    part.others += (page.without_number ?? 0) + (page.not_numbers ?? 0);
    part.leftOut = sumLeftOut([part.leftOut, page]);
    part.cursor = page.next;
    this.hasMissed ||= Boolean(page.missed);
    for (const gap of page.gaps ?? []) this.gaps.set(JSON.stringify([gap.text, gap.since]), gap);
  }

  #show(all: Points): void {
    this.points = new Map([...all].map(([topic, points]) => [topic, [...points.values()].sort((a, b) => a.time - b.time)]));
  }
}

export interface Past {
  // points is by row.
  points: Map<string, Point[]>;
  // faults are the samples that were no number.
  faults: Sample[];
  // unsearched counts messages and samples without a number whose times are unknown.
  unsearched: number;
  interval: number;
  isComplete: boolean;
  // isSplit means that the points are single readings, and not the means of intervals.
  isSplit: boolean;
  // gaps are the times of the range of which the histories may lack messages.
  gaps: HistoryGap[];
  // hasMissed means that a history had lost messages of the range.
  hasMissed: boolean;
  // leftOut may also count what a moving range has passed.
  leftOut: LeftOut;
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
  }), [JSON.stringify([topics.map(({ topic, history: h }) => [topic, h.name, h.erased, h.device, h.time, h.time_format, h.time_zone, h.for_topics]), field, device, range])]);
  const [, setPages] = useState(0);
  const { error } = usePoll(async (signal) => {
    for (const reader of readers) {
      const history = latest.current.topics.find((t) => t.history.name === reader.history)?.history;
      if (history) await reader.update(latest.current.from, range.end ?? Infinity, settledUntil(history), signal, () => setPages((n) => n + 1));
    }
  }, interval < 60_000 ? 1000 : 5000, [readers]);
  return {
    faults: readers.flatMap((r) => r.faults.found),
    unsearched: readers.flatMap((r) => r.faults.unsearched).reduce((n, part) => n + part.others, 0),
    points: new Map(readers.flatMap((r) => [...r.points])), interval, error,
    isComplete: readers.every((r) => r.isComplete), isSplit: readers.every((r) => r.isSplit), hasMissed: readers.some((r) => r.hasMissed),
    leftOut: sumLeftOut(readers.flatMap((r) => r.faults.incomplete.map((part) => part.leftOut))),
    gaps: readers.flatMap((r) => [...r.gaps.values()]).filter((g) => !g.until || Date.parse(g.until) > from),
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
  const state = useMemo((): { found?: Message | null } => ({}), [history?.name, history?.erased, topic]);
  return usePoll(async (signal) => {
    if (state.found === undefined) {
      const last = history && await lastMessage(history, topic, signal);
      state.found = history && last ? fromHistory(last, history.name) : null;
    }
    return state.found;
  }, 5000, [state]);
}
