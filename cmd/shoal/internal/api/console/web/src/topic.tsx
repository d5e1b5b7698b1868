import type { VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { Charts } from "./charts.tsx";
import { shown } from "./decode.ts";
import { bytes, count } from "./format.js";
import { href, type RouteParams } from "./hooks.js";
import { type Message, useMessages } from "./messages.ts";
import type { SilentNode } from "./model.ts";
import { Badge, Notice, Stale } from "./parts.jsx";
import { keeping, useHistories, useLastMessage } from "./past.ts";
import { Changes, Payload, PropertyFacts } from "./payload.tsx";
import { moment } from "./plot.tsx";
import { may, unnamedPublisher } from "./role.ts";

export const Silent = ({ nodes = [] }: { nodes?: SilentNode[] }): VNode => (
  <>{nodes.map((n) => <Notice key={n.node}>Messages that are published at node {n.node} are missing: {n.reason}.</Notice>)}</>
);

interface Props {
  topic: string;
  // now is the cluster's time.
  now: number;
  params: RouteParams;
  set: (change: RouteParams) => void;
  publish: () => void;
}

// Topic shows the charts of one topic, and its messages: the latest, or an earlier one that the user has chosen.
export function Topic({ topic, now, params, set, publish }: Props): VNode {
  const { data, error, at } = useMessages(topic);
  const histories = useHistories();
  const isQuiet = data?.messages.length === 0;
  const history = isQuiet ? keeping(histories.data?.items ?? [], topic, params.history)[0] : undefined;
  const last = useLastMessage(history, topic);
  const [paused, setPaused] = useState<{ messages: Message[]; index: number }>();
  const heading = useRef<HTMLHeadingElement>(null);
  useLayoutEffect(() => heading.current?.scrollIntoView({ block: "nearest" }), []);
  const messages = paused?.messages ?? (isQuiet && last.data ? [last.data] : data?.messages ?? []);
  const index = paused?.index ?? messages.length - 1;
  const [message, before] = [messages[index], messages[index - 1]];
  return (
    <section class="topic" aria-labelledby="topic-name">
      <header>
        <h2 id="topic-name" ref={heading}><bdi>{shown(topic, 1000)}</bdi></h2>
        <div class="actions">
          {may("operate") && <button onClick={publish}>Publish here…</button>}
          {data?.messages.some((m) => m.retain) && <a class="button" href={href("retained", topic)}>Retained message</a>}
          {may("operate") && <a class="button" href={href("trace", undefined, { topic })}>Trace this topic</a>}
          <a class="button" href={href("explain", undefined, { topic })}>Explain…</a>
        </div>
      </header>
      {error?.status === 403 ? <Notice>You may not read payloads: {error.message}.</Notice> : <Stale error={error} at={at} />}
      {data?.skipped && <Notice>Messages came faster than the console fetches them, so it shows a sample. Subscribers are not affected.</Notice>}
      {data?.messages.some((m) => m.afterGap) && <p class="hint">Messages from while this page was hidden or had no answer may be missing.</p>}
      <Silent nodes={data?.silent} />
      {data && <Charts topic={topic} messages={messages} current={message} histories={histories} now={now} params={params} set={set} />}
      {last.error && <Notice tone="bad">The last message of the history is unknown: {shown(last.error.message, 500)}.</Notice>}
      {data && !message && <p class="muted" role="status">{history && last.data === undefined && !last.error ? `Searching history ${history.name}…` : "Waiting for the first message."}</p>}
      {message && <>
        <div class="toolbar">
          <div class="segments" role="group" aria-label="Messages">
            <button disabled={index === 0} onClick={() => setPaused({ messages, index: index - 1 })}>Older</button>
            <button disabled={index === messages.length - 1} onClick={() => setPaused({ messages, index: index + 1 })}>Newer</button>
            <button onClick={() => setPaused(paused ? undefined : { messages, index })}>{paused ? "Follow" : "Pause"}</button>
          </div>
          <span class="hint">{message.history ? `The last message in history ${message.history}` : `Message ${count(index + 1)} of ${count(messages.length)}`}</span>
        </div>
        {message.truncated && <Notice>{message.payload.bytes.length < message.size
          ? `Only the first ${bytes(message.payload.bytes.length)} of this payload were kept.` : "The publisher or the properties of this message were not kept."} While a topic is open, up to 256 KiB of each message are kept.</Notice>}
        <Payload payload={message.payload} before={before?.payload} />
        <Facts message={message} />
        <h3>Changes since the message before</h3>
        {before ? <Changes before={before} now={message} /> : <p class="muted">This is the first message that the console has seen.</p>}
      </>}
    </section>
  );
}

const Facts = ({ message: m }: { message: Message }): VNode => (
  <dl class="facts">
    <dt>Published</dt><dd>{moment(m.time)}{m.node && ` at node ${m.node}`}</dd>
    <dt>Publisher</dt><dd>{m.publisher ? <a class="id" href={href("clients", m.publisher)}>{shown(m.publisher)}</a> : m.truncated ? "unknown" : unnamedPublisher()}</dd>
    <dt>QoS</dt><dd>{m.qos} {m.retain && <Badge>retained</Badge>}</dd>
    <dt>Size</dt><dd>{bytes(m.size)}</dd>
    <PropertyFacts properties={m.properties} />
  </dl>
);
