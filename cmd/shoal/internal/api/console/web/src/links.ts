// Reads the choices that a link holds. Anybody can write one, so nothing in it is trusted to have its type.
import type { RouteParams } from "./hooks.js";
import type { Bounds } from "./numbers.ts";

function parsed(text = ""): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

const entriesOf = (value: unknown): [string, unknown][] => (typeof value === "object" && value !== null ? Object.entries(value) : []);

export function listOf(text?: string): string[] | undefined {
  const items = parsed(text);
  return Array.isArray(items) ? [...new Set(items.filter((f) => typeof f === "string"))] : undefined;
}

// limitsOf drops what is no number. The node says what is wrong with it.
export function limitsOf(text?: string): Map<string, Bounds> {
  return new Map(entriesOf(parsed(text)).map(([field, bounds]) => [field, Object.fromEntries(entriesOf(bounds).filter(([, n]) => typeof n === "number"))]));
}

export const unitsOf = (text?: string): Map<string, string> => new Map(entriesOf(parsed(text)).filter((e): e is [string, string] => typeof e[1] === "string"));

// mapText is the reverse of limitsOf and unitsOf.
export const mapText = (entries: [string, unknown][]): string => (entries.length ? JSON.stringify(Object.fromEntries(entries)) : "");

// chartsOf returns the fields that a topic's link charts. Links up to release 0.5.0 have paths in the parameter fields.
export const chartsOf = (params: RouteParams, isSparkplug: boolean): string[] | undefined =>
  listOf(params.charts) ?? listOf(params.fields)?.map(isSparkplug ? fromMetric : fromPath);

const escaped = (key: string): string => key.replace(/[.[\]\\]/g, "\\$&");

// fromPath turns a["x.y"][0] into a.x\.y.0.
function fromPath(path: string): string {
  return Array.from(path.matchAll(/([^.[]+)|\[(\d+)\]|\[("(?:[^"\\]|\\.)*")\]/g), ([, name, index, quoted]) => {
    const key = name ?? index ?? parsed(quoted);
    return typeof key === "string" ? escaped(key) : "";
  }).join(".");
}

// fromMetric converts the name of a metric, which an array's index may follow.
function fromMetric(path: string): string {
  const [, name = "", index] = /^(.*?)(?:\[(\d+)\])?$/s.exec(path) ?? [];
  return (/^alias \d+$/.test(name) ? `[${name}]` : escaped(name)) + (index === undefined ? "" : `.${index}`);
}
