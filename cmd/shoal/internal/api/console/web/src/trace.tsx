import type { VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { authorization, detail } from "./api.js";
import { shown } from "./decode.ts";
import { Choice, Input, messageOf, Values } from "./form.tsx";
import { clock, count, plural } from "./format.js";
import { href, type Route } from "./hooks.js";
import type { Event as TraceEvent } from "./model.ts";
import { Badge, Notice, Page, Scroll, type Tone } from "./parts.jsx";

const maxEvents = 500;
const drawEvery = 300; // milliseconds

// Log is what a trace has brought so far.
interface Log {
  running: boolean;
  events: (TraceEvent & { id: number })[]; // the latest
  total: number;
  missed: number;
  watching: Set<string>;
  silent: Map<string, string>; // reasons by node
  error?: string;
}

function add(log: Log, e: TraceEvent): void {
  if (e.kind === "watching") {
    log.watching.add(e.node);
    log.silent.delete(e.node);
  } else if (e.kind === "silent") {
    log.watching.delete(e.node);
    log.silent.set(e.node, e.reason ?? "it does not answer");
  } else if (e.kind === "missed") {
    log.missed += e.count ?? 1;
  } else if (log.events.push({ ...e, id: log.total++ }) > maxEvents) {
    log.events.shift();
  }
}

const secondsOf: Record<string, number> = { "30s": 30, "5m": 300, "1h": 3600 };

// minTrace is the shortest request that is worth making or repeating, in milliseconds.
const minTrace = 1000;

// follow reads a trace until it ends. The answer has an event on each line.
async function follow(query: URLSearchParams, signal: AbortSignal, log: Log): Promise<void> {
  const answer = await fetch(`../api/v1/trace?${query}`, { headers: authorization(), signal, credentials: "same-origin", cache: "no-store" });
  if (!answer.ok || !answer.body) throw new Error(detail(await answer.text()) ?? `${answer.status} ${answer.statusText}`);
  const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = "", part; !(part = await reader.read()).done; ) {
    const lines = (rest + part.value).split("\n");
    rest = lines.pop() ?? "";
    for (const line of lines) add(log, JSON.parse(line) as TraceEvent);
  }
}

// followFor goes on with a new request if the node ends one early, as it does when the token of a company login expires.
async function followFor(seconds: number, query: URLSearchParams, signal: AbortSignal, log: Log): Promise<void> {
  const end = Date.now() + seconds * 1000;
  for (let began = 0; end - Date.now() > minTrace && Date.now() - began > minTrace; ) {
    began = Date.now();
    query.set("for", `${Math.ceil((end - began) / 1000)}s`);
    await follow(query, signal, log);
  }
}

// Trace shows what happens to a client, a topic or an address, as shoal trace does.
export function Trace({ route }: { route: Route }): VNode {
  const [log, setLog] = useState<Log>();
  const stop = useRef<AbortController>(undefined);
  useLayoutEffect(() => () => stop.current?.abort(), []);

  const run = async (v: Values): Promise<void> => {
    const query = new URLSearchParams(["client", "topic", "address"].map((name) => [name, v.text(name)]));
    const { signal } = (stop.current = new AbortController());
    const now: Log = { running: true, events: [], total: 0, missed: 0, watching: new Set(), silent: new Map() };
    const draw = (): void => setLog({ ...now });
    const timer = setInterval(draw, drawEvery);
    draw();
    try {
      await followFor(secondsOf[v.text("for")] ?? 300, query, signal, now);
    } catch (error) {
      if (!signal.aborted) now.error = error instanceof TypeError ? "The connection to the node broke" : messageOf(error);
    }
    clearInterval(timer);
    now.running = false;
    draw();
  };
  const submit = (form: HTMLFormElement): void => (log?.running ? stop.current?.abort() : void run(new Values(form)));
  return (
    <Page title="Trace" intro="What happens to a client, a topic or an address on all nodes, step by step and without payloads.">
      <form class="filters" onSubmit={(e) => { e.preventDefault(); submit(e.currentTarget); }}>
        <Input label="Client Identifier" name="client" defaultValue={route.params.client} readOnly={log?.running} wide />
        <Input label="Topic Filter" name="topic" defaultValue={route.params.topic} readOnly={log?.running} wide />
        <Input label="Address or range" name="address" defaultValue={route.params.address} readOnly={log?.running} />
        <Choice label="For" name="for" initial="5m" options={[["30s", "30 seconds"], ["5m", "5 minutes"], ["1h", "1 hour"]]} />
        <button class={log?.running ? "" : "primary"}>{log?.running ? "Stop" : "Start"}</button>
      </form>
      {log && <Events log={log} />}
    </Page>
  );
}

const tones: Record<string, Tone> = { refuse: "bad", deny: "bad", drop: "bad", expire: "warn", takeover: "warn", connect: "good" };

// Events of these kinds have a QoS. The API leaves 0 out.
const withQoS = new Set(["subscribe", "publish", "answer", "append", "deliver", "drop", "expire"]);

const details = (e: TraceEvent): string => [
  e.reason, (e.qos ?? withQoS.has(e.kind)) && `QoS ${e.qos ?? 0}`, e.packet_id && `id ${e.packet_id}`, e.publisher && `from ${e.publisher}`,
  e.target && `to node ${e.target}`, e.shard, e.count && `count ${e.count}`, e.user && `user ${e.user}`, e.address,
].filter(Boolean).join(", ");

function Events({ log }: { log: Log }): VNode {
  const state = !log.running ? "The trace has ended" : log.watching.size ? `Tracing on ${plural(log.watching.size, "node")}` : "Starting";
  return (
    <>
      {log.error && <Notice tone="bad">{log.error}.</Notice>}
      {[...log.silent].map(([node, reason]) => <Notice key={node}>The events of node {node} are missing: {reason}.</Notice>)}
      {log.missed > 0 && <Notice>{plural(log.missed, "event")} came too fast to be shown. Trace fewer clients or topics.</Notice>}
      {(!log.error || log.total > 0) && <p class="hint count">{state}: {plural(log.total, "event")}{log.total > maxEvents && `, of which these are the latest ${count(maxEvents)}`}.</p>}
      {log.events.length > 0 && <Scroll label="Events, the newest first">
        <table class="events">
          <thead><tr><th scope="col">Time</th><th scope="col" class="optional">Node</th><th scope="col">Event</th><th scope="col">Client</th><th scope="col">Topic</th><th scope="col">Details</th></tr></thead>
          <tbody>{log.events.toReversed().map((e) => {
            const time = Date.parse(e.time);
            return (
              <tr key={e.id}>
                <td class="time">{clock(time)}.{String(time % 1000).padStart(3, "0")}</td>
                <td class="optional">{e.node}</td>
                <td><Badge tone={tones[e.kind]}>{e.kind}</Badge></td>
                <td class="id">{e.client && <a href={href("clients", e.client)}>{shown(e.client)}</a>}</td>
                <td class="id">{e.topic && shown(e.topic)}</td>
                <td class="muted">{shown(details(e), 500)}</td>
              </tr>
            );
          })}</tbody>
        </table>
      </Scroll>}
    </>
  );
}
