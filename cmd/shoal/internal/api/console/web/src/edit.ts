// How a form saves its edits, so that it undoes no change of somebody else.
import type { ComponentChildren } from "preact";
import { shown } from "./decode.ts";
import { Question, Values } from "./form.tsx";

// Fields has the texts of a form by their names.
export type Fields = Record<string, string>;

// Editable describes a thing to its form. T is the API's answer about it.
export interface Editable<T, F extends Fields> {
  read: () => Promise<T>;
  fieldsOf: (thing: T) => F;
  // together are fields that give each other their meaning: an edit of one conflicts with a change of any.
  together?: (keyof F)[];
  // changer names what may have changed the thing, if that need not be a person.
  changer?: string;
}

// Write sends the edited fields. The node refuses them if the thing no longer has that revision.
type Write<F> = (edited: Partial<F>, revision?: string) => Promise<ComponentChildren>;

// lastRead has the thing as a form has last read it. A field that differs from it is the user's edit.
const lastRead = new WeakMap<HTMLFormElement, Fields>();

// saveEdits writes the fields that differ from the thing as the user has seen it. If somebody else has changed the same fields
// since, it asks first. The form's other fields get their present values, so it shows what saving gives. A caller that passes
// no Values has to do that itself.
export async function saveEdits<T extends object, F extends Fields>(of: Editable<T, F>, seen: T, typed: Values | F, write: Write<F>): Promise<ComponentChildren> {
  const values = typed instanceof Values ? typed : undefined;
  const mine = (name: string): string | undefined => (typed instanceof Values ? typed.text(name) : typed[name]);
  // The user knows of the values in known, and has agreed to replace them.
  const save = async (known: F): Promise<ComponentChildren> => {
    const before = (values && lastRead.get(values.form)) ?? of.fieldsOf(seen);
    const names = Object.keys(before);
    const edited = names.filter((name) => mine(name) !== before[name]);
    const guarded = new Set([...edited, ...(of.together?.some((name) => edited.includes(String(name))) ? of.together.map(String) : [])]);
    const thing: T & { revision?: string } = await of.read();
    const now = of.fieldsOf(thing);
    const isNews = (name: string): boolean => now[name] !== known[name] || (values !== undefined && now[name] !== before[name]);
    const clashes = [...guarded].filter((name) => isNews(name) && now[name] !== mine(name));
    if (values) {
      for (const name of names) if (!edited.includes(name) && now[name] !== before[name]) values.set(name, now[name] ?? "");
      lastRead.set(values.form, now);
    }
    if (clashes.length > 0) {
      const changes = clashes.map((name) => `${name.replaceAll("_", " ")} to ${now[name] ? `"${shown(now[name].replace(/\s*\n\s*/g, " "), 400)}"` : "none"}`);
      throw new Question(`Nothing was saved, because ${of.changer ?? "somebody else"} has meanwhile changed ${changes.join(", and ")}. The form now shows what saving would give`,
        [["Save mine anyway", () => save(now)]]);
    }
    return write(Object.fromEntries(edited.map((name) => [name, mine(name)])) as Partial<F>, thing.revision);
  };
  return save(of.fieldsOf(seen));
}

// given converts a field for a request, which leaves out those that were not edited.
export const given = <V>(text: string | undefined, convert: (text: string) => V): V | undefined => (text === undefined ? undefined : convert(text));
