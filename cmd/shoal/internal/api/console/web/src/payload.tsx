import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { bytesOf, commonEnds, decode, type Decoded, fromBase64, hex, hexDump, type Line, maxDepth, maxLines, shown, visibleLines } from "./decode.ts";
import { fullName, latestOf, textOf } from "./fields.ts";
import { bytes, count, plural, seconds } from "./format.js";
import type { Message } from "./messages.ts";
import type { MessageProperties, MessageReading, RetainedMessage } from "./model.ts";
import { figure, readingText } from "./numbers.ts";
import { Scroll } from "./parts.jsx";

const forms = ["JSON", "Text", "Hex"] as const;
type Form = (typeof forms)[number];

// A page shows at most so much of a payload. The file has all of it.
const maxTextBytes = 64 * 1024;
const maxHexBytes = 16 * 1024;

function bestForm(d: Decoded): Form {
  if (d.lines) return "JSON";
  const start = d.bytes.subarray(0, 256);
  const controls = start.filter((b) => b < 9 || (b > 13 && b < 32)).length;
  return d.text === undefined || controls > start.length / 4 ? "Hex" : "Text";
}

// Payload shows a payload in the form that fits it, or that the user chooses. It marks the fields that differ from before.
export function Payload({ payload, before }: { payload: Decoded; before?: Decoded }): VNode {
  const [chosen, setChosen] = useState<Form>();
  const form = chosen && (chosen !== "JSON" || payload.lines) ? chosen : bestForm(payload);
  const limit = { JSON: Infinity, Text: maxTextBytes, Hex: maxHexBytes }[form];
  const body = useMemo(() => {
    const part = payload.bytes.subarray(0, limit);
    if (form === "Hex") return hexDump(part, innerWidth < 1500 ? 8 : 16);
    if (form === "Text") return visibleLines(new TextDecoder("utf-8", { ignoreBOM: true }).decode(part));
    const isChanged = (l: Line): boolean => l.path !== undefined && before?.lines !== undefined && before.fields.get(l.path) !== payload.fields.get(l.path);
    return payload.lines?.map((l, i) => <JSONLine key={i} line={l} changed={isChanged(l)} />);
  }, [payload, before, form]);
  return (
    <>
      <div class="toolbar">
        <div class="segments" role="group" aria-label="Show the payload as">
          {forms.map((f) => <button key={f} aria-pressed={f === form} disabled={f === "JSON" && !payload.lines} onClick={() => setChosen(f)}>{f === "JSON" && payload.sparkplug ? "Sparkplug B" : f}</button>)}
        </div>
        <button class="quiet" onClick={() => save("payload.bin", new Blob([payload.bytes.slice()], { type: "application/octet-stream" }))}>Save as a file</button>
      </div>
      {payload.bytes.length === 0 ? <p class="card payload muted">The payload is empty.</p>
        : <pre class={`card payload ${form.toLowerCase()}`} tabIndex={0} role="region" aria-label="Payload">{body}</pre>}
      {form === "JSON" && payload.hasAliases && <p class="hint">Some metrics have only an alias. Their names come with the next birth, or from a connector that reads Sparkplug B.</p>}
      {payload.tooDeep && <p class="hint">This JSON has more than {maxDepth} levels, so it is not indented.</p>}
      {form === "JSON" && payload.tooLong && <p class="hint">These are the first {count(maxLines)} lines.</p>}
      {payload.bytes.length > limit && <p class="hint">These are the first {bytes(limit)} of {bytes(payload.bytes.length)}.</p>}
    </>
  );
}

function JSONLine({ line: l, changed }: { line: Line; changed: boolean }): VNode {
  const kind = l.path === undefined ? "" : l.token.startsWith('"') ? "string" : "literal";
  const value = <bdi class={kind}>{shown(l.token, 2000)}</bdi>;
  return <>{"  ".repeat(l.depth)}{l.key && <><bdi>{shown(l.key)}</bdi>: </>}{changed ? <mark>{value}</mark> : value}{l.comma && ","}{"\n"}</>;
}

export function save(name: string, data: Blob): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(data);
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 10_000);
}

export function RetainedPayload({ message }: { message: RetainedMessage }): VNode {
  return <Payload payload={useMemo(() => decode(bytesOf(message), false, message.sparkplug), [message.payload, message.payload_base64])} />;
}

const maxChanges = 50;

// Change is a field that differs between two messages.
interface Change {
  field: string;
  before?: MessageReading;
  now?: MessageReading;
}

function changes(before: Message, now: Message): Change[] {
  const [a, b] = [latestOf(before.readings), latestOf(now.readings)];
  const isNamed = (all: Map<string, MessageReading>): boolean => all.size > 0 && (!all.has("") || all.get("")?.number !== undefined); // and no plain text
  return (isNamed(a) && isNamed(b) ? [...new Set([...b.keys(), ...a.keys()])] : [])
    .map((field) => ({ field, before: a.get(field), now: b.get(field) }))
    .filter((c) => !c.before || !c.now || c.before.number !== c.now.number || c.before.text !== c.now.text);
}

// Changes says how a message differs from the one before.
export function Changes({ before, now }: { before: Message; now: Message }): VNode {
  const [a, b] = [before.payload, now.payload];
  const [start] = commonEnds(a.bytes, b.bytes);
  if (start === a.bytes.length && start === b.bytes.length) return <p class="muted">The payload is the same.</p>;
  const list = changes(before, now);
  const isCut = before.readings.cut ?? now.readings.cut;
  if (list.length === 0 && a.sparkplug && b.sparkplug && !isCut) return <p class="muted">The metrics have the same values.</p>;
  if (list.length === 0) return <Difference before={a} now={b} />;
  const value = (r?: MessageReading): VNode => (!r ? <td class="muted">missing</td> : <td class="id">{r.number !== undefined && r.text === undefined ? figure(r.number) : textOf(r)}</td>);
  return (
    <>
      <Scroll label="Changed fields">
        <table>
          <thead><tr><th scope="col">Field</th><th scope="col">Before</th><th scope="col">Now</th><th scope="col" class="number optional">Change</th></tr></thead>
          <tbody>{list.slice(0, maxChanges).map((c) => (
            <tr key={c.field}><th scope="row" class="id">{fullName(c.field)}</th>{value(c.before)}{value(c.now)}<td class="number optional">{delta(c.before, c.now)}</td></tr>
          ))}</tbody>
        </table>
      </Scroll>
      {list.length > maxChanges && <p class="hint">And {plural(list.length - maxChanges, "more field")}.</p>}
      {isCut && <p class="hint">Not all fields of these messages are compared.</p>}
    </>
  );
}

function delta(before?: MessageReading, now?: MessageReading): string {
  const [a, b] = [before?.number, now?.number];
  return a === undefined || b === undefined || !Number.isSafeInteger(Math.round(Math.abs(a) + Math.abs(b))) ? "" : `${b > a ? "+" : ""}${readingText(b - a)}`;
}

// Difference marks the part of two payloads between their common start and their common end.
function Difference({ before, now }: { before: Decoded; now: Decoded }): VNode {
  const isText = [before, now].every((d) => !d.sparkplug && bestForm(d) !== "Hex");
  const pieces = (d: Decoded): string[] => (isText ? Array.from(d.text ?? "") : Array.from(d.bytes, (b) => `${hex(Uint8Array.of(b))} `));
  const [a, b] = [pieces(before), pieces(now)];
  const [start, end] = commonEnds(a, b);
  const context = 24;
  const side = (all: string[]): VNode => (
    <dd class="id">
      {start > context && "…"}{shown(all.slice(Math.max(0, start - context), start).join(""))}
      <mark>{shown(all.slice(start, all.length - end).join(""), 300)}</mark>
      {shown(all.slice(all.length - end).join(""), context)}
    </dd>
  );
  return <dl class="facts card"><dt>Before</dt>{side(a)}<dt>Now</dt>{side(b)}</dl>;
}

const maxUserProperties = 50;

// PropertyFacts are the entries of a list of facts for the MQTT 5 properties.
export function PropertyFacts({ properties: p = {} }: { properties?: MessageProperties }): VNode {
  const user = p.user ?? [];
  return (
    <>
      {p.content_type && <><dt>Content Type</dt><dd class="id">{shown(p.content_type)}</dd></>}
      {p.payload_format !== undefined && <><dt>Payload Format</dt><dd>{p.payload_format ? "UTF-8" : "bytes"}</dd></>}
      {p.expiry_seconds !== undefined && <><dt>Message Expiry</dt><dd>{seconds(p.expiry_seconds)}</dd></>}
      {p.response_topic && <><dt>Response Topic</dt><dd class="id">{shown(p.response_topic)}</dd></>}
      {p.correlation_data_base64 && <><dt>Correlation Data</dt><dd class="id">{shown(hex(fromBase64(p.correlation_data_base64)))}</dd></>}
      {user.length > 0 && <>
        <dt>User Properties</dt>
        <dd>
          {user.slice(0, maxUserProperties).map((u, i) => <div key={i} class="id"><bdi>{shown(u.name)}</bdi>: <bdi>{shown(u.value, 1000)}</bdi></div>)}
          {user.length > maxUserProperties && `and ${count(user.length - maxUserProperties)} more`}
        </dd>
      </>}
    </>
  );
}
