import type { ComponentChildren, VNode } from "preact";

export function Chart(props: {
  title: string;
  series: { label: string; colour: string }[];
  data: [number[], ...(number | null)[][]];
  format: (n: number) => string;
  whole?: boolean;
  fit?: boolean;
  note?: ComponentChildren;
}): VNode;
