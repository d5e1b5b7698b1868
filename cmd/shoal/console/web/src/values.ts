// Picks out of a payload what people want to see.
import { decode } from "./decode.ts";

// isBookkeeping matches the fields that number or date a message. Nobody opens a topic to see those.
export const isBookkeeping = (path: string): boolean => /(^|[._-])(id|seq|sequence|ts|time|timestamp|version)$/i.test(path);

// completed ends JSON that was cut behind its last whole value.
function completed(json: string): string {
  let [closers, whole] = ["", json];
  for (const { 0: token, index } of json.matchAll(/"(?:[^"\\]|\\.)*"?|[{}[\],]/g)) {
    if (token === ",") whole = json.slice(0, index) + closers;
    else if (token === "{" || token === "[") closers = (token === "{" ? "}" : "]") + closers;
    else if (token === "}" || token === "]") closers = closers.slice(1);
  }
  return closers ? whole : json;
}

const maxValues = 8;

// valuesOf returns the names and values in the beginning of a JSON object or list, and nothing for other payloads.
export function valuesOf(preview: string): [string, string][] {
  const all = [...decode(new TextEncoder().encode(completed(preview))).fields].filter(([path]) => path !== "");
  const measured = all.filter(([path]) => !isBookkeeping(path));
  return (measured.length ? measured : all).slice(0, maxValues).map(([path, token]) => [path, token.replace(/^"(.*)"$/, "$1")]);
}
