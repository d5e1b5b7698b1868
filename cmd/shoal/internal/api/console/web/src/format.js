// Numbers as people read them.
import { figure } from "./numbers.ts";

const short = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });
const few = (n) => figure(Number(Number(n).toPrecision(3)));

export const count = (n) => figure(Math.round(n * 100) / 100);
export const brief = (n) => (n < 10_000 ? few(n) : short.format(n));

export const bytes = (n) => scaled(n, 1024, ["B", "KiB", "MiB", "GiB", "TiB"]);
export const bytesPerSecond = (n) => scaled(n, 1000, ["B/s", "kB/s", "MB/s", "GB/s"]);

function scaled(n, step, units) {
  let i = 0;
  for (; n >= step && i < units.length - 1; i++) n /= step;
  return `${few(n)} ${units[i]}`;
}

// seconds is a duration: its two largest units.
export function seconds(n) {
  const units = [["d", 86400], ["h", 3600], ["min", 60], ["s", 1]];
  const i = Math.max(0, units.findIndex(([, size]) => n >= size));
  if (n < 1) return "0 s";
  const [unit, size] = units[i];
  const rest = units[i + 1] && Math.floor((n % size) / units[i + 1][1]);
  return `${Math.floor(n / size)} ${unit}${rest ? ` ${rest} ${units[i + 1][0]}` : ""}`;
}

// delay is a short time, given in seconds.
export const delay = (s) => (s < 1 ? `${few(s * 1000)} ms` : `${few(s)} s`);

export const plural = (n, one, many = `${one}s`) => `${count(n)} ${n === 1 ? one : many}`;

// list joins names: "a, b and c".
export const list = (names) => new Intl.ListFormat("en").format(names);

// leaderless says that shards have no leader.
export const leaderless = (shards) => `${list(shards)} ${shards.length === 1 ? "has" : "have"} no leader`;

export const clock = (ms) => new Date(ms).toLocaleTimeString("en-GB");

const escapes = { "\n": "\\n", "\r": "\\r", "\t": "\\t" };

// visible replaces characters that cannot be seen, or that change the order of others, by their
// escapes, as the commands do: clients choose their identifiers and topics.
export const visible = (text) => text.replace(/(?! )[\p{C}\p{Z}]/gu, (c) => escapes[c] ?? `\\u${c.codePointAt(0).toString(16).padStart(4, "0")}`);
