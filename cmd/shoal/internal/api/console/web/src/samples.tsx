// Saves the samples behind some charts as a spreadsheet. The node writes its lines.
import type { VNode } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { get } from "./api.js";
import { shown } from "./decode.ts";
import { bytes } from "./format.js";
import { type LeftOut, leftOutText, sumLeftOut } from "./left_out.ts";
import type { History, HistorySamples } from "./model.ts";
import { Notice } from "./parts.jsx";
import { save } from "./payload.tsx";
import { iso, type Range } from "./range.ts";

interface Props {
  // A topic without a history has no samples.
  sources: { topic: string; history?: History }[];
  fields: string[];
  device?: string;
  range: Range;
  to: number;
}

// pagesOf yields the pages of each history.
async function* pagesOf({ sources, fields, device, range, to }: Props, signal: AbortSignal): AsyncGenerator<HistorySamples> {
  const params = {
    field: fields, device, since: iso(to - range.span), until: range.end === undefined ? undefined : iso(to),
    csv: true, time_zone: Intl.DateTimeFormat().resolvedOptions().timeZone, limit: 1000,
  };
  for (const name of new Set(sources.flatMap((s) => s.history?.name ?? []))) {
    const filter = sources.filter((s) => s.history?.name === name).map((s) => s.topic);
    let cursor: string | undefined;
    do {
      const page: HistorySamples = await get("history/samples", { ...params, name, filter, cursor }, signal);
      yield page;
      cursor = page.next;
    } while (cursor);
  }
}

export function ExportSamples(props: Props): VNode {
  const running = useRef<AbortController>(undefined);
  const [size, setSize] = useState<number>(); // while it runs
  const [problem, setProblem] = useState<string>();
  const [leftOut, setLeftOut] = useState(""); // of the saved file
  useEffect(() => () => running.current?.abort(), []);
  const run = async (): Promise<void> => {
    const { signal } = running.current = new AbortController();
    const parts: Blob[] = []; // a browser may keep these on disk
    let counts: LeftOut = {};
    setProblem(undefined);
    setLeftOut("");
    setSize(0);
    try {
      for await (const page of pagesOf(props, signal)) {
        const part = new Blob([parts.length === 0 ? page.csv_head ?? "" : "", ...page.csv ?? []]);
        parts.push(part);
        counts = sumLeftOut([counts, page]);
        setSize((n) => (n ?? 0) + part.size);
        if (page.missed) setProblem("The file is incomplete: the history has lost messages of this range");
      }
      save("samples.csv", new Blob(parts, { type: "text/csv" }));
      setLeftOut(leftOutText(counts));
    } catch (err) {
      if (!signal.aborted) setProblem(`The export has failed: ${shown((err as Error).message, 500)}`);
    }
    setSize(undefined);
  };
  return (
    <>
      <p class="hint">
        {size === undefined ? <><button onClick={() => void run()}>Export CSV</button> The stored samples of this range, with a column for each field.</>
          : <><button onClick={() => running.current?.abort()}>Cancel</button> <span role="status">Exporting: {bytes(size)} so far…</span></>}
      </p>
      {leftOut && <Notice>The file leaves out {leftOut}.</Notice>}
      {problem && <Notice tone="bad">{problem}.</Notice>}
    </>
  );
}
