// Rows of latest readings, as a table or as cards.
import type { VNode } from "preact";
import { get, type Params } from "./api.js";
import { fromBase64, shown } from "./decode.ts";
import { seconds } from "./format.js";
import { href, type Poll, usePoll } from "./hooks.js";
import type { ReadingList, ReadingRow, ReadingTrend, ReadingValue } from "./model.ts";
import { Badge, Notice, Scroll } from "./parts.jsx";
import { figure, moment } from "./plot.tsx";
import { may } from "./role.ts";
import { type Sorting, Th } from "./table.tsx";
import { isBookkeeping } from "./values.ts";

// useReadings asks only if the role may read them. data is null otherwise.
export const useReadings = (query: Params, every: number): Poll<ReadingList | null> =>
  usePoll((signal) => (may("read") ? get("readings", query, signal) : Promise.resolve(null)), every, [JSON.stringify(query)]);

export const columnName = (field: string): string => (field === "" ? "value" : shown(field.replace(/\\(.)/g, "$1"), 60));

export const fieldsOf = (rows: ReadingRow[]): string[] => [...new Set(rows.flatMap((r) => r.values.map((v) => v.field)))];

const maxUsualColumns = 8;

// usualFields are the columns until the viewer chooses: what is measured comes before texts. If topics differ, a few more
// columns keep their rows from being blank.
export function usualFields(rows: ReadingRow[]): string[] {
  const all = fieldsOf(rows);
  const measured = all.filter((f) => !isBookkeeping(f));
  const numbers = new Set(rows.flatMap((r) => r.values.filter((v) => v.number !== undefined).map((v) => v.field)));
  const usual = (measured.length ? measured : all).sort((a, b) => Number(numbers.has(b)) - Number(numbers.has(a))).slice(0, maxUsualColumns);
  for (const r of rows) {
    if (r.values.length > 0 && usual.length < 1.5 * maxUsualColumns && !r.values.some((v) => usual.includes(v.field))) usual.unshift(...usualFields([r]).slice(0, 1));
  }
  return usual;
}

interface Props {
  rows: ReadingRow[];
  // Without fields, each row is a card with its own usual ones.
  fields?: string[];
  // captions has a note for the head of a column.
  captions?: Map<string, string>;
  sorting?: Sorting;
  chosen?: { topic?: string; field?: string };
  // link leads to the chart of a field.
  link: (topic: string, field: string) => string;
}

export function ReadingTable({ rows, fields, captions, sorting, chosen, link }: Props): VNode {
  const isText = (field: string): boolean => rows.every((r) => r.values.every((v) => v.field !== field || v.number === undefined));
  return (
    <Scroll label="Readings">
      <table class={`readings ${fields ? "" : "cards"}`}>
        {fields && sorting && (
          <thead>
            <tr>
              <Th table={sorting} by="topic">Topic</Th>
              <Th table={sorting} by="age" class="age">Age</Th>
              {fields.map((f) => (
                <Th key={f} table={sorting} by={`field:${f}`} class={isText(f) ? "" : "measured"}><bdi>{columnName(f)}</bdi>{captions?.has(f) && <small> {captions.get(f)}</small>}</Th>
              ))}
            </tr>
          </thead>
        )}
        <tbody>
          {rows.map((r) => (
            <tr key={r.topic} class={[r.stale && "stale", r.values.some((v) => v.outside) && "alarm"].filter(Boolean).join(" ")}>
              <th scope="row"><a class="id" href={href("topics", undefined, { topic: r.topic })}><TopicName topic={r.topic} /></a></th>
              <td class="age" title={moment(Date.parse(r.time))}>{r.stale && <Badge tone="warn">stale</Badge>} {r.age_seconds < 1 ? "now" : seconds(r.age_seconds)}</td>
              {(fields ?? usualFields([r])).map((f) => {
                const value = r.values.find((v) => v.field === f);
                return <td key={f} class={value ? "cell" : "none"}>{value && <Cell value={value} link={link(r.topic, f)} isChosen={chosen?.topic === r.topic && chosen.field === f} />}</td>;
              })}
            </tr>
          ))}
        </tbody>
      </table>
    </Scroll>
  );
}

// TopicName breaks only behind a slash, where it can.
const TopicName = ({ topic }: { topic: string }): VNode => <>{shown(topic).split(/(?<=\/)/).map((level, i) => <span key={i}>{level}</span>)}</>;

const digits = new Intl.NumberFormat("en", { maximumSignificantDigits: 6, maximumFractionDigits: 0, roundingPriority: "morePrecision" });

function Cell({ value: v, link, isChosen }: { value: ReadingValue; link: string; isChosen: boolean }): VNode {
  const label = <small class="label"><bdi>{columnName(v.field)}</bdi></small>;
  const age = v.age_seconds !== undefined && <small class="own-age">{seconds(v.age_seconds)} ago</small>;
  if (v.number === undefined) return <span class="value text">{label}<bdi>{shown(v.text ?? "")}</bdi>{age}</span>;
  const t = v.trend;
  return (
    <a class={`value ${v.outside ? "alarm" : ""}`} href={link} aria-current={isChosen ? "true" : undefined}
      title={t && `${figure(t.min, digits)} to ${figure(t.max, digits)} in samples of ${seconds(t.seconds)}`}>
      {label}<b>{v.text ?? figure(v.number, digits)}</b>{v.outside && <span class="hidden"> outside its limits</span>}
      <Sparkline trend={t} />{age}
    </a>
  );
}

function Sparkline({ trend }: { trend?: ReadingTrend }): VNode {
  const heights = fromBase64(trend?.heights_base64);
  const points = Array.from(heights, (h, i) => `${(100 * i / (heights.length - 1)).toFixed(1)},${255 - h}`);
  return (
    <svg class="spark" viewBox="0 0 100 255" preserveAspectRatio="none" aria-hidden="true">
      {trend && <><path class="area" d={`M0,290L${points.join("L")}L100,290Z`} /><path d={`M${points.join("L")}`} /><path class="end" d={`M${points.at(-1)}h0`} /></>}
    </svg>
  );
}

// Gaps says why topics may be missing.
export const Gaps = ({ list }: { list: ReadingList }): VNode => (
  <>
    {list.problems?.map((p) => <Notice key={p} tone="bad">Readings are missing or out of date: {shown(p, 500)}.</Notice>)}
    {list.full && <Notice>The histories have more topics than the node has memory for, so some are missing.</Notice>}
    {list.items.some((r) => r.cut) && <Notice>Some topics have more fields than a row holds, which is at most 32. Limits do not apply to the others.</Notice>}
    {list.searching_before && <p class="hint searching" role="status">Still searching for topics that stopped before {moment(Date.parse(list.searching_before))}…</p>}
  </>
);

// SomeReadings shows the first readings of a query on another page, if there are any.
export function SomeReadings({ query, limit }: { query: { client?: string }; limit: number }): VNode | null {
  const { data, error } = useReadings({ ...query, limit }, 3000);
  if (!data || (data.items.length === 0 && !(query.client && (data.searching_before ?? data.problems)))) return null;
  return (
    <section class={`some-readings ${error ? "old" : ""}`}>
      <div class="section"><h2>Readings</h2><a href={href("readings", undefined, query)}>{data.more ? `All ${data.topics.toLocaleString("en")} topics` : "Open as a page"}</a></div>
      <Gaps list={query.client ? data : { ...data, searching_before: undefined }} />
      {data.items.length > 0 && <ReadingTable rows={data.items} link={(topic, field) => href("readings", undefined, { ...query, topic, field })} />}
    </section>
  );
}
