// A view is the link of the page of readings: its topics, rows, columns and thresholds.
import type { Params } from "./api.js";
import { paramsIn, queryIn, type Route, type RouteParams, separator } from "./hooks.js";
import { listOf } from "./links.ts";

export const usualStale = "5m";
// usualWindow is that of the API, if the view has none.
export const usualWindow = "5m";

// These are limits of the API.
export const maxFields = 256;
export const maxRows = 1000;

// filterOf undoes what happens to a link that was typed: + arrives as a space.
const filterOf = (text: string): string => text.replace(/(?<=^|\/) (?=[/#]|$)/g, "+");

// Selection is the part of a query that makes the rows.
export type Selection = Partial<Record<"filter" | "search" | "client" | "group_level", string>> & { exclude: string[] };

export const selectionOf = ({ filter, search, client, group_level, exclude }: RouteParams): Selection => (
  { filter: filter && filterOf(filter), search, client, group_level, exclude: (exclude ?? "").split(separator).filter(Boolean).map(filterOf) }
);

export const queryOf = (view: RouteParams): Params => (
  { ...selectionOf(view), field: listOf(view.fields)?.slice(0, maxFields), silent_for: view.stale ?? usualStale, limits: view.limits, max_age: view.max_age, window: view.window }
);

export const isEmpty = (view: RouteParams): boolean => !Object.values(view).some(Boolean);

// withoutVisit leaves out what belongs to one visit: the chart and the wall.
export const withoutVisit = (view: RouteParams): RouteParams => ({ ...view, wall: "", topic: "", device: "", field: "", range: "", from: "", to: "" });

let configured: RouteParams = {};

// defaultView is that of the node's setting http-readings-view.
export const defaultView = (): RouteParams => configured;

export function setDefaultView(link: string): void {
  configured = paramsIn(link.replace(/^.*?#\/readings\?/, ""));
}

// The last view ends with the tab, because another cluster may have this address tomorrow.
const lastKey = "shoal-readings-view";

export function lastView(): RouteParams {
  const last = paramsIn(sessionStorage.getItem(lastKey) ?? "");
  return isEmpty(last) ? configured : last;
}

// noteView ignores the readings of one device, which are reached from its page and have no thresholds.
export function noteView({ view, params }: Route): void {
  if (view === "readings" && !params.client) sessionStorage.setItem(lastKey, queryIn(withoutVisit(params)));
}
