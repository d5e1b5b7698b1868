import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { get, type Params } from "./api.js";
import { searchParams } from "./compare.tsx";
import { shown } from "./decode.ts";
import { latestOf, measured, namesOf, textOf } from "./fields.ts";
import { brief, clock, count, plural, seconds } from "./format.js";
import { clusterTime, type Health } from "./health.tsx";
import { href, type Poll, type Route, type RouteParams, useFilters, usePoll } from "./hooks.js";
import type { MessageReading, TopicList, TopicRow } from "./model.ts";
import { Badge, Field, Notice, Page, Search, Stale } from "./parts.jsx";
import { usePreviews } from "./previews.ts";
import { Publish } from "./publish.tsx";
import { Gaps, HistoryProblems } from "./reading_notes.tsx";
import { useReadings } from "./reading_poll.ts";
import { may, ownTenant } from "./role.ts";
import { Silent, Topic } from "./topic.tsx";

const firstRows = 100;
const maxRows = 1000; // the API's limit
// The first levels of a small tree are open, so that a topic takes one click. Each open branch makes its own requests.
const smallTree = 60;
const openLevels = 4;

// Level is one list of the tree. The node counts and sorts, so the browser has only the rows that it shows.
interface Level extends Poll<TopicList> {
  // more is missing if the list cannot get longer.
  more?: () => void;
}

function useLevel(params: Params, every: number): Level {
  const [limit, setLimit] = useState(firstRows);
  const key = JSON.stringify(params);
  const poll = usePoll((signal) => get("topics", { ...params, limit, readings: true }, signal), every, [key, limit]);
  const [kept, setKept] = useState<{ key: string; data?: TopicList }>(); // shown until the longer list is there
  const more = (): void => {
    setKept({ key, data: poll.data });
    setLimit(Math.min(maxRows, limit + 3 * firstRows));
  };
  return { ...poll, data: poll.data ?? (kept?.key === key ? kept.data : undefined), more: limit < maxRows ? more : undefined };
}

// otherTopic is the change of the link that opens a topic. The range stays.
const otherTopic = (topic: string): RouteParams => ({ topic, charts: "", fields: "", with: "", history: "" });

// Topics is the tree of all topics, and beside it the chosen one.
export function Topics({ route, health }: { route: Route; health: Health }): VNode {
  const { filters, set, type } = useFilters(route);
  const { filter = "", sort, topic } = filters;
  const isFilter = "filter" in searchParams(filter);
  const top = useLevel({ sort, ...searchParams(filter) }, 1000);
  const [publishTo, setPublishTo] = useState<string>();
  const list = top.data;
  return (
    <Page title="Topics" intro={`What is published ${ownTenant() ? "to your topics" : "in the whole cluster"}. The nodes count while this page is open.`} actions={may("operate") && <button onClick={() => setPublishTo("")}>Publish…</button>}>
      <div class={`explorer ${topic ? "chosen" : ""}`}>
        <section class="browser" aria-label="Topic tree">
          <form class="filters" role="search" onSubmit={(e) => e.preventDefault()}>
            <Field label="Search, or Topic Filter" class="wide"><Search value={filter} onInput={(e) => type({ filter: e.currentTarget.value })} /></Field>
            <Field label="Sort by">
              <select value={sort ?? ""} onChange={(e) => set({ sort: e.currentTarget.value })}>
                <option value="">Name</option><option value="rate">Rate</option><option value="messages">Messages</option><option value="topics">Topics</option>
              </select>
            </Field>
          </form>
          {top.error?.status === 400 ? <Notice tone="bad">{shown(top.error.message, 500)}.</Notice> : <Stale error={top.error} at={top.at} />}
          {list && <>
            <Limits list={list} />
            {!topic && <Silent nodes={list.silent} />}
            <p class="hint summary">{plural(list.total.topics, "topic")}, {count(list.total.retained)} retained · {plural(list.total.messages, "message")} since {clock(Date.parse(list.since))} · {brief(list.total.rate)}/s</p>
            {list.items.length > 0 ? <div class="tree card">
              <div class="row head" aria-hidden="true"><span>Topic</span><span>Messages</span><span>Rate</span></div>
              <Rows level={top} branch="" params={filters} isSmall={list.total.topics <= smallTree} />
            </div> : <p class="muted" role="status">{filter ? "Nothing that matches was published since then, or is retained." : "Nothing was published since then, and nothing is retained."}</p>}
            {(filter !== "" || list.items.length === 0) && list.more === 0 && <Quiet filter={filter} listed={list.items} params={filters} />}
            {filter && !isFilter && (list.items.length === 0 || list.full) && <p class="more"><a href={href(route.view, undefined, { ...filters, ...otherTopic(filter) })}>Open exactly this topic</a></p>}
          </>}
        </section>
        {topic ? <div>
          <p class="back"><a href={href(route.view, undefined, { filter, sort })}>All topics</a></p>
          <Topic key={topic} topic={topic} now={clusterTime(health)} params={filters} set={set} publish={() => setPublishTo(topic)} />
        </div> : <p class="placeholder muted">Choose a topic to see its messages.</p>}
      </div>
      {publishTo !== undefined && <Publish topic={publishTo} close={() => setPublishTo(undefined)} />}
    </Page>
  );
}

// Quiet lists the topics of the histories that the tree lacks, the one that stopped first on top.
function Quiet({ filter, listed, params }: { filter: string; listed: TopicRow[]; params: RouteParams }): VNode | null {
  const search = searchParams(filter);
  const { data } = useReadings({ ...search, order: "-age", limit: firstRows }, 2000);
  if (!data) return null;
  const byTopic = new Map(data.items.map((r) => [r.topic, r])); // of a topic's devices, the last one has sent last
  const rows = data.items.filter((r) => byTopic.get(r.topic) === r && !listed.some((t) => t.name === r.topic));
  return (
    <section class="quiet-topics">
      {rows.length > 0 && <>
        <div class="section"><h2>In the histories</h2><a href={href("readings", undefined, { ...search, order: "-age" })}>All readings</a></div>
        <ul class="tree card">
          {rows.map((r) => (
            <li key={r.topic} class={`row ${r.topic === params.topic ? "current" : ""}`}>
              <span class="name"><a href={href("topics", undefined, { ...params, ...otherTopic(r.topic) })}><bdi>{shown(r.topic)}</bdi></a></span>
              <span class="number muted">{seconds(r.age_seconds)} ago</span>
            </li>
          ))}
        </ul>
      </>}
      <HistoryProblems list={data} />
      <Gaps list={data} />
    </section>
  );
}

const Limits = ({ list }: { list: TopicList }): VNode => (
  <>
    {list.sampling > 1 && <Notice>The counts are estimates, and quiet topics may be missing: at times a busy node counted only 1 of {count(list.sampling)} messages.</Notice>}
    {list.full && <Notice>There are more topics than the tree has memory for, so some are missing. To see one of those, search for its whole name.</Notice>}
  </>
);

interface Place {
  // branch is the beginning of all names in the list.
  branch: string;
  params: RouteParams;
  isSmall: boolean;
}

function Rows({ level, ...place }: { level: Level } & Place): VNode {
  const { items = [], more = 0 } = level.data ?? {};
  const retainedValue = usePreviews(items.filter((row) => !row.branch && row.retained > 0 && !row.preview).map((row) => row.name));
  return (
    <ul>
      {items.map((row) => (row.branch ? <Branch key={`b${row.name}`} row={row} {...place} /> : <Leaf key={`t${row.name}`} row={row.preview ? row : { ...row, ...retainedValue(row.name) }} isLive={Boolean(row.preview)} {...place} />))}
      {more > 0 && <li class="rest hint">{count(more)} more. {level.more ? <button class="quiet" onClick={level.more}>Show more</button> : "Search to find them."}</li>}
    </ul>
  );
}

// label is the part of a name below its branch. A level may be empty.
const label = (name: string, branch: string): VNode => (name === branch ? <i class="muted">(empty)</i> : <bdi>{shown(name.slice(branch.length))}</bdi>);

const Figures = ({ row }: { row: TopicRow }): VNode => (
  <>
    <span class="number">{brief(row.messages)}<span class="hidden"> messages</span></span>
    <span class={`number ${row.rate ? "" : "muted"}`}>{brief(row.rate)}/s</span>
  </>
);

function Branch({ row, branch, params, isSmall }: { row: TopicRow } & Place): VNode {
  const hasTopic = params.topic?.startsWith(row.name) ?? false; // a link to a topic opens the way to it
  const [open, setOpen] = useState(hasTopic || (isSmall && row.name.split("/").length - 1 <= openLevels));
  return (
    <li>
      <div class="row">
        <span class="name">
          <button class="twist" aria-expanded={open} onClick={() => setOpen(!open)}>{label(row.name, branch)}</button>
          <small>{plural(row.topics, "topic")}</small>
        </span>
        <Figures row={row} />
      </div>
      {open && <Below branch={row.name} params={params} isSmall={isSmall} />}
    </li>
  );
}

function Below(place: Place): VNode {
  return <Rows level={useLevel({ branch: place.branch, sort: place.params.sort }, 1500)} {...place} />;
}

// Leaf is the row of a topic. With isLive its value is the last one published, which need not be the retained one.
const Leaf = ({ row, isLive, branch, params }: { row: TopicRow; isLive: boolean } & Place): VNode => (
  <li>
    <div class={`row ${row.name === params.topic ? "current" : ""}`}>
      <span class="name leaf">
        <a href={href("topics", undefined, { ...params, ...otherTopic(row.name) })} aria-current={row.name === params.topic ? "true" : undefined}>{label(row.name, branch)}</a>
        {row.retained > 0 && !isLive && <Badge>retained</Badge>}
        {row.preview && namedReadings(row).size === 0 && <small class="preview">{shown(row.preview)}</small>}
        {row.retained > 0 && isLive && <Badge>has a retained message</Badge>}
      </span>
      <Figures row={row} />
      {row.preview && <PreviewValues row={row} />}
    </div>
  </li>
);

// namedReadings is empty if the payload is one value, or no document.
const namedReadings = (row: TopicRow): Map<string, MessageReading> => latestOf({ ...row.readings, items: row.readings?.items?.filter((r) => r.field !== "") });

const maxPreviewValues = 8;

function PreviewValues({ row }: { row: TopicRow }): VNode | null {
  const readings = namedReadings(row);
  const all = measured([...readings.keys()]);
  const fields = all.slice(0, maxPreviewValues);
  const nameOf = namesOf(fields);
  return fields.length === 0 ? null : (
    <p class="values">
      {fields.map((f) => <span key={f}><bdi>{nameOf(f)}</bdi> <b><bdi>{textOf(readings.get(f)!)}</bdi></b>{" "}</span>)}
      {(all.length > fields.length || row.readings?.cut) && <span>…</span>}
    </p>
  );
}
