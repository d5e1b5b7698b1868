// Fits a table of readings to its box, so that no edge cuts a number. Only the browser knows how wide a text is, so this
// tries layouts and measures them. The classes are those of readings.css.
import type { RefObject } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";

interface Layout {
  // form is a table, a "tight" one without small charts, or "cards". A "brief" one has only the columns that matter most.
  form: string;
  scale: number;
  // isEnough: it is taken if it shows any row, because the next ones give up more than they gain.
  isEnough?: boolean;
}

const scaled = (...forms: string[]): Layout[] => [1, 0.85, 0.7].flatMap((scale) => forms.map((form) => ({ form, scale })));
const lastIsEnough = (layouts: Layout[]): Layout[] => layouts.map((l, i) => ({ ...l, isEnough: i === layouts.length - 1 }));

// These are in the order of preference.
const pageLayouts = ["", "tight", "cards"].map((form): Layout => ({ form, scale: 1, isEnough: true }));
const wallLayouts = [...lastIsEnough(scaled("", "tight")), ...scaled("cards"), ...lastIsEnough(scaled("tight brief")), ...scaled("cards brief")];

// Numbers get longer and shorter, so a roomier layout is tried again only after this time.
const settleTime = 30_000;

export interface Fit {
  // shown is the number of rows in view.
  shown: number;
  // isBrief: some columns are out of view.
  isBrief: boolean;
}

// measure applies a layout, and returns how many rows are whole in the box: none if the table is too wide.
function measure(box: HTMLElement, table: HTMLTableElement, { form, scale }: Layout): number {
  table.className = `readings ${form}`;
  table.style.setProperty("--scale", String(scale));
  if (!form.includes("cards") && table.offsetWidth > box.clientWidth) return 0;
  const rows = [...table.tBodies[0]!.rows];
  const bottom = box.getBoundingClientRect().bottom;
  const firstCut = rows.findIndex((r) => r.getBoundingClientRect().bottom > bottom + 0.1);
  return firstCut < 0 ? rows.length : firstCut;
}

// useFit lays out the table in box after each render. On a wall the box has a fixed height: rows beyond it are hidden, and
// the layout gets denser if that shows the first `urgent` rows. A change of `columns` starts from the best layout.
export function useFit(box: RefObject<HTMLElement | null>, isWall: boolean, urgent: number, columns: string): Fit {
  const [shown, setShown] = useState(0);
  const [isBrief, setBrief] = useState(false);
  const [, setResizes] = useState(0);
  const settled = useRef({ key: "", index: 0, at: 0 });
  useLayoutEffect(() => {
    const resized = new ResizeObserver(() => setResizes((n) => n + 1));
    resized.observe(box.current!);
    return () => resized.disconnect();
  }, []);
  useLayoutEffect(() => {
    const element = box.current!;
    const table = element.querySelector("table")!;
    const layouts = isWall ? wallLayouts : pageLayouts;
    const key = JSON.stringify([innerWidth, isWall && [element.clientHeight, urgent], columns]);
    const isSettled = settled.current.key === key && performance.now() - settled.current.at < settleTime;
    let index = (isSettled ? settled.current.index : 0) - 1;
    let whole;
    do whole = measure(element, table, layouts[++index]!);
    while (index < layouts.length - 1 && whole < (layouts[index]!.isEnough ? 1 : Math.max(urgent, 1)));
    if (!isSettled || index !== settled.current.index) settled.current = { key, index, at: performance.now() };
    for (const [i, row] of [...table.tBodies[0]!.rows].entries()) row.toggleAttribute("data-beyond", isWall && i >= whole);
    setShown(whole);
    setBrief(layouts[index]!.form.includes("brief"));
  });
  return { shown, isBrief };
}
