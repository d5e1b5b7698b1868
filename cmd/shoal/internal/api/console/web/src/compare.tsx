import type { VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { get } from "./api.js";
import { shown } from "./decode.ts";
import { Check, Input } from "./form.tsx";
import { count } from "./format.js";
import { usePoll } from "./hooks.js";
import { Notice } from "./parts.jsx";

export const maxCompared = 5;
const maxOffered = 50;

// searchParams selects topics by a Topic Filter, or else by a part of their names.
export const searchParams = (text: string): { filter: string } | { search: string } => (/(^|\/)(\+(\/|$)|#$)/.test(text) ? { filter: text } : { search: text });

// alike returns a filter for the topics that begin and end as this one does, which are likely to have the same fields.
function alike(topic: string): string {
  const levels = topic.split("/");
  return levels.map((l, i) => ((levels.length > 2 ? i > 0 && i < levels.length - 1 : i === levels.length - 1) ? "+" : l)).join("/");
}

// Compare chooses the topics that the charts show beside the open one.
export function Compare({ topic, others, setOthers, close }: { topic: string; others: string[]; setOthers: (topics: string[]) => void; close: () => void }): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => dialog.current?.showModal(), []);
  const [search, setSearch] = useState(alike(topic));
  const params = searchParams(search);
  const { data, error } = usePoll((signal) => get("topics", search ? { ...params, limit: maxOffered } : { filter: "#", limit: maxOffered }, signal), 1500, [search]);
  const found = data?.items.map((row) => row.name) ?? [];
  // The tree lacks a topic that has been quiet, but a history may have it.
  const isUnlisted = data !== undefined && search !== "" && !/[+#]/.test(search) && found.length === 0;
  const offered = [...new Set([...others.filter((t) => !found.includes(t)), ...found, ...(isUnlisted ? [search] : [])])].filter((t) => t !== topic);
  return (
    <dialog ref={dialog} onClose={close} aria-labelledby="dialog-title">
      <h2 id="dialog-title">Compare with other topics</h2>
      <div class="fields">
        <Input label="Search, Topic Filter or whole name" type="search" value={search} onInput={(e) => setSearch(e.currentTarget.value)} wide />
        <div class="offered id" role="group" aria-label="Topics">
          {offered.map((t) => (
            <Check key={t} label={shown(t)} checked={others.includes(t)} disabled={!others.includes(t) && others.length >= maxCompared}
              onChange={() => setOthers(others.includes(t) ? others.filter((o) => o !== t) : [...others, t])} />
          ))}
        </div>
        {error && <Notice tone="bad">{shown(error.message, 500)}.</Notice>}
        <p class="hint" role="status">
          {data && offered.length === 0 && "No other topic matches so far. "}
          {isUnlisted && "No topic matches so far, but a history may have one of exactly this name. "}
          {Boolean(data?.more) && `${count(data?.more ?? 0)} more match. `}
          Choose up to {maxCompared}.
        </p>
      </div>
      <div class="buttons"><button class="primary" onClick={() => dialog.current?.close()}>Done</button></div>
    </dialog>
  );
}
