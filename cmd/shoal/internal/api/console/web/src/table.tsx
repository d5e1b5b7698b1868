// Tables that sort and count. The API lists shard by shard, so both need the whole list.
import type { ComponentChildren, VNode } from "preact";
import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import { type Answer, get, type Params, type PathOf, type Problem } from "./api.js";
import { clock, count, plural } from "./format.js";
import type { DevicePage } from "./model.ts";
import type { List } from "./parts.jsx";

// Columns has the value by which each column sorts. The first one is the default.
export type Columns<T> = Record<string, (row: T) => string | number | undefined>;

export interface Sorting {
  by: string;
  descending: boolean;
  sortBy: (column: string) => void;
}

const collator = new Intl.Collator("en", { numeric: true });

// useSort sorts rows. Figures begin with the largest, and rows without a value come last.
export function useSort<T>(rows: T[] | undefined, columns: Columns<T>): Sorting & { items: T[] } {
  const [{ by, reversed }, setOrder] = useState({ by: Object.keys(columns)[0] ?? "", reversed: false });
  const sorted = useMemo(() => {
    const keyed = (rows ?? []).map((row) => ({ row, key: columns[by]?.(row) }));
    const descending = keyed.some((k) => typeof k.key === "number") !== reversed;
    keyed.sort(({ key: a }, { key: b }) => {
      if (a === undefined || b === undefined) return Number(a === undefined) - Number(b === undefined);
      return (descending ? -1 : 1) * (typeof a === "number" && typeof b === "number" ? a - b : collator.compare(String(a), String(b)));
    });
    return { items: keyed.map((k) => k.row), descending };
  }, [rows, by, reversed]);
  return { ...sorted, by, sortBy: (column) => setOrder({ by: column, reversed: column === by && !reversed }) };
}

// Th is the head of a column that sorts.
export function Th({ table, by, class: kind, children }: { table: Sorting; by: string; class?: string; children: ComponentChildren }): VNode {
  return (
    <th scope="col" class={kind} aria-sort={table.by !== by ? undefined : table.descending ? "descending" : "ascending"}>
      <button class="sort" onClick={() => table.sortBy(by)}>{children}</button>
    </th>
  );
}

const pageRows = 1000; // the API's limit
const maxRows = 200_000; // so that the browser's memory suffices
const shownAtOnce = 100;

// Page has the fields that a page of any list may have.
type Page<T> = Omit<DevicePage, "items"> & { items: T[] };
type ListPath = PathOf<"get", Page<unknown>>;
type Row<P extends ListPath> = Answer<"get", P>["items"][number];

interface Reading<T> {
  rows: T[];
  // read is how many rows have arrived. It is ahead of rows during a long read.
  read: number;
  // at is when the reading ended. A table does not refresh itself.
  at?: number;
  loading?: boolean;
  // incomplete means that the list has further rows.
  incomplete?: boolean;
  missing?: string[];
  note?: string;
  error?: Problem;
}

export interface Table<T> extends List, Sorting, Pick<Reading<T>, "read" | "at" | "incomplete" | "note"> {
  items: T[];
  // readAll is missing if the table reads as much as it can.
  readAll?: () => void;
}

// useTable reads a list of the API: at first one full page, and all of it when the user sorts or asks for that.
// keep selects among the rows.
export function useTable<P extends ListPath>(path: P, params: Params, columns: Columns<Row<P>>, keep: (row: Row<P>) => boolean = () => true): Table<Row<P>> {
  type T = Row<P>;
  const [state, setState] = useState<Reading<T>>({ rows: [], read: 0, loading: true });
  const [wanted, setWanted] = useState(pageRows);
  const [shown, setShown] = useState(shownAtOnce);
  const [reloads, setReloads] = useState(0);
  useLayoutEffect(() => {
    const stop = new AbortController();
    const now: Reading<T> = { rows: [], read: 0, missing: [] };
    const read = async (): Promise<void> => {
      let cursor: string | undefined;
      do {
        const page: Page<T> = await get(path, { ...params, cursor, limit: pageRows }, stop.signal);
        stop.signal.throwIfAborted();
        now.read = now.rows.push(...page.items.filter(keep));
        now.missing?.push(...(page.missing ?? []));
        [cursor, now.note, now.incomplete] = [page.next, page.note ?? now.note, Boolean(page.next)];
        setState((s) => ({ rows: now.read <= pageRows ? [...now.rows] : s.rows, read: now.read, loading: true }));
      } while (cursor && now.read < wanted);
    };
    setState((s) => ({ rows: s.rows, read: 0, loading: true })); // old rows stay until there are new ones
    read().then(() => setState({ ...now, at: Date.now() }), (error: Problem) => stop.signal.aborted || setState({ ...now, incomplete: true, error }));
    return () => stop.abort();
  }, [path, JSON.stringify(params), wanted, reloads]);

  const sorted = useSort(state.rows, columns);
  const readAll = wanted < maxRows && (state.incomplete || state.loading) ? () => setWanted(maxRows) : undefined;
  const reload = (): void => setReloads((n) => n + 1);
  return {
    ...state, ...sorted, readAll, reload,
    items: sorted.items.slice(0, shown),
    next: shown < state.rows.length || readAll !== undefined,
    more: () => {
      if (state.error) return reload();
      if (shown + shownAtOnce > state.rows.length) readAll?.();
      setShown(shown + shownAtOnce);
    },
    sortBy: (column) => {
      readAll?.();
      sorted.sortBy(column);
    },
  };
}

// Count says how many rows a table has, and whether its order covers all of them.
export function Count({ table: t, one, many }: { table: Table<unknown>; one: string; many?: string }): VNode {
  if (t.loading) return <p class="hint count">{t.read > 0 && `Reading: ${count(t.read)}…`}</p>;
  const rows = `${plural(t.read, one, many)}${t.at ? `, as of ${clock(t.at)}` : ""}`;
  if (!t.incomplete || (t.error && t.read === 0)) return <p class="hint count">{t.read > 0 && rows}</p>;
  return (
    <p class="hint count">
      At least {rows}; only these are sorted. {t.readAll ? <button class="quiet" onClick={t.readAll}>Read all</button> : "Search to narrow the list."}
    </p>
  );
}
