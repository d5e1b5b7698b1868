// Times and sentences from the API.
import type { VNode } from "preact";
import { shown } from "./decode.ts";
import { seconds } from "./format.js";
import type { Moment } from "./model.ts";
import { Notice } from "./parts.jsx";

export const date = (time: string): string => new Date(time).toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "short" });

export const dateAndSeconds = (time = ""): string => new Date(time).toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "medium" });

// exact shows a name with the spaces at its ends, which make it another name.
export const exact = (name: string, length = 1000): string => shown(name, length).replace(/^ +| +$/g, (spaces) => "␣".repeat(spaces.length));

// Ago takes the age from the node, because the browser's clock may be wrong.
export const Ago = ({ moment, dated, none = "never" }: { moment?: Moment; dated?: boolean; none?: string }): VNode => (!moment ? <span class="muted">{none}</span> : (
  <>
    <time class="time" dateTime={moment.time} title={date(moment.time)}>{moment.ago_seconds < 1 ? "now" : `${seconds(moment.ago_seconds)} ago`}</time>
    {dated && <> <span class="muted time">({date(moment.time)})</span></>}
  </>
));

// Prose shows a node's sentences. Commands stand between backticks, but not within quotes, which have what clients chose.
export const Prose = ({ text }: { text: string }): VNode => (
  <>{shown(text, 10_000).split(/("(?:[^"\\]|\\.)*"|`shoal [^`]+`)/).map((part, i) => (i % 2 && part.startsWith("`") ? <code key={i}>{part.slice(1, -1)}</code> : part))}</>
);

const sentence = (text: string): string => text.replace(/^[a-z](?=[a-z]* )/, (c) => c.toUpperCase()).replace(/\.?$/, ".");

// notes shows the warnings of an answer, which has one on each line. It leaves out those that the page has said.
export const notes = (note = "", said = ""): VNode => (
  <>{note.split("\n").filter((line) => !said.includes(line)).map((line, i) => <Notice key={i}><Prose text={sentence(line)} /></Notice>)}</>
);
