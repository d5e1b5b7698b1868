import { brief, bytes, seconds } from "./format.js";

// isLimit reports whether a queue has a limit. The API gives the highest safe integer for a queue without one.
export const isLimit = (limit = 0): boolean => limit > 0 && limit < Number.MAX_SAFE_INTEGER;

// ofLimit begins a note with the limit of a queue.
export const ofLimit = (limit = 0, format = brief, end = ", "): string => (isLimit(limit) ? `of ${format(limit)}${end}` : "");

export const bytesOfLimit = (size: number, limit = 0): string => `${bytes(size)} ${ofLimit(limit, bytes, "")}`.trim();

// timeLeft ends a note with the time until a queue is full.
export function timeLeft(left: number | undefined): string {
  if (left === undefined) return "";
  return left > 0 ? `, full in ${seconds(left)}` : ", full";
}
