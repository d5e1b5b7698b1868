import type { ComponentChildren, VNode } from "preact";
import type uPlot from "uplot";

export function colour(element: HTMLElement, name: string): string;
export function useColours(): number;
export function axisOf(element: HTMLElement): uPlot.Axis;
export function Chart(props: {
  title: string;
  series: { label: string; colour: string }[];
  data: [number[], ...(number | null)[][]];
  format: (n: number) => string;
  whole?: boolean;
  note?: ComponentChildren;
}): VNode;
