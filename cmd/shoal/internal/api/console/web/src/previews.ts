// The beginnings of retained payloads, for the rows that a list shows.
import { useMemo } from "preact/hooks";
import { post } from "./api.js";
import { usePoll } from "./hooks.js";
import type { RetainedPreview } from "./model.ts";
import { may } from "./role.ts";

// A request has at most so many topics, and ends with the one that reaches so many characters.
const maxTopics = 100;
const maxCharacters = 16_000;
const validFor = 30_000;
const retryAfter = 5000;

interface Entry {
  preview?: RetainedPreview;
  dueAt: number;
}

// usePreviews returns the preview of a topic, as soon as it is there. It makes at most one request a second, and one when
// topics change. A new version makes it read all again.
export function usePreviews(topics: string[], version?: number): (topic: string) => RetainedPreview | undefined {
  const entries = useMemo(() => new Map<string, Entry>(), [version]);
  usePoll(async () => {
    const wanted = new Set(topics);
    for (const topic of entries.keys()) if (!wanted.has(topic)) entries.delete(topic);
    const dueAt = (topic: string): number => entries.get(topic)?.dueAt ?? 0;
    let characters = 0;
    const batch = topics.filter((t) => dueAt(t) <= Date.now()).sort((a, b) => dueAt(a) - dueAt(b)).slice(0, maxTopics)
      .filter((t) => (characters += t.length) - t.length < maxCharacters);
    if (batch.length === 0 || !may("read")) return;
    for (const topic of batch) entries.set(topic, { ...entries.get(topic), dueAt: Date.now() + retryAfter });
    const page = await post("retained/previews", { topics: batch }); // the list itself says when the node does not answer
    for (const preview of page.items) entries.set(preview.topic, { preview, dueAt: Date.now() + validFor });
  }, 1000, [entries, topics.toSorted().join("\0")]);
  return (topic) => entries.get(topic)?.preview;
}
