// The names of readings, as the node gives them: which to show first, and how to write them for people.
import { shown } from "./decode.ts";
import type { MessageReading, MessageReadings, ReadingRow } from "./model.ts";
import { readingText } from "./numbers.ts";

// Step is a member, a position, or with isKey the key of an item.
interface Step {
  text: string;
  isKey: boolean;
}

const unescaped = (text: string): string => text.replace(/\\(.)/gs, "$1");

const stepsOf = (field: string): Step[] =>
  Array.from(field.matchAll(/\[((?:[^\]\\]|\\.)*)\]|(?:[^.[\\]|\\.)+/gs), ([whole, key]) => ({ text: unescaped(key ?? whole), isKey: key !== undefined }));

// isAlias reports whether a metric of Sparkplug B lacks its name.
export const isAlias = (field: string): boolean => field.startsWith("[alias ");

const numbering = /(^|[._-])(id|seq|sequence|ts|time|timestamp|version)$/i;
const ofProtocols = /(^|\.)(bdSeq|fCnt|fPort|dataType|qualityCode|(source|server)(Timestamp|Picoseconds)|SequenceNumber|Message(Id|Type)|browseName|displayName|uplinkId|Value\.Type)$|(^|\.)(statusCode|deviceInfo|[rt]xInfo)($|[.[])|^(Node Control|Device Control|Properties)\//i;
// In an item, t is a time. Elsewhere it may be a temperature.
const ofItems = /(\]|\.\d+)\.(q|t|u|ut|unit|quality|status|type)$/i;
const itemValue = /^(v|vb|vs|val|value|body)$/i;

// isBookkeeping matches the fields that number, date or describe a value. Nobody opens a topic to see those.
const isBookkeeping = (field: string): boolean => numbering.test(field) || ofProtocols.test(field) || ofItems.test(field);

// partsOf splits a device of several members, such as deviceId+ch.
export const partsOf = (device: string[]): string[] => [...new Set(device.flatMap((path) => path.match(/(?:\\.|[^+\\])+/gs) ?? []))];

// pathOf leaves out the items of lists, as the device and the time of a history do.
const pathOf = (field: string): string => JSON.stringify(stepsOf(field).filter((s) => !s.isKey && !/^\d+$/.test(s.text)).map((s) => s.text));

// measured leaves out the bookkeeping and the members at the paths in keys, unless there is nothing else.
export function measured(fields: string[], keys: string[] = []): string[] {
  const rest = fields.filter((f) => !isBookkeeping(f) && !keys.some((key) => pathOf(key) === pathOf(f)));
  return rest.length ? rest : fields;
}

// rowName is that of the commands and of Prometheus. No topic has a #.
export const rowName = ({ topic, device }: { topic: string; device?: string }): string => (device ? `${topic}#${device}` : topic);

// nameInRow returns the name that a topic's field has if the first levels of topics make the rows. It follows joinField of the nodes.
export function nameInRow(topic: string, field: string, levels: number): string {
  const isGrouped = levels > 0 && !/(^|\/)spBv1\.0\//.test(topic);
  const prefix = isGrouped ? topic.split("/").slice(levels).join("/").replace(/[.[\]\\]/g, "\\$&") : "";
  return prefix && field && !field.startsWith("[") ? `${prefix}.${field}` : prefix + field;
}

// fieldsOf leaves out the positions in batches, such as 0.temp beside temp.
export const fieldsOf = (rows: ReadingRow[]): string[] => [...new Set(rows.flatMap((r) => r.values.filter((v) => !v.repeat).map((v) => v.field)))];

const maxUsualColumns = 8;

// usualFields are the columns until the viewer chooses: what is measured comes before texts. If topics differ, a few more
// columns keep their rows from being blank.
export function usualFields(rows: ReadingRow[]): string[] {
  // A sensor that reports a fault keeps its column.
  const numbers = new Set(rows.flatMap((r) => r.values.filter((v) => v.number !== undefined || v.text?.endsWith("(bad quality)")).map((v) => v.field)));
  const usual = measured(fieldsOf(rows)).sort((a, b) => Number(numbers.has(b)) - Number(numbers.has(a))).slice(0, maxUsualColumns);
  for (const r of rows) {
    if (r.values.length > 0 && usual.length < 1.5 * maxUsualColumns && !r.values.some((v) => usual.includes(v.field))) usual.unshift(...usualFields([r]).slice(0, 1));
  }
  return usual;
}

export const fullName = (field: string): string => (field === "" ? "value" : shown(unescaped(field), 300));

// shortName calls an item's value by its key: values[temp].v becomes temp.
function shortName(field: string): string {
  const steps = stepsOf(field);
  const first = steps.findIndex((s) => s.isKey);
  if (steps.length === 2 && steps[0]!.text === steps[1]!.text) return steps[0]!.text; // the topic state with {"state": …}
  if (first < 0) return field === "" ? "value" : unescaped(field);
  while (!steps.at(-1)!.isKey && itemValue.test(steps.at(-1)!.text)) steps.pop();
  const isNumber = /^\d+$/.test(steps[first]!.text); // which says little without its list
  return steps.slice(isNumber ? Math.max(first - 1, 0) : first).filter((s) => s.isKey || s.text !== "Payload").map((s) => s.text).join(" · ");
}

const maxName = 60;

// namesOf returns a name for each field that tells it from the others. A long one keeps its end, where names differ.
export function namesOf(fields: string[]): (field: string) => string {
  const fitted = (name: string): string => shown(name.length > maxName ? `${name.slice(0, maxName / 3)}…${name.slice(-2 * maxName / 3)}` : name);
  const names = new Map(fields.map((f) => [f, fitted(shortName(f))]));
  const uses = new Map<string, number>();
  for (const name of names.values()) uses.set(name, (uses.get(name) ?? 0) + 1);
  return (field) => {
    const name = names.get(field);
    return name !== undefined && uses.get(name) === 1 ? name : fullName(field);
  };
}

// latestOf returns the latest reading of each field in a message. If that is cut, the last sample of a batch may be missing,
// so the positions stay.
export const latestOf = ({ items = [], cut }: MessageReadings = {}): Map<string, MessageReading> =>
  new Map(items.filter((r) => !r.earlier && (cut === true || !r.repeat)).map((r) => [r.field, r]));

export const textOf = ({ number, text }: MessageReading): string => (number === undefined ? shown(text ?? "") : readingText(number, text && shown(text)));
