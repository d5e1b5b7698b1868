// Turns payloads into text, but not into readings. Clients choose them, so the work and the result are bounded.
import { visible } from "./format.js";

export const maxDepth = 32;
export const maxLines = 2000;
const maxKeyLength = 100;

// Line is a line of indented JSON. Its texts are those of the payload, so large numbers keep their digits.
export interface Line {
  depth: number;
  key?: string;
  token: string;
  comma?: boolean;
  // path is set if the line has a value, such as sensors[0].unit. It is "" if the payload is one value.
  path?: string;
}

export interface Decoded {
  bytes: Uint8Array;
  // text is missing if the payload is not UTF-8.
  text?: string;
  // lines is missing if the payload is not JSON, or if it is tooDeep.
  lines?: Line[];
  tooDeep?: boolean;
  tooLong?: boolean;
  // sparkplug is the JSON that the node has made of a Sparkplug B payload. hasAliases means that names are missing.
  sparkplug?: string;
  hasAliases?: boolean;
  // fields has the tokens by path, to mark the lines that have changed. Readings come from the node.
  fields: Map<string, string>;
}

export function fromBase64(text = ""): Uint8Array {
  const chars = atob(text);
  const bytes = new Uint8Array(chars.length);
  for (let i = 0; i < chars.length; i++) bytes[i] = chars.charCodeAt(i);
  return bytes;
}

export const bytesOf = (m: { payload?: string; payload_base64?: string }): Uint8Array => (m.payload === undefined ? fromBase64(m.payload_base64) : new TextEncoder().encode(m.payload));

// decode reads a payload. If it is cut, it may end within a character.
export function decode(bytes: Uint8Array, cut = false, sparkplug?: string): Decoded {
  if (sparkplug) return decodeSparkplug(bytes, sparkplug);
  let text;
  try {
    text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes, { stream: cut });
  } catch {
    return { bytes, fields: new Map() };
  }
  const json = text.replace(/^\ufeff/, "");
  const decoded: Decoded = { bytes, text, fields: new Map(), ...(!cut && isJSON(json) && indent(json)) };
  for (const { path, token } of decoded.lines ?? []) if (path !== undefined) decoded.fields.set(path, token);
  return decoded;
}

// decodeSparkplug makes each metric a field with its name, because its place differs from message to message.
function decodeSparkplug(bytes: Uint8Array, sparkplug: string): Decoded {
  const decoded: Decoded = { bytes, sparkplug, fields: new Map(), ...indent(sparkplug) };
  const names = new Map<string, string>();
  for (const line of decoded.lines ?? []) {
    const [, index = "", member, rest = ""] = /^metrics\[(\d+)\]\.(name|alias|value)(.*)$/s.exec(line.path ?? "") ?? [];
    if (member === "name") {
      names.set(index, shorten(line.token.slice(1, -1), 10 * maxKeyLength));
    } else if (member === "alias" && !names.has(index)) {
      names.set(index, `alias ${line.token}`);
      decoded.hasAliases = true;
    } else if (member === "value") {
      line.path = (names.get(index) ?? `metric ${index}`) + rest;
      decoded.fields.set(line.path, line.token);
    }
  }
  return decoded;
}

function isJSON(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

// tokens splits valid JSON. An empty object or array is one token.
function* tokens(json: string): Generator<string> {
  const start = /\{\s*\}|\[\s*\]|[{}[\],"]|[^\s{}[\],:]+/g;
  for (let found; (found = start.exec(json)); ) {
    if (found[0] !== '"') {
      yield found[0].replace(/\s+/, "");
      continue;
    }
    let end = start.lastIndex;
    while (json[end] !== '"') end += json[end] === "\\" ? 2 : 1;
    start.lastIndex = end + 1;
    yield json.slice(found.index, end + 1);
  }
}

function indent(json: string): Pick<Decoded, "lines" | "tooDeep" | "tooLong"> {
  const lines: Line[] = [];
  const open: { path: string; index?: number }[] = []; // an array has an index
  let key: string | undefined;
  for (const token of tokens(json)) {
    const parent = open.at(-1);
    if (token === ",") {
      lines.at(-1)!.comma = true;
    } else if (lines.length === maxLines) {
      return { lines, tooLong: true };
    } else if (token === "}" || token === "]") {
      open.pop();
      lines.push({ depth: open.length, token });
    } else if (parent && parent.index === undefined && key === undefined) {
      key = token;
    } else {
      const path = !parent ? "" : parent.index === undefined ? pathOf(parent.path, key!) : `${parent.path}[${parent.index++}]`;
      const opens = token === "{" || token === "[";
      lines.push({ depth: open.length, key, token, path: opens ? undefined : path });
      key = undefined;
      if (opens && open.push({ path, index: token === "[" ? 0 : undefined }) > maxDepth) return { tooDeep: true };
    }
  }
  return { lines };
}

function pathOf(parent: string, quoted: string): string {
  const key = shorten(quoted.slice(1, -1), maxKeyLength);
  if (!/^[\p{L}\p{N}_$@-]+$/u.test(key)) return `${parent}["${key}"]`;
  return parent ? `${parent}.${key}` : key;
}

export const shorten = (text: string, length: number): string => (text.length > length ? `${text.slice(0, length)}…` : text);

// shown is a client's text on one line.
export const shown = (text: string, length = 200): string => visible(shorten(text, length));

// visibleLines is like visible, but keeps line breaks and tabs.
export const visibleLines = (text: string): string => text.replace(/[^\n\t]+/g, visible);

export const hex = (bytes: Uint8Array): string => Array.from(bytes, (b) => b.toString(16).padStart(2, "0")).join(" ");

// hexDump has the offset, the bytes and their ASCII characters on each line.
export function hexDump(bytes: Uint8Array, width: number): string {
  const lines = [];
  for (let at = 0; at < bytes.length; at += width) {
    const part = bytes.subarray(at, at + width);
    const ascii = Array.from(part, (b) => (b >= 0x20 && b < 0x7f ? String.fromCharCode(b) : ".")).join("");
    lines.push(`${at.toString(16).padStart(4, "0")}  ${hex(part).padEnd(3 * width)} ${ascii}`);
  }
  return lines.join("\n");
}

// commonEnds returns how many elements two sequences share at their start, and then at their end.
export function commonEnds<T>(a: ArrayLike<T>, b: ArrayLike<T>): [number, number] {
  const most = Math.min(a.length, b.length);
  let [start, end] = [0, 0];
  while (start < most && a[start] === b[start]) start++;
  while (start + end < most && a[a.length - 1 - end] === b[b.length - 1 - end]) end++;
  return [start, end];
}
