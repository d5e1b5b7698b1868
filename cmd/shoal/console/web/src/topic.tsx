import type { VNode } from "preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { Chart } from "./chart.jsx";
import { numberOf, shown } from "./decode.ts";
import { bytes, count, plural } from "./format.js";
import { href } from "./hooks.js";
import { type Message, useMessages } from "./messages.ts";
import type { SilentNode } from "./model.ts";
import { Badge, Notice, Stale } from "./parts.jsx";
import { Changes, fieldName, Payload, PropertyFacts } from "./payload.tsx";

export const Silent = ({ nodes = [] }: { nodes?: SilentNode[] }): VNode => (
  <>{nodes.map((n) => <Notice key={n.node}>Messages that are published at node {n.node} are missing: {n.reason}.</Notice>)}</>
);

interface Props {
  topic: string;
  // fields are the paths of the fields to chart.
  fields: string[];
  setFields: (fields: string[]) => void;
  publish: () => void;
}

// Topic shows the messages of one topic: the latest, or an earlier one that the user has chosen.
export function Topic({ topic, fields, setFields, publish }: Props): VNode {
  const { data, error, at } = useMessages(topic);
  const [paused, setPaused] = useState<{ messages: Message[]; index: number }>();
  const heading = useRef<HTMLHeadingElement>(null);
  useLayoutEffect(() => heading.current?.scrollIntoView({ block: "nearest" }), []);
  const messages = paused?.messages ?? data?.messages ?? [];
  const index = paused?.index ?? messages.length - 1;
  const [message, before] = [messages[index], messages[index - 1]];
  return (
    <section class="topic" aria-labelledby="topic-name">
      <header>
        <h2 id="topic-name" ref={heading}><bdi>{shown(topic, 1000)}</bdi></h2>
        <div class="actions">
          <button onClick={publish}>Publish here…</button>
          <a class="button" href={href("trace", undefined, { topic })}>Trace this topic</a>
          <a class="button" href={href("explain", undefined, { topic })}>Explain…</a>
        </div>
      </header>
      {error?.status === 403 ? <Notice>Your token may not read payloads: {error.message}.</Notice> : <Stale error={error} at={at} />}
      {data?.skipped && <Notice>Messages came faster than the console fetches them, so it shows a sample. Subscribers are not affected.</Notice>}
      {data?.interrupted && <p class="hint">Messages from while this page was hidden or had no answer may be missing.</p>}
      <Silent nodes={data?.silent} />
      {data && !message && <p class="muted" role="status">Waiting for the first message.</p>}
      {message && <>
        <div class="toolbar">
          <div class="segments" role="group" aria-label="Messages">
            <button disabled={index === 0} onClick={() => setPaused({ messages, index: index - 1 })}>Older</button>
            <button disabled={index === messages.length - 1} onClick={() => setPaused({ messages, index: index + 1 })}>Newer</button>
            <button onClick={() => setPaused(paused ? undefined : { messages, index })}>{paused ? "Follow" : "Pause"}</button>
          </div>
          <span class="hint">Message {count(index + 1)} of {count(messages.length)}</span>
        </div>
        {message.truncated && <Notice>{message.payload.bytes.length < message.size
          ? `Only the first ${bytes(message.payload.bytes.length)} of this payload were kept.` : "The publisher or the properties of this message were not kept."} While a topic is open, up to 256 KiB of each message are kept.</Notice>}
        <Payload payload={message.payload} before={before?.payload} />
        <Facts message={message} />
        <h3>Chart</h3>
        <Charts messages={messages} current={message} fields={fields} setFields={setFields} />
        <h3>Changes since the message before</h3>
        {before ? <Changes before={before.payload} now={message.payload} /> : <p class="muted">This is the first message that the console has seen.</p>}
      </>}
    </section>
  );
}

const Facts = ({ message: m }: { message: Message }): VNode => (
  <dl class="facts">
    <dt>Published</dt><dd>{new Date(m.time).toLocaleString("en-GB")}{m.node && ` at node ${m.node}`}</dd>
    <dt>Publisher</dt><dd>{m.publisher ? <a class="id" href={href("clients", m.publisher)}>{shown(m.publisher)}</a> : m.truncated ? "unknown" : "the HTTP API"}</dd>
    <dt>QoS</dt><dd>{m.qos} {m.retain && <Badge>retained</Badge>}</dd>
    <dt>Size</dt><dd>{bytes(m.size)}</dd>
    <PropertyFacts properties={m.properties} />
  </dl>
);

const maxChoices = 200;
const maxCharts = 8;

// Charts has a chart for each chosen field, because fields differ in their units.
function Charts({ messages, current, fields, setFields }: { messages: Message[]; current: Message } & Pick<Props, "fields" | "setFields">): VNode {
  const figures = [...current.payload.fields].filter(([, token]) => numberOf(token) !== undefined).map(([path]) => path);
  const choices = [...new Set([...figures.slice(0, maxChoices), ...fields])];
  if (choices.length === 0) return <p class="muted">This payload has no numbers.</p>;
  return (
    <>
      <fieldset class="choices">
        <legend>Choose the fields to chart{figures.length > maxChoices && ` (the first ${maxChoices} of ${plural(figures.length, "number")})`}</legend>
        {choices.map((path) => {
          const chosen = fields.includes(path);
          return (
            <label key={path} class="id">
              <input type="checkbox" checked={chosen} disabled={!chosen && fields.length >= maxCharts}
                onChange={() => setFields(chosen ? fields.filter((f) => f !== path) : [...fields, path])} />
              {fieldName(path)}
            </label>
          );
        })}
      </fieldset>
      <div class="charts">{fields.slice(0, maxCharts).map((path) => <FieldChart key={path} messages={messages} path={path} />)}</div>
    </>
  );
}

const plain = new Intl.NumberFormat("en", { maximumSignificantDigits: 15 });

const figure = (n: number): string => (n !== 0 && (Math.abs(n) >= 1e15 || Math.abs(n) < 1e-6) ? Number(n.toPrecision(10)).toExponential() : plain.format(n));

function FieldChart({ messages, path }: { messages: Message[]; path: string }): VNode {
  const data = useMemo((): [number[], number[]] => {
    const points = messages.flatMap((m) => {
      const value = numberOf(m.payload.fields.get(path));
      return value === undefined ? [] : [{ time: m.time / 1000, value, stored: !m.node }];
    }).sort((a, b) => a.time - b.time); // the clocks of nodes differ
    const live = points.filter((p) => !p.stored); // an old retained message would squeeze them into a corner
    const drawn = live.length > 1 ? live : points;
    return [drawn.map((p) => p.time), drawn.map((p) => p.value)];
  }, [messages, path]);
  return <Chart fit title={fieldName(path)} series={[{ label: "Value", colour: "--series-1" }]} data={data} format={figure} />;
}
