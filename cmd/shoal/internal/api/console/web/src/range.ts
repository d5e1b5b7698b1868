// The time that charts show. All times are in milliseconds.
import type { RouteParams } from "./hooks.js";

export interface Range {
  span: number;
  // end is missing if the range follows the present.
  end?: number;
}

const second = 1000;
const minute = 60 * second;
export const hour = 60 * minute;
const day = 24 * hour;

// Units has the size of each unit, the largest first.
export type Units = [name: string, size: number][];

export const timeUnits: Units = [["d", day], ["h", hour], ["m", minute], ["s", second]];

// typedTimeUnits has the names that the nodes read too.
export const typedTimeUnits: Units = Object.entries({
  "y yr yrs year years": 365 * day, "w week weeks": 7 * day, "d day days": day, "h hr hrs hour hours": hour, "m min mins minute minutes": minute, "s sec secs second seconds": second,
}).flatMap(([names, size]) => names.split(" ").map((name): Units[number] => [name, size]));

// parseAmount reads a text such as 7d, 1h30m or 1.5GiB. It returns undefined for any other.
export function parseAmount(text: string, units: Units): number | undefined {
  let sum = 0;
  const rest = text.replace(/\s*(\d+(?:\.\d+)?)\s*([a-z]+)\s*/gi, (part, n: string, unit: string) => {
    const size = units.find(([name]) => name === unit)?.[1];
    sum += Number(n) * (size ?? 0);
    return size ? "" : part;
  });
  return text !== "" && rest === "" ? Math.round(sum) : undefined;
}

// amountText writes an amount in the largest unit that divides it.
export function amountText(n: number, units: Units): string {
  const [name, size] = units.find(([, size]) => n % size === 0) ?? units.at(-1)!;
  return `${n / size}${name}`;
}

export const presets = [minute, 5 * minute, 15 * minute, hour, 6 * hour, day, 7 * day, 30 * day, 365 * day];

// covering returns the shortest preset that is at least so long, or else the longest.
export const covering = (span: number): number => presets.find((p) => p >= span) ?? presets.at(-1)!;

const maxSpan = 10 * 365 * day;
const maxEnd = Date.UTC(9000, 0);

// bounded returns a range that the API and the chart can take, whatever a link says.
function bounded({ span, end }: Range): Range {
  const step = end === undefined || span > 20 * second ? second : 1;
  const round = (n: number): number => Math.round(n / step) * step;
  span = Math.min(Math.max(round(span), second), maxSpan);
  return { span, end: end === undefined ? end : Math.min(Math.max(round(end), span), maxEnd) };
}

// rangeOf reads the range from a link: from and to, or range for the last so long.
export function rangeOf(params: RouteParams): Range | undefined {
  const [from, to] = [Date.parse(params.from ?? ""), Date.parse(params.to ?? "")];
  if (from < to) return bounded({ span: to - from, end: to });
  const span = parseAmount(params.range ?? "", typedTimeUnits);
  return span ? bounded({ span }) : undefined;
}

export const iso = (time: number): string => new Date(time).toISOString();

// paramsOf is the reverse of rangeOf.
export function paramsOf(range?: Range): RouteParams {
  const none = { range: "", from: "", to: "" };
  if (!range) return none;
  const { span, end } = bounded(range);
  return end === undefined ? { ...none, range: amountText(span, timeUnits) } : { ...none, from: iso(end - span), to: iso(end) };
}

// upTo returns a range that follows the present if it would reach into the future.
const upTo = (span: number, end: number, now: number): Range => (end < now ? { span, end } : { span });

// zoomed keeps the middle of a range, or its end if that is the present.
export const zoomed = ({ span, end }: Range, factor: number, now: number): Range =>
  upTo(span * factor, end === undefined ? now : end + (span * (factor - 1)) / 2, now);

// shifted moves a range by a share of its length.
export const shifted = ({ span, end }: Range, share: number, now: number): Range => upTo(span, (end ?? now) + span * share, now);

// maxIntervals is about one for every two pixels of a chart.
const maxIntervals = 400;
const intervals = [
  5, 10, 20, 50, 100, 200, 500, ...[second, minute].flatMap((unit) => [1, 2, 5, 10, 15, 30].map((n) => n * unit)), ...[1, 2, 3, 6, 12].map((n) => n * hour),
];

// intervalOf returns the time that one point of a chart sums up.
export const intervalOf = (span: number): number => intervals.find((i) => span / i <= maxIntervals) ?? Math.ceil(span / maxIntervals / day) * day;
