// The dialog for columns, limits, units and the title. Topics may have thousands of fields, so it lists only some.
import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import type { Params } from "./api.js";
import { fieldsOf, fullName } from "./fields.ts";
import { Check, FormDialog, Input, type Values } from "./form.tsx";
import { count, plural } from "./format.js";
import type { RouteParams } from "./hooks.js";
import { mapText } from "./links.ts";
import type { ReadingRow } from "./model.ts";
import type { Bounds } from "./numbers.ts";
import { hour, parseAmount, typedTimeUnits } from "./range.ts";
import { useReadings } from "./reading_poll.ts";
import { maxFields, maxRows, usualWindow } from "./reading_view.ts";

const maxListed = 40;

// Setting has the texts of the inputs for one field.
interface Setting {
  isTicked?: boolean;
  min?: string;
  max?: string;
  unit?: string;
}

// ambiguous matches 1,200 and 1.200, which are a thousand times as much in one language as in another.
const ambiguous = /^[-+]?[1-9]\d{0,2}[.,]\d{3}$/;

// limitOf reads what was typed. An input of the type number would drop the comma of 80,5.
function limitOf(field: string, typed = ""): number | undefined {
  const text = typed.replace(/\s/g, "");
  if (text === "") return undefined;
  if (ambiguous.test(text)) throw new Error(`The limit ${text} of ${fullName(field)} is ambiguous: write ${text.replace(/[.,]/, "")} or ${text}0`);
  const n = /^[-+]?(\d+[.,]?\d*|[.,]\d+)(e[-+]?\d+)?$/i.test(text) ? Number(text.replace(",", ".")) : NaN;
  if (!Number.isFinite(n)) throw new Error(`A limit of ${fullName(field)} is no number: write it like 80.5`);
  return n;
}

const limitText = (n?: number): string | undefined => (n === undefined ? n : String(n).replace(ambiguous, (text) => `${text}0`));

interface Props {
  // topics selects the topics whose fields are offered. Those of rows are there at once.
  topics: Params;
  rows: ReadingRow[];
  fields: string[];
  limits: Map<string, Bounds>;
  units: Map<string, string>;
  title?: string;
  window?: string;
  set: (change: RouteParams) => void;
  close: () => void;
}

export function Columns({ topics, set, close, ...props }: Props): VNode {
  const [{ rows, fields, limits, units, title, window }] = useState(props); // they change while the viewer types
  const [initial] = useState(() => [...new Set([...fields, ...limits.keys(), ...units.keys()])]);
  const [settings, setSettings] = useState(() => new Map(initial.map((f): [string, Setting] => (
    [f, { isTicked: fields.includes(f), min: limitText(limits.get(f)?.min), max: limitText(limits.get(f)?.max), unit: units.get(f) }]
  ))));
  const [search, setSearch] = useState("");
  const { data } = useReadings({ ...topics, limit: maxRows }, 3_600_000);
  const known = useMemo(() => new Set([...initial, ...fieldsOf(rows), ...fieldsOf(data?.items ?? [])]), [data]);

  const name = search.trim();
  const part = name.toLowerCase();
  const typed = [...settings.keys()].filter((f) => !known.has(f) && f !== name);
  const found = [...typed, ...known].filter((f) => f !== name && (f === "" ? "value" : f.replaceAll("\\", "")).toLowerCase().includes(part.replaceAll("\\", "")));
  if (known.has(name)) found.unshift(name);
  const isNew = name !== "" && !known.has(name);
  const listed = [...found.slice(0, maxListed), ...(isNew ? [name] : [])];

  const submit = (v: Values): Promise<undefined> => {
    const all = [...settings];
    const bounds = all.map(([f, s]): [string, Bounds] => [f, { min: limitOf(f, s.min), max: limitOf(f, s.max) }]).filter(([, b]) => (b.min ?? b.max) !== undefined);
    const wrong = bounds.find(([, { min = -Infinity, max = Infinity }]) => min > max);
    if (wrong) throw new Error(`The lower limit of ${fullName(wrong[0])} is above its upper limit`);
    const ticked = all.filter(([, s]) => s.isTicked).map(([f]) => f);
    if (Math.max(ticked.length, bounds.length) > maxFields) throw new Error(`A page can have up to ${maxFields} columns, and as many limits`);
    const length = v.text("window").trim();
    const ms = parseAmount(length, typedTimeUnits) ?? 0;
    if (length && length !== "0" && (ms < 1000 || ms > 24 * hour)) throw new Error("The window is not a time from 1s to 24h, such as 5m, or 0");
    set({
      title: v.text("title").trim(), window: length, limits: mapText(bounds), units: mapText(all.flatMap(([f, s]): [string, string][] => (s.unit?.trim() ? [[f, s.unit.trim()]] : []))),
      ...(JSON.stringify(ticked) !== JSON.stringify(fields) && { fields: ticked.length ? JSON.stringify(ticked) : "" }),
    });
    return Promise.resolve(undefined);
  };
  return (
    <FormDialog title="Columns and limits" action="Apply" submit={submit} close={close}>
      <Input label="Title" name="title" defaultValue={title} maxLength={100} placeholder="e.g. Hall 7" wide />
      <Input label="Search for a field, or type its name" type="search" value={search} onInput={(e) => setSearch(e.currentTarget.value)} wide />
      <div class="limits">
        {listed.map((f) => (
          <FieldInputs key={f} field={f} isTyped={!known.has(f)} setting={settings.get(f) ?? {}} change={(c) => setSettings((was) => new Map(was).set(f, { ...was.get(f), ...c }))} />
        ))}
      </div>
      <p class="hint" role="status">
        {found.length > maxListed && `${plural(found.length - maxListed, "more field")}: search for them. `}
        {data && data.more > 0 && `These are the fields of the first ${count(data.items.length)} topics. `}
        The link keeps these choices, so bookmark it.
      </p>
      <Input label="Window: limits apply to every sample of this time" name="window" placeholder={`${usualWindow}; 0 for only the latest value`} defaultValue={window} wide />
    </FormDialog>
  );
}

function FieldInputs({ field, isTyped, setting, change }: { field: string; isTyped: boolean; setting: Setting; change: (c: Setting) => void }): VNode {
  const name = fullName(field);
  const limit = (end: "min" | "max", label: string): VNode => (
    <input aria-label={`${label} limit of ${name}`} placeholder={label} defaultValue={setting[end]} onInput={(e) => change({ [end]: e.currentTarget.value })} />
  );
  return (
    <>
      <Check label={isTyped ? `${name} (as typed)` : name} checked={setting.isTicked ?? false} onChange={(e) => change({ isTicked: e.currentTarget.checked })} />
      {limit("min", "Lower")}
      {limit("max", "Upper")}
      <input aria-label={`Unit of ${name}`} placeholder="Unit" maxLength={20} defaultValue={setting.unit} onInput={(e) => change({ unit: e.currentTarget.value })} />
    </>
  );
}
