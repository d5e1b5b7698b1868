import type { ComponentChildren, InputHTMLAttributes, VNode } from "preact";
import type { Problem } from "./api.js";

export type Tone = "" | "good" | "warn" | "bad";

interface Parent {
  children?: ComponentChildren;
}

// List is what More needs of a list.
export interface List {
  items: unknown[];
  loading?: boolean;
  error?: Problem;
  missing?: string[];
  next?: boolean;
  more: () => void;
  reload: () => void;
}

export function Page(props: Parent & { title: string; intro?: ComponentChildren; actions?: ComponentChildren }): VNode;
export function Badge(props: Parent & { tone?: Tone }): VNode;
export function Notice(props: Parent & { tone?: Tone | "plain" }): VNode;
export function Stale(props: { error?: Problem; at?: number }): VNode;
export function Tile(props: { label: string; value: ComponentChildren; note?: ComponentChildren; tone?: Tone }): VNode;
export function Scroll(props: Parent & { label: string }): VNode;
export function Field(props: Parent & { label: string; class?: string }): VNode;
export function Text(props: InputHTMLAttributes<HTMLInputElement>): VNode;
export function Search(props: InputHTMLAttributes<HTMLInputElement>): VNode;
export function More(props: { list: List; none: string }): VNode;
export function Confirm(props: Parent & { title: string; action?: string; danger?: boolean; run?: () => Promise<ComponentChildren | void>; close: () => void }): VNode;
