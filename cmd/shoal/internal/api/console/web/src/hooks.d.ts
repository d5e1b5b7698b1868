import type { Problem } from "./api.js";

export type RouteParams = Record<string, string | undefined>;

export interface Route {
  view: string;
  item?: string;
  params: RouteParams;
}

export interface Poll<T> {
  data?: T;
  error?: Problem;
  at?: number;
  reload: () => void;
}

export function usePoll<T>(load: (signal: AbortSignal) => Promise<T>, every: number, deps: unknown[]): Poll<T>;
export const separator: string;
export function paramsIn(query: string): RouteParams;
export function queryIn(params: RouteParams): string;
export function href(view: string, item?: string, params?: RouteParams): string;
export function useFilters(route: Route): { filters: RouteParams; set: (change: RouteParams) => void; type: (change: RouteParams) => void };
