// Draws numbers of topics over time.
import type { VNode } from "preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { axisOf, colour, useColours } from "./chart.jsx";
import { seconds } from "./format.js";
import { type Bounds, boundsText, figure } from "./numbers.ts";
import type { Point } from "./points.ts";

export interface Line {
  label: string;
  // colour is a variable of style.css.
  colour: string;
  points: Point[];
  // faults are the times of samples that were no number.
  faults: number[];
  // unwatched has a time in each pause of which messages may be missing.
  unwatched: number[];
}

interface Props {
  title: string;
  lines: Line[];
  // bounds are the thresholds of the field, if it has any.
  bounds?: Bounds;
  from: number;
  to: number;
  zoom: (from: number, to: number) => void;
}

const height = 220;
const minDrag = 8; // pixels
const maxDots = 40;
// A line breaks at a pause that is so many times as long as the usual one between its samples, and between its points.
const [sampleGaps, pointGaps] = [10, 2];

// An axis has fewer digits than a number can have, which hides the errors of its arithmetic.
const axisDigits = 15;
const meanDigits = 5;

const valueOf = (p?: Point): string => (p ? figure(p.mean, p.min < p.max ? meanDigits : undefined) : "–");

export const moment = (time: number): string => new Date(time).toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "medium" });

export const spanText = (span: number): string => (span < 1000 ? `${span} ms` : seconds(span / 1000));

// Plot draws each line as its means, in a band from its minima to its maxima. The highest and the lowest sample have a dot.
export function Plot({ title, lines, bounds, from, to, zoom }: Props): VNode {
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(undefined);
  const [pointed, setPointed] = useState<number>(); // the time under the pointer
  const data = useMemo(() => columns(lines), [lines]);
  const latest = useRef({ lines, from, to, zoom });
  latest.current = { lines, from, to, zoom };
  const colours = useColours();
  const thresholds = [bounds?.min, bounds?.max].filter((n) => n !== undefined);
  useLayoutEffect(() => {
    const element = box.current!;
    const axis = axisOf(element);
    const strokes = lines.map((l) => colour(element, l.colour));
    const red = colour(element, "--bad");
    const translucent = (stroke: string, alpha: number): string => stroke.replace(")", `, ${alpha})`);
    const u = new uPlot({
      width: element.clientWidth,
      height,
      ms: 1,
      padding: [8, 24, 0, 0],
      legend: { show: false },
      cursor: { y: false, drag: { x: false, y: false }, points: { show: false } },
      scales: { x: { range: () => [latest.current.from, latest.current.to] }, y: { range: (_, min, max) => around(min, max, thresholds) } },
      axes: [
        { ...axis, space: 76, size: 28, values: (_u, times, _axis, _space, step) => times.map((t) => mark(t, step)) },
        { ...axis, values: (_, values) => values.map((v) => figure(v, axisDigits)), size: (_, texts: string[] | null) => Math.max(44, ...(texts ?? []).map((t) => 7 * t.length + 16)) },
      ],
      series: [{}, ...strokes.flatMap((stroke, n): uPlot.Series[] => {
        const dot = { show: false, size: 5, stroke, fill: stroke };
        const edge = (sign: number): uPlot.Series => (
          { stroke: translucent(stroke, 0.6), width: 1, points: { ...dot, filter: (u, i) => peak(u.data[i] ?? [], sign) } }
        );
        return [{ stroke, width: 1.75, points: { ...dot, filter: (u, i) => dots(u.data[i] ?? [], latest.current.lines[n]?.points.length ?? 0) } }, edge(1), edge(-1)];
      })],
      bands: strokes.map((stroke, n) => ({ series: [3 * n + 2, 3 * n + 3], fill: translucent(stroke, 0.2) })),
      hooks: { draw: [(own) => drawThresholds(own, thresholds, red)], setCursor: [({ cursor: { left = -1 } }) => setPointed(left < 0 ? undefined : plot.current?.posToVal(left, "x"))] },
    }, data, element);
    onDrag(u, (a, b) => latest.current.zoom(a, b));
    const resized = new ResizeObserver(() => u.setSize({ width: element.clientWidth, height }));
    resized.observe(element);
    plot.current = u;
    return () => {
      resized.disconnect();
      u.destroy();
    };
  }, [colours, lines.map((l) => l.colour).join(), thresholds.join()]);
  useLayoutEffect(() => plot.current?.setData(data), [data, from, to]);

  const shown = lines.map((l) => (pointed === undefined ? l.points.at(-1) : nearest(l.points, pointed, (to - from) / 20)));
  return (
    <>
      <div ref={box} class="plot" role="img" aria-label={`${title}: ${lines.map((l, n) => `${l.label} ${valueOf(shown[n])}`).join(", ")}`} />
      <ul>
        {lines.map((l, n) => {
          const p = shown[n];
          return (
            <li key={n}>
              <i class="swatch" style={{ background: `var(${l.colour})` }} /><bdi>{l.label}</bdi> <b>{valueOf(p)}</b>
              {p && p.min < p.max && ` (mean of ${figure(p.min)} to ${figure(p.max)})`}
              {p && <> <span class="time">{p.span ? `in the ${spanText(p.span)} from` : "at"} {moment(p.time)}</span></>}
            </li>
          );
        })}
        {bounds && thresholds.length > 0 && <li><i class="swatch threshold" />Limit <b>{boundsText(bounds)}</b></li>}
      </ul>
    </>
  );
}

function nearest(points: Point[], time: number, within: number): Point | undefined {
  let best: Point | undefined;
  for (const p of points) if (Math.abs(p.time - time) <= within) [best, within] = [p, Math.abs(p.time - time)];
  return best;
}

const median = (numbers: number[]): number => numbers.toSorted((a, b) => a - b)[(numbers.length - 1) >> 1] ?? 0;

// breaks returns the pauses through which no line may be drawn: the long ones, and those that may have a fault or were not watched.
function breaks({ points, faults, unwatched }: Line): { from: number; to: number }[] {
  const pauses = points.slice(1).map((p, i) => ({ from: points[i]!.time, to: p.time, end: Math.floor(p.time) + (p.span ?? 1) }));
  const usual = Math.max(median(pauses.map((p) => p.to - p.from)), 1000);
  const longest = usual * Math.max(sampleGaps / median(points.map((p) => p.count)), pointGaps);
  const times = [...faults, ...unwatched].sort((a, b) => a - b);
  let next = 0; // the first fault that is not before the pause
  return pauses.filter((p) => {
    while ((times[next] ?? Infinity) < Math.floor(p.from)) next++;
    return p.to - p.from > longest || (times[next] ?? Infinity) < p.end;
  });
}

// columns returns all times, and then mean, maximum and minimum of each line. uPlot draws across undefined, and at null it
// leaves out only the part between the neighbouring times. So all times of a break are null, also those of other lines.
function columns(lines: Line[]): uPlot.AlignedData {
  const silent = lines.map(breaks);
  const times = [...new Set([...lines.flatMap((l) => l.points.map((p) => p.time)), ...silent.flat().map((s) => (s.from + s.to) / 2)])].sort((a, b) => a - b);
  return [times, ...lines.flatMap(({ points }, n) => {
    const [byTime, begins] = [new Map(points.map((p) => [p.time, p])), new Set(silent[n]!.map((s) => s.from))];
    let between: null | undefined;
    const all = times.map((t) => {
      if (byTime.has(t)) between = begins.has(t) ? null : undefined;
      return byTime.get(t) ?? between;
    });
    return (["mean", "max", "min"] as const).map((key) => all.map((p) => p && p[key]));
  })];
}

type Column = ArrayLike<number | null | undefined>;

// peak returns the place of the highest value, or with the sign -1 of the lowest.
function peak(values: Column, sign: number): number[] {
  const signed = Array.from(values, (v) => (typeof v === "number" ? sign * v : -Infinity));
  const place = signed.reduce((best, v, i) => (v > signed[best]! ? i : best), 0);
  return typeof values[place] === "number" ? [place] : [];
}

// dots returns the places that get a dot: all if there are few, and otherwise those that no line touches.
function dots(values: Column, count: number): number[] {
  const places = Array.from(values, (_, i) => i).filter((i) => values[i] !== undefined);
  const isNumber = (k: number): boolean => typeof values[places[k] ?? -1] === "number";
  return places.filter((_, k) => isNumber(k) && (count <= maxDots || (!isNumber(k - 1) && !isNumber(k + 1))));
}

// around returns what the y axis shows: only the values and their thresholds, so that changes can be seen.
function around(low: number | null, high: number, thresholds: number[]): [number, number] {
  const all = low === null || !Number.isFinite(low) ? thresholds : [low, high, ...thresholds];
  if (all.length === 0) return [0, 1];
  const [min, max] = [Math.min(...all), Math.max(...all)];
  const room = max > min ? Math.max((max - min) * 0.1, Math.abs(max) * 1e-12) : Math.abs(max) * 0.1 || 1;
  return [min - room, max + room];
}

function drawThresholds(u: uPlot, thresholds: number[], stroke: string): void {
  const { ctx, bbox } = u;
  ctx.save();
  ctx.strokeStyle = stroke;
  ctx.lineWidth = 1.5 * uPlot.pxRatio;
  ctx.setLineDash([6 * uPlot.pxRatio, 4 * uPlot.pxRatio]);
  for (const y of thresholds.map((n) => u.valToPos(n, "y", true))) {
    ctx.beginPath();
    ctx.moveTo(bbox.left, y);
    ctx.lineTo(bbox.left + bbox.width, y);
    ctx.stroke();
  }
  ctx.restore();
}

// mark labels the time axis, whose marks are step apart. Midnight has the date.
function mark(time: number, step: number): string {
  const t = new Date(time);
  if (step >= 28 * 86_400_000) return t.toLocaleDateString("en-GB", { month: "short", year: "numeric" });
  if (step >= 86_400_000 || new Date(time).setHours(0, 0, 0, 0) === time) return t.toLocaleDateString("en-GB", { day: "numeric", month: "short" });
  return t.toLocaleTimeString("en-GB", { hour: "2-digit", minute: "2-digit", second: step < 60_000 ? "2-digit" : undefined, fractionalSecondDigits: step < 1000 ? 2 : undefined });
}

// onDrag reports the times between which a mouse or a finger was dragged. uPlot itself knows only the mouse.
function onDrag(u: uPlot, dragged: (from: number, to: number) => void): void {
  let start: number | undefined;
  const place = (e: PointerEvent): number => Math.min(Math.max(e.clientX - u.over.getBoundingClientRect().left, 0), u.over.clientWidth);
  const select = (a: number, b: number): void => u.setSelect({ left: Math.min(a, b), width: Math.abs(a - b), top: 0, height: u.over.clientHeight }, false);
  const stop = (): void => {
    start = undefined;
    select(0, 0);
  };
  u.over.addEventListener("pointerdown", (e) => {
    if (e.button !== 0 || !e.isPrimary) return;
    start = place(e);
    u.over.setPointerCapture(e.pointerId);
  });
  u.over.addEventListener("pointermove", (e) => start !== undefined && select(start, place(e)));
  u.over.addEventListener("pointercancel", stop);
  u.over.addEventListener("pointerup", (e) => {
    const [a, b] = [start ?? place(e), place(e)];
    stop();
    if (Math.abs(a - b) >= minDrag) dragged(u.posToVal(Math.min(a, b), "x"), u.posToVal(Math.max(a, b), "x"));
  });
}
