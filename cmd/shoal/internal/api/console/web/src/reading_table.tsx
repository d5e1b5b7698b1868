// Rows of latest readings, as a table or as cards.
import type { VNode } from "preact";
import { useRef } from "preact/hooks";
import { shown } from "./decode.ts";
import { fieldsOf, fullName, measured, namesOf, rowName, usualFields } from "./fields.ts";
import { useFit } from "./fit.ts";
import { count, plural, seconds } from "./format.js";
import { href } from "./hooks.js";
import type { ReadingList, ReadingRow, ReadingValue } from "./model.ts";
import type { Bounds } from "./numbers.ts";
import { Badge } from "./parts.jsx";
import { moment } from "./plot.tsx";
import { captionOf, Cell, type Column } from "./reading_cell.tsx";
import { type Sorting, Th } from "./table.tsx";

// ChartOf names a field as its topic has it, whatever its row is.
export type ChartOf = Record<"topic" | "device" | "field", string>;

export const chartOf = (r: ReadingRow, v: ReadingValue): ChartOf => ({ topic: v.topic ?? r.topic, device: r.device ?? "", field: v.topic === undefined ? v.field : v.topic_field ?? "" });
export const isSameChart = (a: ChartOf, b?: ChartOf): boolean => a.topic === b?.topic && a.device === b.device && a.field === b.field;

type Link = (chart: ChartOf) => string;

const isOutside = (r: ReadingRow): boolean => r.values.some((v) => v.outside);
const isUnchecked = (r: ReadingRow): boolean => r.values.some((v) => v.unchecked);

// problemsBeside returns the marked values that have no column, those outside their limits first.
const problemsBeside = (r: ReadingRow, fields: string[]): ReadingValue[] =>
  r.values.filter((v) => (v.outside ?? v.unchecked) && !fields.includes(v.field)).sort((a, b) => Number(b.outside ?? 0) - Number(a.outside ?? 0));

interface Props {
  list: ReadingList;
  fields: string[];
  limits: Map<string, Bounds>;
  units: Map<string, string>;
  sorting: Sorting;
  chosen?: ChartOf;
  link: Link;
  isWall: boolean;
  // noun is what a row is called.
  noun: string;
}

export function ReadingTable({ list, fields, limits, units, sorting, chosen, link, isWall, noun }: Props): VNode {
  const rows = list.items;
  const box = useRef<HTMLDivElement>(null);
  const hasOthers = rows.some((r) => problemsBeside(r, fields).length > 0);
  const fit = useFit(box, isWall, rows.filter((r) => isOutside(r) || isUnchecked(r)).length, JSON.stringify([fields, hasOthers]));
  const nameOf = namesOf([...new Set([...fields, ...limits.keys()])]);
  const major = limits.size > 0 ? limits : new Set(fields.slice(0, 2));
  const columnOf = (f: string): Column => ({ name: nameOf(f), bounds: limits.get(f), unit: units.get(f), isMinor: !major.has(f) });
  return (
    <>
      <div ref={box} class="sheet">
        <table class="readings" aria-label="Readings">
          <thead>
            <tr>
              <Th table={sorting} by="topic">Topic</Th>
              <Th table={sorting} by="age" class="age">Age</Th>
              {fields.map((f) => (
                <Th key={f} table={sorting} by={`field:${f}`} class={major.has(f) ? "" : "minor"}>
                  <bdi title={fullName(f)}>{nameOf(f)}</bdi>{limits.has(f) && <small> {captionOf(columnOf(f))}</small>}
                </Th>
              ))}
              {hasOthers && <th scope="col" class="others">Other fields</th>}
            </tr>
          </thead>
          <tbody>
            {rows.map((r) => <Row key={rowName(r)} row={r} fields={fields} columnOf={columnOf} link={link} hasOthers={hasOthers} chosen={chosen} />)}
          </tbody>
        </table>
      </div>
      {isWall && <OutOfView list={list} noun={noun} shown={rows.slice(0, fit.shown)} isBrief={fit.isBrief} />}
    </>
  );
}

const maxCardFields = 8;

// ReadingCards shows each row with the chosen fields, or else with its own usual ones.
export const ReadingCards = ({ rows, fields: chosen, limits, units, link }: Pick<Props, "limits" | "units" | "link"> & { rows: ReadingRow[]; fields?: string[] }): VNode => (
  <table class="readings cards" aria-label="Readings">
    <tbody>
      {rows.map((r) => {
        const fields = chosen?.slice(0, maxCardFields) ?? usualFields([r]);
        const nameOf = namesOf([...new Set([...fields, ...limits.keys()])]);
        const columnOf = (f: string): Column => ({ name: nameOf(f), bounds: limits.get(f), unit: units.get(f) });
        return <Row key={rowName(r)} row={r} fields={fields} columnOf={columnOf} link={link} hasOthers={limits.size > 0} further={(chosen ?? measured(fieldsOf([r]))).length - fields.length} />;
      })}
    </tbody>
  </table>
);

interface RowProps {
  row: ReadingRow;
  fields: string[];
  columnOf: (field: string) => Column;
  link: Link;
  chosen?: ChartOf;
  // hasOthers: the table has a column for marked values of other fields.
  hasOthers?: boolean;
  // further is the number of fields that a card leaves out.
  further?: number;
}

const maxOthers = 3;

function Row({ row: r, fields, columnOf, link, chosen, hasOthers, further = 0 }: RowProps): VNode {
  const cell = (v: ReadingValue): VNode => (
    <Cell key={v.field} value={v} row={r} column={columnOf(v.field)} link={link(chartOf(r, v))} isChosen={isSameChart(chartOf(r, v), chosen)} />
  );
  const isGroup = r.values.some((v) => v.topic !== undefined && v.topic !== r.topic);
  const others = problemsBeside(r, fields);
  const badge = r.offline ? "offline" : r.stale ? "stale" : r.reading && "still reading";
  return (
    <tr class={[r.stale && "stale", isOutside(r) ? "alarm" : isUnchecked(r) && "unsure"].filter(Boolean).join(" ")}>
      <th scope="row">
        <a class="id" href={href("topics", undefined, isGroup ? { filter: `${r.topic}/#` } : { topic: r.topic })}><TopicName topic={rowName(r)} /></a>
        {r.description && <> <bdi class="description">{shown(r.description, 100)}</bdi></>}
        {r.cut && <> <Badge>fields left out</Badge></>}
      </th>
      <td class="age" title={moment(Date.parse(r.time))}>{badge && <Badge tone={r.stale ? "warn" : ""}>{badge}</Badge>} {r.age_seconds < 1 ? "now" : seconds(r.age_seconds)}</td>
      {fields.map((f) => {
        const value = r.values.find((v) => v.field === f);
        return <td key={f} class={`${value ? "cell" : "none"} ${columnOf(f).isMinor ? "minor" : ""}`}>{value && cell(value)}</td>;
      })}
      {hasOthers && (
        <td class={others.length ? "others" : "none"}>
          <div>{others.slice(0, maxOthers).map(cell)}{others.length > maxOthers && <small>and {count(others.length - maxOthers)} more</small>}</div>
        </td>
      )}
      {further > 0 && <td class="further">and {plural(further, "more field")}</td>}
    </tr>
  );
}

// TopicName breaks only behind a slash or before the device, where it can.
const TopicName = ({ topic }: { topic: string }): VNode => <>{shown(topic).split(/(?<=\/)|(?=#)/).map((level, i) => <span key={i}>{level}</span>)}</>;

// OutOfView says what a wall has no room for. Nobody scrolls there.
function OutOfView({ list, noun, shown, isBrief }: { list: ReadingList; noun: string; shown: ReadingRow[]; isBrief: boolean }): VNode {
  const rest = (all: number, has: (r: ReadingRow) => unknown): number => all - shown.filter(has).length;
  const topics = list.topics - shown.length;
  const marks = ([
    [rest(list.outside, isOutside), "outside limits", "bad"],
    [rest(list.unchecked, (r) => isUnchecked(r) || r.reading), "cannot be checked", "unsure"],
    [rest(list.stale, (r) => r.stale), "stale", "warn"],
  ] as const).filter(([n]) => n > 0);
  return (
    <p class="beyond">
      {topics > 0 && <>{plural(topics, `more ${noun}`)} out of view{marks.map(([n, text, tone], i) => <>{i ? ", " : ": "}<b class={tone}>{count(n)} {text}</b></>)}. </>}
      {isBrief && "Some columns are out of view."}
    </p>
  );
}
