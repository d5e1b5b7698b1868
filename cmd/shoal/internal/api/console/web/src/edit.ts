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

// saveEdits writes the fields that differ from the thing as the user has seen it. If somebody else has changed the same fields
// since, it asks first.
export async function saveEdits<T extends object, F extends Fields>(of: Editable<T, F>, seen: T, typed: Values | F, write: Write<F>): Promise<ComponentChildren> {
  const before = of.fieldsOf(seen);
  const mine = (name: string): string | undefined => (typed instanceof Values ? typed.text(name) : typed[name]);
  const edited = Object.keys(before).filter((name) => mine(name) !== before[name]);
  const guarded = new Set([...edited, ...(of.together?.some((name) => edited.includes(String(name))) ? of.together.map(String) : [])]);
  const save = async (known: F): Promise<ComponentChildren> => {
    const thing: T & { revision?: string } = await of.read();
    const now = of.fieldsOf(thing);
    const clashes = [...guarded].filter((name) => now[name] !== known[name] && now[name] !== mine(name));
    if (clashes.length > 0) {
      const changes = clashes.map((name) => `${name.replaceAll("_", " ")} to ${now[name] ? `"${shown(now[name].replace(/\s*\n\s*/g, " "), 400)}"` : "none"}`);
      throw new Question(`Nothing was saved, because ${of.changer ?? "somebody else"} has meanwhile changed ${changes.join(", and ")}`, [["Save mine anyway", () => save(now)]]);
    }
    return write(Object.fromEntries(edited.map((name) => [name, mine(name)])) as Partial<F>, thing.revision);
  };
  return save(before);
}

// given converts a field for a request, which leaves out those that were not edited.
export const given = <V>(text: string | undefined, convert: (text: string) => V): V | undefined => (text === undefined ? undefined : convert(text));
