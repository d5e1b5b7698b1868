// Writes the check of a view as a command for a shell.
import { visible } from "./format.js";
import type { RouteParams } from "./hooks.js";
import { limitsOf } from "./links.ts";
import { amountText, parseAmount, timeUnits, typedTimeUnits } from "./range.ts";
import { selectionOf, usualStale } from "./reading_view.ts";

// quoted returns one word. Anybody can write a link, so nothing in it may run, or be invisible.
export function quoted(text: string): string {
  if (/^[\w./+,:@%-][\w./+,:@%=-]*$/.test(text)) return text;
  if (visible(text) === text) return `'${text.replaceAll("'", "'\\''")}'`;
  const escaped = (c: string): string => Array.from(new TextEncoder().encode(c), (b) => `\\x${b.toString(16).padStart(2, "0")}`).join("");
  return `$'${text.replace(/[^ -~]|['\\!]/gu, escaped)}'`;
}

// durationOf avoids days, which the flags do not take.
function durationOf(text: string): string {
  const time = parseAmount(text, typedTimeUnits);
  return time ? amountText(time, timeUnits.slice(1)) : text;
}

export function commandOf(view: RouteParams): string {
  const { filter, group_level: level, exclude } = selectionOf(view);
  const bounds = [...limitsOf(view.limits)].flatMap(([field, b]) => (["min", "max"] as const).flatMap((end) => (
    b[end] === undefined ? [] : [`--${end}`, `${field}${field && "="}${b[end]}`]
  )));
  const flags = [
    ...(level ? ["--group-level", level] : []), ...exclude.flatMap((f) => ["--exclude", f]), ...bounds,
    ...(view.window && view.window !== "auto" && bounds.length > 0 ? ["--window", durationOf(view.window)] : []),
    ...(view.max_age && bounds.length > 0 ? ["--max-age", durationOf(view.max_age)] : []), "--silent-for", durationOf(view.stale ?? usualStale),
  ];
  return ["shoal", "readings", ...(!filter ? flags : filter.startsWith("-") ? [...flags, "--", filter] : [filter, ...flags])].map(quoted).join(" ");
}
