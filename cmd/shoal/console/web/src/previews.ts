// The beginnings of retained payloads, for the rows that a list shows.
import { useMemo } from "preact/hooks";
import { authorization, post, Problem } from "./api.js";
import { usePoll } from "./hooks.js";

// A request has at most so many topics, and ends with the one that reaches so many characters.
const maxTopics = 100;
const maxCharacters = 16_000;
const validFor = 30_000;
const retryAfter = 5000;

// refused is the login that may not read payloads. Each refusal is a line in the audit log.
let refused: string | undefined;

interface Entry {
  preview?: string;
  dueAt: number;
}

// usePreviews returns the preview of a topic, as soon as it is there. It makes at most one request a second, and one when
// topics change. A new version makes it read all again.
export function usePreviews(topics: string[], version?: number): (topic: string) => string | undefined {
  const entries = useMemo(() => new Map<string, Entry>(), [version]);
  usePoll(async () => {
    const [login, wanted] = [JSON.stringify(authorization()), new Set(topics)];
    for (const topic of entries.keys()) if (!wanted.has(topic)) entries.delete(topic);
    const dueAt = (topic: string): number => entries.get(topic)?.dueAt ?? 0;
    let characters = 0;
    const batch = topics.filter((t) => dueAt(t) <= Date.now()).sort((a, b) => dueAt(a) - dueAt(b)).slice(0, maxTopics)
      .filter((t) => (characters += t.length) - t.length < maxCharacters);
    if (batch.length === 0 || login === refused) return;
    for (const topic of batch) entries.set(topic, { ...entries.get(topic), dueAt: Date.now() + retryAfter });
    try {
      const page = await post("retained/previews", { topics: batch });
      for (const { topic, preview } of page.items) entries.set(topic, { preview, dueAt: Date.now() + validFor });
    } catch (error) { // the list itself says when the node does not answer
      if (error instanceof Problem && error.status === 403) refused = login;
    }
  }, 1000, [entries, topics.toSorted().join("\0")]);
  return (topic) => entries.get(topic)?.preview;
}
