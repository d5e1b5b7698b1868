// What makes a row: the topics that are grouped or excluded, and how old its values may be.
import type { VNode } from "preact";
import { shown } from "./decode.ts";
import { fieldsOf } from "./fields.ts";
import { FormDialog, Input, type Values } from "./form.tsx";
import { type RouteParams, separator } from "./hooks.js";
import type { ReadingRow } from "./model.ts";
import { Field, Notice } from "./parts.jsx";
import { parseAmount, typedTimeUnits } from "./range.ts";
import { selectionOf } from "./reading_view.ts";

export function RowsDialog({ view, set, close }: { view: RouteParams; set: (change: RouteParams) => void; close: () => void }): VNode {
  const submit = (v: Values): Promise<undefined> => {
    const age = v.text("age").trim();
    if (age && !parseAmount(age, typedTimeUnits)) throw new Error("The maximum age is not a time such as 10m");
    // Spaces are part of a Topic Filter.
    set({ group_level: v.text("level"), exclude: v.text("exclude").split(/\r?\n/).filter((f) => f.trim()).join(separator), max_age: age });
    return Promise.resolve(undefined);
  };
  return (
    <FormDialog title="Rows" action="Apply" submit={submit} close={close}>
      <Input label="Group by topic level" name="level" type="number" min={1} max={32} placeholder="a row for each topic" defaultValue={view.group_level} wide />
      <p class="hint">With 2, <code>plant/oven-1/temp</code> and <code>plant/oven-1/rpm</code> become the fields temp and rpm of one row. That changes the names of fields.</p>
      <Field label="Exclude these Topic Filters, one on each line" class="wide">
        <textarea name="exclude" rows={3} spellcheck={false} placeholder="e.g. plant/+/status" defaultValue={selectionOf(view).exclude.join("\n")} />
      </Field>
      <p class="hint">The name of a row, as the table shows it, excludes that row.</p>
      <Input label="Maximum age of fields with limits" name="age" placeholder="none" defaultValue={view.max_age} wide />
      <p class="hint">An older value cannot be checked. Leave this empty if devices send only changes.</p>
    </FormDialog>
  );
}

const maxNamed = 5;

// RowOptions says what the dialog has set, because that changes what the counts mean.
export function RowOptions({ view }: { view: RouteParams }): VNode {
  const { exclude } = selectionOf(view);
  return (
    <>
      {exclude.length > 0 && <>Excluded: <bdi>{exclude.slice(0, maxNamed).map((f) => shown(f, 80)).join(", ")}</bdi>{exclude.length > maxNamed && " and others"}. </>}
      {view.max_age && <>Maximum age of fields with limits: {shown(view.max_age, 20)}. </>}
      {view.window && view.limits && <>Limits apply to every sample of the last {shown(view.window, 20)}. </>}
    </>
  );
}

// machineOf returns the parent of topics that differ in what they measure, such as oven/temp and oven/rpm. Topics that differ
// only in a number, or that have the same named fields, are machines themselves. Of several levels, the commonest one wins.
function machineOf(rows: ReadingRow[]): string | undefined {
  const byParent = new Map<string, ReadingRow[]>();
  for (const r of new Map(rows.map((each) => [each.topic, each])).values()) { // one device of each topic
    const parent = r.topic.slice(0, Math.max(r.topic.lastIndexOf("/"), 0));
    if (parent && !r.topic.startsWith("spBv1.0/")) byParent.set(parent, [...byParent.get(parent) ?? [], r]);
  }
  const kindOf = (r: ReadingRow): string => r.topic.replace(/[\da-f]*\d[\da-f]*/gi, "");
  const hasOneValue = (r: ReadingRow): boolean => r.values.some((v) => /^(|v|val|value)$/i.test(v.field));
  const areParts = (a: ReadingRow, b: ReadingRow): boolean => kindOf(a) !== kindOf(b)
    && ((hasOneValue(a) && hasOneValue(b)) || fieldsOf([a, b]).length > a.values.length + b.values.length - Math.min(a.values.length, b.values.length) / 2);
  const machines = [...byParent].filter(([, [first, ...others]]) => others.length > 0 && others.filter((r) => areParts(first!, r)).length > others.length / 2).map(([parent]) => parent);
  const uses = (name: string): number => machines.filter((m) => levelsOf(m) === levelsOf(name)).length;
  return machines.sort((a, b) => uses(b) - uses(a) || levelsOf(a) - levelsOf(b))[0];
}

const levelsOf = (topic: string): number => topic.split("/").length;

const maxSampled = 100;

export function GroupOffer({ rows, link }: { rows: ReadingRow[]; link: (level: string) => string }): VNode | null {
  const machine = machineOf(rows.slice(0, maxSampled));
  if (machine === undefined) return null;
  return <Notice tone="plain">The topics below <bdi class="id">{shown(machine, 80)}</bdi> look like one machine. <a href={link(String(levelsOf(machine)))}>Show one row for each machine</a></Notice>;
}
