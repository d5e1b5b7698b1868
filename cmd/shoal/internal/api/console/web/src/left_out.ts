// What the answers of a history have left out, in words.
import { plural } from "./format.js";
import type { HistorySamples } from "./model.ts";

const reasons = [
  ["without_field", "message", "without any of the fields"],
  ["in_list", "message", "with the field only in an array that is no batch"],
  ["broken", "message", "with a broken or too long payload, from that place on"],
  ["without_birth", "message", "of Sparkplug B without a birth in the history"],
  ["historical", "sample", "that Sparkplug B marks as historical"],
  ["too_late", "sample", "that came too late to be placed by time"],
] as const;

export type LeftOut = Pick<HistorySamples, (typeof reasons)[number][0]>;

// sumLeftOut adds up the counts of pages. It omits those that are 0.
export const sumLeftOut = (pages: LeftOut[]): LeftOut =>
  Object.fromEntries(reasons.map(([key]) => [key, pages.reduce((n, page) => n + (page[key] ?? 0), 0)] as const).filter(([, n]) => n > 0));

// leftOutText is empty if nothing is left out.
export const leftOutText = (counts: LeftOut): string => reasons.flatMap(([key, noun, why]) => (counts[key] ? `${plural(counts[key], noun)} ${why}` : [])).join("; ");
