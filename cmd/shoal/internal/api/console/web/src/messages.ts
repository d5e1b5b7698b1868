// The messages of one topic, as long as it is shown.
import { useRef } from "preact/hooks";
import { get, Problem } from "./api.js";
import { bytesOf, commonEnds, decode, type Decoded, fromBase64 } from "./decode.ts";
import { type Poll, usePoll } from "./hooks.js";
import type { HistoryMessage, MessageProperties, MessageReadings, RetainedMessage, SilentNode, TopicMessage } from "./model.ts";

export interface Message {
  time: number;
  // node is missing for a message that was read from the retained ones, or from the history that is named.
  node?: string;
  history?: string;
  publisher?: string;
  qos: number;
  retain?: boolean;
  size: number;
  truncated?: boolean;
  // afterGap means that the page may have missed messages just before this one.
  afterGap?: boolean;
  properties?: MessageProperties;
  payload: Decoded;
  readings: MessageReadings;
}

export interface Collected {
  messages: Message[]; // the oldest first
  skipped?: boolean;
  silent?: SilentNode[];
}

const maxMessages = 1000;
const maxBytes = 4 * 1024 * 1024;
const readingBytes = 50;
const retainedEvery = 5000; // milliseconds
const followTime = 10_000; // as in package topics

interface State {
  collected: Collected;
  cursor?: string;
  askedAt?: number;
  hasFailed?: boolean;
  // isInGap: no message has come since the page watches again.
  isInGap?: boolean;
  refusal?: Problem;
  retainedAt: number;
}

const namesOf = (silent: SilentNode[] = []): string => silent.map((n) => n.node).sort().join();

// wasInterrupted reports whether a node may have stopped keeping the messages since the last answer: it does so if nobody asks,
// and if it restarts.
const wasInterrupted = ({ askedAt, hasFailed, collected }: State, silent?: SilentNode[]): boolean =>
  askedAt !== undefined && (hasFailed === true || Date.now() - askedAt > followTime || namesOf(silent) !== namesOf(collected.silent));

// useMessages collects the messages of a topic. A component must not change the topic.
export function useMessages(topic: string): Poll<Collected> {
  const state = useRef<State>({ collected: { messages: [] }, retainedAt: 0 }).current;
  return usePoll(async (signal) => {
    if (state.refusal) throw state.refusal; // each refusal is a line in the audit log
    let page;
    try {
      page = await get("topic/messages", { topic, cursor: state.cursor, readings: true }, signal);
    } catch (error) {
      if (error instanceof Problem && (error.status === 400 || error.status === 403)) state.refusal = error;
      state.hasFailed = true;
      throw error;
    }
    // The first answer after an interruption may have messages from both sides of the gap, or only from before it.
    const isResumed = wasInterrupted(state, page.silent);
    const fresh = page.items.map((m, i) => ({ ...fromLive(m), afterGap: isResumed || (i === 0 && state.isInGap) }));
    state.isInGap = isResumed || (fresh.length === 0 && state.isInGap);
    state.hasFailed = false;
    let messages: Message[] = fresh.length ? [...state.collected.messages, ...fresh] : state.collected.messages;
    if (messages.length === 0 && Date.now() - state.retainedAt > retainedEvery || state.cursor === undefined) {
      state.retainedAt = Date.now();
      const stored = await get("retained/message", { topic, readings: true }, signal).then(fromRetained, () => undefined);
      if (stored) messages = withRetained(messages, stored);
    }
    state.cursor = page.next;
    state.askedAt = Date.now();
    state.collected = { messages: latest(messages), skipped: state.collected.skipped ?? page.skipped, silent: page.silent };
    return state.collected;
  }, 1000, []);
}

function fromLive(m: TopicMessage): Message {
  const bytes = fromBase64(m.payload_base64);
  const { node, publisher, qos, retain, truncated, properties, readings = {} } = m;
  return { time: Date.parse(m.time), node, publisher, qos, retain, truncated, properties, readings, size: m.bytes, payload: decode(bytes, bytes.length < m.bytes, m.sparkplug) };
}

function fromRetained(m: RetainedMessage): Message {
  const bytes = bytesOf(m);
  const properties = { ...m.properties, expiry_seconds: m.expires_seconds };
  return { time: Date.now() - 1000 * m.age_seconds, publisher: m.publisher, qos: m.qos, retain: true, size: bytes.length, properties, readings: m.readings ?? {}, payload: decode(bytes, false, m.sparkplug) };
}

export function fromHistory(m: HistoryMessage, history: string): Message {
  const bytes = bytesOf(m);
  const { publisher, qos, retain, properties, readings = {} } = m;
  return { time: Date.parse(m.time), history, publisher, qos, retain, properties, readings, size: bytes.length, payload: decode(bytes) };
}

// withRetained adds the retained message, unless it is among the others. It completes one that is cut.
function withRetained(messages: Message[], stored: Message): Message[] {
  const same = messages.findLast((m) => m.retain && m.size === stored.size && commonEnds(m.payload.bytes, stored.payload.bytes)[0] === m.payload.bytes.length);
  if (!same) return messages.some((m) => m.retain) ? messages : [stored, ...messages];
  return messages.map((m) => (m === same && m.truncated ? { ...stored, time: m.time, node: m.node, afterGap: m.afterGap } : m));
}

// latest drops the oldest messages if there are too many. It keeps two, however large they are.
function latest(messages: Message[]): Message[] {
  let size = 0;
  const tooOld = messages.findLastIndex((m, i) => {
    size += m.payload.bytes.length + (m.payload.sparkplug?.length ?? 0) + JSON.stringify(m.properties ?? {}).length + readingBytes * (m.readings.items?.length ?? 0);
    return messages.length - i > (size > maxBytes ? 2 : maxMessages);
  });
  return tooOld < 0 ? messages : messages.slice(tooOld + 1);
}
