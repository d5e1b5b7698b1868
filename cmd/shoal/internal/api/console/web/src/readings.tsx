// The page of readings. The link has all that the viewer chooses, and the node sorts and counts.
import type { ComponentChildren, VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Params } from "./api.js";
import { StoredChart } from "./charts.tsx";
import { shown } from "./decode.ts";
import { fieldsOf, nameInRow, rowName, usualFields } from "./fields.ts";
import { clock, count, plural } from "./format.js";
import { clusterTime, type Health } from "./health.tsx";
import { AddHistory } from "./histories.tsx";
import { KeysDialog } from "./history_keys.tsx";
import { href, type Poll, queryIn, type Route, type RouteParams, useFilters } from "./hooks.js";
import { limitsOf, listOf, unitsOf } from "./links.ts";
import type { ReadingList, ReadingRow } from "./model.ts";
import type { Bounds } from "./numbers.ts";
import { Field, Notice, Page, Search, Stale, Text } from "./parts.jsx";
import { Columns } from "./reading_columns.tsx";
import { commandOf } from "./reading_command.ts";
import { Gaps, HistoryProblems, Skipped, someNames, Unknowns, Unmatched } from "./reading_notes.tsx";
import { usePresent, useReadings } from "./reading_poll.ts";
import { GroupOffer, RowOptions, RowsDialog } from "./reading_rows.tsx";
import { type ChartOf, chartOf, isSameChart, ReadingTable } from "./reading_table.tsx";
import { defaultView, isEmpty, lastView, maxFields, maxRows, queryOf, selectionOf, usualStale, withoutVisit } from "./reading_view.ts";
import { may } from "./role.ts";
import type { Sorting } from "./table.tsx";

const firstRows = 50;
const maxUnchosenColumns = 16;

function sortingOf(order: string, set: (change: RouteParams) => void): Sorting {
  const [by, descending] = [order.replace(/^-/, ""), order.startsWith("-")];
  return { by, descending, sortBy: (column) => set({ order: (column === by ? !descending : column !== "topic") ? `-${column}` : column }) };
}

// unchosenFields are the usual columns and those with limits. They do not depend on the order of the rows, which changes.
function unchosenFields(list: ReadingList, limited: string[]): string[] {
  const usual = usualFields(list.items.toSorted((a, b) => (rowName(a) < rowName(b) ? -1 : 1)));
  return [...new Set([...usual, ...limited.filter((f) => !list.unmatched?.includes(f))])].slice(0, maxUnchosenColumns);
}

// withoutRepeats keeps the positions of a batch out of the columns that other rows have for their lists.
const withoutRepeats = (list: ReadingList, limits: Map<string, Bounds>): ReadingList => (
  { ...list, items: list.items.map((r) => ({ ...r, values: r.values.filter((v) => !v.repeat || limits.has(v.field)) })) }
);

// useRows asks for the chosen columns. If no row has any, as after a change of the filter, it asks for the rows' own fields.
function useRows(query: Params, fields?: string[]): { poll: Poll<ReadingList | null>; chosenFields?: string[]; isUnfit: boolean } {
  const chosen = useReadings(query, 2000);
  const rows = chosen.data?.items ?? [];
  const isBlank = fields !== undefined && rows.length > 0 && !rows.some((r) => r.values.some((v) => fields.includes(v.field)));
  const own = useReadings(isBlank ? { ...query, field: undefined } : undefined, 2000);
  return isBlank && own.data ? { poll: own, isUnfit: true } : { poll: chosen, chosenFields: fields, isUnfit: false };
}

export function Readings({ route, health }: { route: Route; health: Health }): VNode {
  const { filters: params, set, type } = useFilters(route);
  const topics = selectionOf(params);
  const { filter, search, client } = topics;
  const { stale = usualStale, only, order = "topic", topic, device = "", field = "", title } = params;
  const isWall = Boolean(params.wall);
  const limit = Math.min(Math.max(Math.floor(Number(params.rows)) || firstRows, 1), maxRows);
  const [limits, units] = [limitsOf(params.limits), unitsOf(params.units)];
  const { poll, chosenFields, isUnfit } = useRows({ ...queryOf(params), only, order, problems_first: isWall || undefined, limit }, listOf(params.fields));
  const present = usePresent(poll, stale);
  const isRefused = poll.error?.status === 400;
  const list = isRefused ? undefined : present.list;
  const [dialog, setDialog] = useState<"rows" | "columns" | "history" | "keys">();
  // Only on arrival: a viewer who clears all filters wants all topics.
  useLayoutEffect(() => void (isEmpty(params) && !isEmpty(defaultView()) && set(defaultView())), []);
  useEscape(isWall, () => set({ wall: "" }));
  const noun = topics.group_level ? "row" : "topic";
  const chart = topic ? { topic, device, field } : undefined;
  const rows = list?.items ?? [];
  const fields = chosenFields?.slice(0, maxFields) ?? (list ? unchosenFields(list, [...limits.keys()]) : []);
  const hidden = (chosenFields ?? fieldsOf(rows)).filter((f) => !fields.includes(f));
  // The dialog for the device and the time begins with the row of the chart, or else with one that is in doubt.
  const keyed = rows.find((r) => chart && r.values.some((v) => isSameChart(chartOf(r, v), chart))) ?? rows.find((r) => r.values.some((v) => v.doubt)) ?? rows[0];
  const here = (change: RouteParams): string => href("readings", undefined, { ...params, ...change });
  const actions = isWall ? <a class="button leave" href={here({ wall: "" })} aria-keyshortcuts="Escape">Leave the wall view</a> : (
    <>{may("admin") && keyed && <button onClick={() => setDialog("keys")}>Device and time…</button>}<button onClick={() => setDialog("rows")}>Rows…</button><button onClick={() => setDialog("columns")}>Columns and limits…</button><a class="button" href={here({ wall: "1" })}>Wall view</a></>
  );
  return (
    <Page title={shown(title ?? (isWall ? filter : undefined) ?? "Readings", 100)} actions={actions}
      intro={client && <>Topics of <a href={href("devices", client)}>{shown(client)}</a> · <a href={href("readings", undefined, lastView())}>All topics</a></>}>
      <div class={`reading-page ${isWall ? "wall" : ""} ${present.outage ? "old" : ""}`}>
        {!isWall && (
          <form class="filters" role="search" onSubmit={(e) => e.preventDefault()}>
            <Field label="Topic Filter" class="wide"><Text value={filter} list="shapes" placeholder="e.g. plant/+/+/data" onInput={(e) => type({ filter: e.currentTarget.value })} /></Field>
            <datalist id="shapes">{!topics.group_level && shapesOf(rows).map((s) => <option key={s} value={s} />)}</datalist>
            <Field label="Search"><Search value={search} onInput={(e) => type({ search: e.currentTarget.value })} /></Field>
            <Field label="Stale after"><Text value={params.stale} placeholder={usualStale} onInput={(e) => type({ stale: e.currentTarget.value.trim() })} /></Field>
            {!filter && !topics.group_level && shapesOf(rows).length > 1 && <p class="shapes">{shapesOf(rows).map((s) => <a key={s} class="id" href={here({ filter: s })}>{shown(s, 60)}</a>)}</p>}
          </form>
        )}
        <Status>
          {isRefused ? <Notice>Check the filters: {shown(poll.error?.message.replace("silent_for", "stale after") ?? "", 500)}.</Notice> : <Stale error={present.outage} at={present.at} />}
          {list && <>
            <HistoryProblems list={list} />
            <div class="toolbar marks">
              <Marks list={list} noun={noun} only={only} hasLimits={limits.size > 0} choose={(mark) => set({ only: mark })} />
              {present.at && <span class="hint time live">{present.outage ? "No answer since " : list.as_of && "As of "}{clock(list.as_of && !present.outage ? Date.parse(list.as_of) : present.at)}</span>}
            </div>
          </>}
        </Status>
        {chart && <Chart chart={chart} limits={limits} units={units} now={clusterTime(health)} params={params} set={set} />}
        {list && <>
          {!isWall && !topics.group_level && !only && <GroupOffer rows={rows} link={(level) => here({ group_level: level, fields: "", order: "" })} />}
          {isUnfit && <p class="hint unfit">These rows have none of the chosen columns, so the table shows their own fields.</p>}
          <Gaps list={list} />
          <Unmatched list={list} />
          <Skipped list={list} noun={noun} />
          <Unknowns list={list} fields={fields} isTerse={isWall} />
          {rows.length > 0 && (
            <ReadingTable list={chosenFields ? list : withoutRepeats(list, limits)} fields={fields} limits={limits} units={units} sorting={sortingOf(order, set)} chosen={chart} link={here} isWall={isWall} noun={noun} />
          )}
          {hidden.length > 0 && <p class="hint further">Further columns: <bdi>{someNames(hidden)}</bdi>. {!isWall && <button class="quiet" onClick={() => setDialog("columns")}>Choose…</button>}</p>}
          {list.more > 0 && !isWall && (
            <p class="hint">
              {count(list.more)} more.{" "}
              {rows.length < limit ? "These topics have many fields: choose columns to get more rows."
                : limit < maxRows ? <button class="quiet" onClick={() => set({ rows: String(Math.min(3 * limit, maxRows)) })}>Show more</button> : "Search or sort to find them."}
            </p>
          )}
          {rows.length === 0 && !list.problems && (list.histories.length > 0 ? <p class="more muted" role="status">{only && list.topics ? "No topic has this mark." : search ? "No topic of the filter has this text in its name." : "No history has a matching topic."}</p> : (
            <p class="more muted" role="status">
              This page shows what histories keep, and {filter ? "none keeps these topics" : "there is none"}. {may("admin") && <button onClick={() => setDialog("history")}>Add a history…</button>}
            </p>
          ))}
          {!isWall && <AboutView view={params} set={set} />}
        </>}
      </div>
      {dialog === "rows" && <RowsDialog view={params} set={set} close={() => setDialog(undefined)} />}
      {dialog === "columns" && <Columns topics={topics} rows={rows} fields={fields} limits={limits} units={units} title={title} window={params.window} set={set} close={() => setDialog(undefined)} />}
      {dialog === "keys" && keyed && <KeysDialog history={keyed.history} filter={topic ?? keyed.values.find((v) => v.doubt)?.topic ?? keyed.values[0]?.topic ?? keyed.topic} close={() => setDialog(undefined)} />}
      {dialog === "history" && <AddHistory topics={filter ? [filter] : []} close={() => setDialog(undefined)} />}
    </Page>
  );
}

// useEscape leaves the key to a dialog that is open.
function useEscape(isOn: boolean, pressed: () => void): void {
  useLayoutEffect(() => {
    const listener = (e: KeyboardEvent): void => void (isOn && e.key === "Escape" && !document.querySelector("dialog") && pressed());
    addEventListener("keydown", listener);
    return () => removeEventListener("keydown", listener);
  }, [isOn]);
}

// AboutView has the options that the form does not show, and the command for cron.
function AboutView({ view, set }: { view: RouteParams; set: (change: RouteParams) => void }): VNode {
  const sorted = (v: RouteParams): string => queryIn(withoutVisit(v)).split("&").sort().join();
  const isOther = !isEmpty(defaultView()) && sorted(view) !== sorted(defaultView());
  return (
    <>
      <p class="hint options">
        <RowOptions view={view} />
        {view.fields && <><button class="quiet" onClick={() => set({ fields: "" })}>Reset the columns</button>{" "}</>}
        {isOther && <a href={href("readings", undefined, withoutVisit(defaultView()))}>Back to the default view</a>}
      </p>
      <p class="hint command">
        The same check as a command{(view.search ?? view.client) && `, but not only for this ${view.search ? "search" : "device"}`}: <code>{commandOf(view)}</code>
      </p>
    </>
  );
}

// Status stays at the top of the window. It tells the page its height, so that the heads of the columns stay below it.
function Status({ children }: { children: ComponentChildren }): VNode {
  const box = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    const element = box.current!;
    const resized = new ResizeObserver(() => element.parentElement?.style.setProperty("--status-height", `${element.offsetHeight}px`));
    resized.observe(element);
    return () => resized.disconnect();
  }, []);
  return <div ref={box} class="status">{children}</div>;
}

const maxShapes = 5;

// shapesOf returns filters for the topics that begin and end alike, which are likely to have the same fields.
function shapesOf(rows: ReadingRow[]): string[] {
  const shapes = [...new Set(rows.map((r) => r.topic))].map((t) => t.split("/")).filter((levels) => levels.length > 2).map((levels) => levels.map((l, i) => (i === 0 || i === levels.length - 1 ? l : "+")).join("/"));
  return [...new Set(shapes.filter((s, i) => shapes.indexOf(s) < i))].slice(0, maxShapes);
}

// Marks counts all matching topics, also those beyond the screen. A click shows only those.
function Marks({ list, noun, only = "", hasLimits, choose }: { list: ReadingList; noun: string; only?: string; hasLimits: boolean; choose: (mark: string) => void }): VNode {
  const button = (mark: string, text: string, tone: string): VNode => <button class={tone} aria-pressed={only === mark || (only === "marked" && mark !== "")} onClick={() => choose(mark)}>{text}</button>;
  return (
    <div class="counts" role="group" aria-label="Show">
      {button("", plural(list.topics, noun), "")}
      {hasLimits && button("outside", `${count(list.outside)} outside limits`, list.outside ? "bad" : "")}
      {(hasLimits || list.unchecked > 0 || only === "unchecked") && button("unchecked", `${count(list.unchecked)} cannot be checked`, list.unchecked ? "unsure" : "")}
      {button("stale", `${count(list.stale)} stale`, list.stale ? "warn" : "")}
    </div>
  );
}

interface ChartProps {
  chart: ChartOf;
  limits: Map<string, Bounds>;
  units: Map<string, string>;
  now: number;
  params: RouteParams;
  set: (change: RouteParams) => void;
}

function Chart({ chart, limits, units, now, params, set }: ChartProps): VNode {
  const { topic, device, field } = chart;
  const name = nameInRow(topic, field, Number(params.group_level));
  const box = useRef<HTMLElement>(null);
  // The chart is above the table, where Tab would not lead. So it takes the focus, and gives it back when it closes.
  const opener = useRef<Element>(null);
  useLayoutEffect(() => {
    if (!box.current?.contains(document.activeElement) && document.activeElement !== document.body) opener.current = document.activeElement;
    box.current?.focus({ preventScroll: true });
    box.current?.scrollIntoView({ block: "nearest" });
  }, [topic, device, field]);
  useLayoutEffect(() => () => void (opener.current instanceof HTMLElement && opener.current.focus({ preventScroll: true })), []);
  const title = <><h2><bdi>{shown(rowName(chart), 1000)}</bdi></h2>{device && <button onClick={() => set({ device: "" })}>All devices</button>}<button class="close" onClick={() => set({ topic: "", device: "", field: "", range: "", from: "", to: "" })}>Close the chart</button></>;
  return (
    <section ref={box} class="reading-chart" aria-label="Chart" tabIndex={-1}>
      <StoredChart key={rowName(chart)} topic={topic} device={device} field={field} unit={units.get(name)} bounds={limits.get(name)} now={now} params={params} set={set} title={title} />
    </section>
  );
}
