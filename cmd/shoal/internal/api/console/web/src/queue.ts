import { brief, seconds } from "./format.js";

// ofLimit begins a note with the limit of a queue. The API gives the highest safe integer for a queue without one.
export const ofLimit = (limit: number | undefined, format = brief, end = ", "): string =>
  (limit && limit < Number.MAX_SAFE_INTEGER ? `of ${format(limit)}${end}` : "");

// timeLeft ends a note with the time until a queue is full.
export function timeLeft(left: number | undefined): string {
  if (left === undefined) return "";
  return left > 0 ? `, full in ${seconds(left)}` : ", full";
}
