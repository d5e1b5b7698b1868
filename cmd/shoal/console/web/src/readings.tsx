// The page of readings. The link has all that the viewer chooses, and the node sorts and counts.
import type { VNode } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { listOf, StoredChart } from "./charts.tsx";
import { shown } from "./decode.ts";
import { Check, FormDialog, type Values } from "./form.tsx";
import { clock, count, plural } from "./format.js";
import { clusterTime, type Health } from "./health.tsx";
import { AddHistory } from "./histories.tsx";
import { href, type Route, type RouteParams, useFilters } from "./hooks.js";
import type { ReadingList, ReadingRow } from "./model.ts";
import { Field, Notice, Page, Search, Stale, Text } from "./parts.jsx";
import { columnName, fieldsOf, Gaps, ReadingTable, useReadings, usualFields } from "./reading_table.tsx";
import { may } from "./role.ts";
import type { Sorting } from "./table.tsx";

const firstRows = 50;
const maxRows = 1000; // the API's limit
const usualStale = "5m";

type Limits = Map<string, { min?: number; max?: number }>;

// limitsOf reads limits from the link. The node says what is wrong with them.
function limitsOf(text = "{}"): Limits {
  const number = (n: unknown): number | undefined => (typeof n === "number" ? n : undefined);
  try {
    return new Map(Object.entries(JSON.parse(text) as Record<string, Record<string, unknown>>).map(([field, b]) => [field, { min: number(b.min), max: number(b.max) }]));
  } catch {
    return new Map();
  }
}

function sortingOf(order: string, set: (change: RouteParams) => void): Sorting {
  const [by, descending] = [order.replace(/^-/, ""), order.startsWith("-")];
  return { by, descending, sortBy: (column) => set({ order: (column === by ? !descending : column !== "topic") ? `-${column}` : column }) };
}

const overdueAfter = 7000;

// useOverdue reports whether the last answer is old. The request to a frozen node fails only much later.
function useOverdue(at?: number): boolean {
  const [overdueAt, setOverdueAt] = useState<number>();
  useEffect(() => {
    const timer = setTimeout(() => setOverdueAt(at), overdueAfter);
    return () => clearTimeout(timer);
  }, [at]);
  return at !== undefined && overdueAt === at;
}

export function Readings({ route, health }: { route: Route; health: Health }): VNode {
  const { filters: params, set, type } = useFilters(route);
  const filter = params.filter?.replace(/(?<=^|\/) (?=\/|$)/g, "+"); // in a link that was typed, + arrives as a space
  const { search, client, stale = usualStale, only, order = "topic", topic, field = "", wall } = params;
  const limit = Math.min(Math.max(Math.floor(Number(params.rows)) || firstRows, 1), maxRows);
  const poll = useReadings({ filter, search, client, silent_for: stale, limits: params.limits, only, order, limit }, 2000);
  const isOverdue = useOverdue(poll.at);
  const isRefused = poll.error?.status === 400;
  const last = useRef<ReadingList | null>(); // it stays until the answer to a new choice is there
  const list = (last.current = isRefused ? undefined : poll.data ?? last.current);
  const [dialog, setDialog] = useState<"columns" | "history">();
  const rows = list?.items ?? [];
  const limits = limitsOf(params.limits);
  const chosenFields = listOf(params.fields);
  const fields = chosenFields ?? [...new Set([...usualFields(rows), ...limits.keys()])];
  const hidden = chosenFields || wall ? [] : fieldsOf(rows).filter((f) => !fields.includes(f));
  const captions = new Map([...limits].map(([f, { min, max }]) => [f, min === undefined ? `≤ ${max}` : max === undefined ? `≥ ${min}` : `${min} to ${max}`]));
  const here = (change: RouteParams): string => href("readings", undefined, { ...params, ...change });
  const actions = wall ? <a class="button leave" href={here({ wall: "" })}>Leave the wall view</a> : (
    <><button onClick={() => setDialog("columns")}>Columns and limits…</button><a class="button" href={here({ wall: "1" })}>Wall view</a></>
  );
  return (
    <Page title={wall && filter ? shown(filter) : "Readings"} actions={actions}
      intro={client && <>Topics of <a href={href("devices", client)}>{shown(client)}</a> · <a href={here({ client: "" })}>All topics</a></>}>
      <div class={`reading-page ${wall ? "wall" : ""} ${poll.error || isOverdue ? "old" : ""}`}>
        {!wall && (
          <form class="filters" role="search" onSubmit={(e) => e.preventDefault()}>
            <Field label="Topic Filter" class="wide"><Text value={filter} list="shapes" placeholder="e.g. plant/+/+/data" onInput={(e) => type({ filter: e.currentTarget.value })} /></Field>
            <datalist id="shapes">{shapesOf(rows).map((s) => <option key={s} value={s} />)}</datalist>
            <Field label="Search"><Search value={search} onInput={(e) => type({ search: e.currentTarget.value })} /></Field>
            <Field label="Stale after"><Text value={params.stale} placeholder={usualStale} onInput={(e) => type({ stale: e.currentTarget.value.trim() })} /></Field>
          </form>
        )}
        {isRefused ? <Notice>Check the filters: {shown(poll.error?.message.replace("silent_for", "stale after") ?? "", 500)}.</Notice> : <Stale error={poll.error} at={poll.at} />}
        {topic && <Chart topic={topic} field={field} row={rows.find((r) => r.topic === topic)} now={clusterTime(health)} params={params} set={set} />}
        {list && <>
          <div class="toolbar marks">
            <Marks list={list} only={only} hasLimits={limits.size > 0} choose={(mark) => set({ only: mark })} />
            {!filter && !wall && shapesOf(rows).length > 1 && <p class="shapes">{shapesOf(rows).map((s) => <a key={s} class="id" href={here({ filter: s })}>{shown(s, 60)}</a>)}</p>}
            {poll.at && !poll.error && <span class="hint time live">{isOverdue && "No answer since "}{clock(poll.at)}</span>}
          </div>
          <Gaps list={list} />
          {rows.length > 0 && <ReadingTable rows={rows} fields={fields} captions={captions} sorting={sortingOf(order, set)} chosen={{ topic, field }} link={(t, f) => here({ topic: t, field: f })} />}
          {hidden.length > 0 && <p class="hint">Further columns: <bdi>{shown(hidden.map(columnName).join(", "), 200)}</bdi>. <button class="quiet" onClick={() => setDialog("columns")}>Choose…</button></p>}
          {list.more > 0 && <p class="hint">{count(list.more)} more. {limit < maxRows ? <button class="quiet" onClick={() => set({ rows: String(Math.min(3 * limit, maxRows)) })}>Show more</button> : "Search or sort to find them."}</p>}
          {rows.length === 0 && !list.problems && (list.histories.length > 0 ? <p class="more muted" role="status">{only && list.topics ? "No topic has this mark." : search ? "No topic of the filter has this text in its name." : "No history has a matching topic."}</p> : (
            <p class="more muted" role="status">
              This page shows what histories keep, and {filter ? "none keeps these topics" : "there is none"}. {may("admin") && <button onClick={() => setDialog("history")}>Add a history…</button>}
            </p>
          ))}
        </>}
      </div>
      {dialog === "columns" && <Columns all={[...new Set([...fields, ...fieldsOf(rows), ...limits.keys()])]} fields={fields} limits={limits} set={set} close={() => setDialog(undefined)} />}
      {dialog === "history" && <AddHistory topics={filter ? [filter] : []} close={() => setDialog(undefined)} />}
    </Page>
  );
}

const maxShapes = 5;

// shapesOf returns filters for the topics that begin and end alike, which are likely to have the same fields.
function shapesOf(rows: ReadingRow[]): string[] {
  const shapes = rows.map((r) => r.topic.split("/")).filter((levels) => levels.length > 2).map((levels) => levels.map((l, i) => (i === 0 || i === levels.length - 1 ? l : "+")).join("/"));
  return [...new Set(shapes.filter((s, i) => shapes.indexOf(s) < i))].slice(0, maxShapes);
}

// Marks counts all matching topics, also those beyond the screen. A click shows only those.
function Marks({ list, only = "", hasLimits, choose }: { list: ReadingList; only?: string; hasLimits: boolean; choose: (mark: string) => void }): VNode {
  const button = (mark: string, text: string, tone: string): VNode => <button class={tone} aria-pressed={only === mark || (only === "marked" && mark !== "")} onClick={() => choose(mark)}>{text}</button>;
  return (
    <div class="counts" role="group" aria-label="Show">
      {button("", plural(list.topics, "topic"), "")}
      {button("stale", `${count(list.stale)} stale`, list.stale ? "warn" : "")}
      {hasLimits && button("outside", `${count(list.outside)} outside limits`, list.outside ? "bad" : "")}
    </div>
  );
}

function Chart({ topic, field, row, now, params, set }: { topic: string; field: string; row?: ReadingRow; now: number; params: RouteParams; set: (change: RouteParams) => void }): VNode {
  const box = useRef<HTMLElement>(null);
  useLayoutEffect(() => box.current?.scrollIntoView({ block: "nearest" }), [topic, field]);
  const title = <><h2><bdi>{shown(topic, 1000)}</bdi></h2><button onClick={() => set({ topic: "", field: "", range: "", from: "", to: "" })}>Close the chart</button></>;
  return (
    <section ref={box} class="reading-chart" aria-label="Chart">
      <StoredChart key={topic} topic={topic} field={field} name={columnName(field)} lastAt={row && Date.parse(row.time)} now={now} params={params} set={set} title={title} />
    </section>
  );
}

function Columns({ set, close, ...props }: { all: string[]; fields: string[]; limits: Limits; set: (change: RouteParams) => void; close: () => void }): VNode {
  const [{ all, fields, limits }] = useState(props); // the rows change while the viewer types
  const submit = (v: Values): Promise<undefined> => {
    const number = (name: string): number | undefined => (v.text(name) === "" ? undefined : Number(v.text(name)));
    const bounds = all.map((f, i) => [f, { min: number(`min${i}`), max: number(`max${i}`) }] as const).filter(([, b]) => (b.min ?? b.max) !== undefined);
    const wrong = bounds.find(([, { min = -Infinity, max = Infinity }]) => min > max);
    if (wrong) throw new Error(`The lower limit of ${columnName(wrong[0])} is above its upper limit`);
    const ticked = v.all("field").map((i) => all[Number(i)]);
    set({ limits: bounds.length ? JSON.stringify(Object.fromEntries(bounds)) : "", ...(JSON.stringify(ticked) !== JSON.stringify(fields) && { fields: ticked.length ? JSON.stringify(ticked) : "" }) });
    return Promise.resolve(undefined);
  };
  const input = (f: string, i: number, end: "min" | "max", label: string): VNode => (
    <input type="number" step="any" name={`${end}${i}`} aria-label={`${label} limit of ${columnName(f)}`} placeholder={label} defaultValue={limits.get(f)?.[end]?.toString()} />
  );
  return (
    <FormDialog title="Columns and limits" action="Apply" submit={submit} close={close}>
      <p class="hint">Numbers outside their limits are marked. The link keeps these choices, so bookmark it.</p>
      <div class="limits">
        {all.map((f, i) => <><Check label={columnName(f)} name="field" value={i} defaultChecked={fields.includes(f)} />{input(f, i, "min", "Lower")}{input(f, i, "max", "Upper")}</>)}
      </div>
    </FormDialog>
  );
}
