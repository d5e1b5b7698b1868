// Rates of messages, for the overview and the traffic.
import type { VNode } from "preact";
import { get } from "./api.js";
import { Chart } from "./chart.jsx";
import { brief, clock, count } from "./format.js";
import { type Poll, usePoll } from "./hooks.js";
import type { TrafficSample } from "./model.ts";
import { Tile } from "./parts.jsx";

const perSecond = (n: number): string => `${brief(n)}/s`;

// useTraffic reads the last hour of one node, or of all if node is "".
export const useTraffic = (node: string): Poll<TrafficSample[]> =>
  usePoll(async (signal) => (await get("traffic", { node }, signal)).items, 5000, [node]);

// A sample is the present rate until three more are due.
const currentFor = 30_000;

// RateTiles shows the present rates. now is the node's time.
export function RateTiles({ samples, now }: { samples?: TrafficSample[]; now?: string }): VNode {
  const last = samples?.at(-1);
  const current = last && !last.losses_only && now && Date.parse(now) - Date.parse(last.time) < currentFor ? last : undefined;
  return (
    <>
      <Tile label="Messages in" value={current ? perSecond(current.received) : "–"} />
      <Tile label="Messages out" value={current ? perSecond(current.delivered) : "–"} note={current && current.lost > 0 && <span class="bad">{perSecond(current.lost)} lost</span>} />
    </>
  );
}

const series = [{ label: "Received", colour: "--series-1" }, { label: "Delivered", colour: "--series-2" }, { label: "Lost", colour: "--bad" }];

// Of the time before a node started, it knows only the losses.
export const measured = (samples: TrafficSample[], figure: "received" | "delivered"): (number | null)[] => samples.map((s) => (s.losses_only ? null : s[figure]));

export function MessagesChart({ samples = [] }: { samples?: TrafficSample[] }): VNode {
  const last = samples.at(-1);
  const lost = samples.reduce((sum, s) => sum + (s.lost_messages ?? 0), 0);
  return (
    <Chart title="Messages" format={perSecond} series={series} note={last && lost > 0 && <b class="bad">{count(lost)} lost in the hour to {clock(Date.parse(last.time))}</b>}
      data={[samples.map((s) => Date.parse(s.time) / 1000), measured(samples, "received"), measured(samples, "delivered"), samples.map((s) => s.lost)]} />
  );
}
