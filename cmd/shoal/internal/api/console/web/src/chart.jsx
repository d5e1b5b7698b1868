import { useLayoutEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { clock } from "./format.js";

// colour returns a colour of style.css as a canvas wants it.
export function colour(element, name) {
  const probe = element.appendChild(document.createElement("i"));
  probe.style.color = `var(${name})`;
  const value = getComputedStyle(probe).color;
  probe.remove();
  return value;
}

// useColours changes when the colours do, which a canvas does not notice.
export function useColours() {
  const [colours, setColours] = useState(0);
  useLayoutEffect(() => {
    const changed = () => setColours((n) => n + 1);
    const dark = matchMedia("(prefers-color-scheme: dark)");
    dark.addEventListener("change", changed);
    addEventListener("themechange", changed);
    return () => {
      dark.removeEventListener("change", changed);
      removeEventListener("themechange", changed);
    };
  }, []);
  return colours;
}

const font = "12px system-ui, sans-serif";

export const axisOf = (element) => ({ font, stroke: colour(element, "--muted"), grid: { stroke: colour(element, "--line"), width: 1 }, ticks: { show: false } });

const steps = [1, 5, 10, 30, 60, 120, 300, 600, 900, 1800, 3600, 10800, 21600, 86400]; // seconds between marks of the time axis
const powers = Array.from({ length: 16 }, (_, n) => 10 ** n);

// Chart draws figures over time. data has the times in seconds, and then one array for each of
// series. A line breaks at null. With whole the figures are whole numbers.
export function Chart({ title, series, data, format, whole, note }) {
  const box = useRef();
  const plot = useRef();
  const [pointed, setPointed] = useState(null); // the index under the pointer
  const colours = useColours();
  useLayoutEffect(() => {
    const element = box.current;
    const height = 180;
    const axis = axisOf(element);
    const u = new uPlot({
      width: element.clientWidth,
      height,
      padding: [8, 28, 0, 0],
      legend: { show: false },
      cursor: { drag: { x: false, y: false }, points: { size: 6 } },
      scales: { x: { range: (u) => period(u.data[0]) }, y: { range: (_u, _min, max) => [0, max > 0 ? max * 1.1 : 1] } },
      axes: [
        { ...axis, values: (_, times) => times.map((t) => clock(t * 1000)), space: 80, size: 28, incrs: steps },
        { ...axis, values: (_, values) => values.map(format), size: (_, texts) => Math.max(72, ...(texts ?? []).map((t) => 7 * t.length + 16)), ...(whole && { incrs: [1, 2, 5].flatMap((n) => powers.map((p) => n * p)).sort((a, b) => a - b) }) },
      ],
      series: [{}, ...series.map((s) => ({ stroke: colour(element, s.colour), width: 1.75, points: { show: false, size: 4, fill: colour(element, s.colour), filter: (u, i) => isolated(u.data[i]) } }))],
      hooks: { setCursor: [(u) => setPointed(u.cursor.idx ?? null)] },
    }, data, element);
    const resized = new ResizeObserver(() => u.setSize({ width: element.clientWidth, height }));
    resized.observe(element);
    plot.current = u;
    return () => {
      resized.disconnect();
      u.destroy();
    };
  }, [colours]);
  useLayoutEffect(() => plot.current.setData(data), data); // new figures come in new arrays

  const i = pointed ?? data[0].length - 1;
  const value = (n) => (data[n + 1][i] == null ? "–" : format(data[n + 1][i]));
  const canvas = <div ref={box} class="plot" role="img" aria-label={`${title}: ${series.map((s, n) => `${s.label} ${value(n)}`).join(", ")}`} />;
  return (
    <figure class="card chart">
      <figcaption>
        <h2>{title}</h2>
        <ul>{series.map((s, n) => <li key={s.label}><i class="swatch" style={{ background: `var(${s.colour})` }} />{s.label} <b>{value(n)}</b></li>)}{note && <li>{note}</li>}</ul>
      </figcaption>
      {canvas}
    </figure>
  );
}

// isolated returns the places of the figures that no line touches.
const isolated = (values) => values.flatMap((v, i) => (v != null && values[i - 1] == null && values[i + 1] == null ? [i] : []));

// period returns what the time axis shows: at least ten seconds.
function period(times) {
  const end = times.at(-1) ?? Date.now() / 1000;
  return [Math.min(times[0] ?? end, end - 10), end];
}
