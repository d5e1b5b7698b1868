// The fields of a user in forms, and the warnings that a change may bring.
import type { ComponentChildren, VNode } from "preact";
import { useState } from "preact/hooks";
import { get, post, remove } from "./api.js";
import { shown } from "./decode.ts";
import { type Editable, given, saveEdits } from "./edit.ts";
import { Choice, Input, listOf, messageOf, type Values } from "./form.tsx";
import { usePoll } from "./hooks.js";
import type { User, UserChange } from "./model.ts";
import { Notice } from "./parts.jsx";
import { roles } from "./role.ts";
import { sameUser } from "./same.ts";
import { notes } from "./text.tsx";

// localTime returns a time as a field of the type datetime-local wants it.
function localTime(time?: string): string {
  const t = new Date(time ?? NaN);
  return Number.isNaN(t.getTime()) ? "" : new Date(t.getTime() - t.getTimezoneOffset() * 60_000).toISOString().slice(0, 16);
}

const names = ["description", "groups", "client_id", "expires", "tenant", "role"] as const;
type Fields = Record<(typeof names)[number], string>;

const fieldsOf = (u?: User): Fields => ({
  description: u?.description ?? "", groups: u?.groups?.join(", ") ?? "", client_id: u?.client_id ?? "", expires: localTime(u?.expires), tenant: u?.tenant ?? "", role: u?.role ?? "",
});

const requestOf = (f: Partial<Fields>): object => ({
  description: f.description?.trim(), groups: given(f.groups, (text) => listOf(text, ",")), client_id: f.client_id?.trim(),
  expires: f.expires && new Date(f.expires).toISOString(), tenant: f.tenant, role: f.role,
});

export const newUserOf = (v: Values): object => requestOf(Object.fromEntries(names.map((name) => [name, v.optional(name)])));

export function UserFields({ user }: { user?: User }): VNode {
  const f = fieldsOf(user);
  return (
    <>
      <Input label="Description" name="description" defaultValue={f.description} wide />
      <Input label="Groups, with commas between them" name="groups" defaultValue={f.groups} wide />
      <Input label="Fixed Client Identifier" name="client_id" defaultValue={f.client_id} placeholder="any" />
      <Input label="Valid until" name="expires" type="datetime-local" defaultValue={f.expires} />
      <Input label="Tenant" name="tenant" defaultValue={f.tenant} placeholder="none" />
      <Choice label="Role in the console" name="role" initial={f.role} options={[["", "none: cannot log in"], ...roles.map(([name, text]): [string, string] => [name, `${name}: ${text}`])]} />
    </>
  );
}

// changeUser keeps its dialog open if the change has warnings.
export async function changeUser(change: UserChange): Promise<VNode | undefined> {
  const { user, note } = await post("user/change", change);
  return note ? <><p>The change is saved.</p><UserNotes user={user} note={note} /></> : undefined;
}

export function editUser(user: User, v: Values): Promise<ComponentChildren> {
  const { name } = user;
  // A role in a tenant is another right than one in the whole cluster.
  const editable: Editable<User, Fields> = { read: () => sameUser(user), fieldsOf, together: ["role", "tenant"] };
  return saveEdits(editable, user, v, (edited, revision) => changeUser({ name, revision, ...requestOf(edited) }));
}

// These parts of warnings advise a command, for which UserNotes has buttons.
const groupAdvice = /\. Give one with --group.*/;
const sessionAdvice = /\. To delete them, run shoal session delete --user NAME/;

const maxOfferedGroups = 10;

// UserNotes shows the warnings about a user.
export function UserNotes({ user, note = "" }: { user: User; note?: string }): VNode {
  const { name } = user;
  const [state, setState] = useState<{ running?: boolean; done?: string; error?: string }>({});
  const lacksGroup = groupAdvice.test(note);
  const groups = usePoll(async (signal) => (lacksGroup ? (await get("groups", { limit: 1000 }, signal)).items.filter((g) => g.rule_count > 0) : []), 60_000, [lacksGroup]);
  const offer = (label: string, request: () => Promise<unknown>, done: string): VNode => (
    <button key={label} type="button" disabled={state.running} onClick={() => {
      setState({ running: true });
      request().then(() => setState({ done }), (error) => setState({ error: messageOf(error) }));
    }}>{label}</button>
  );
  const join = async (group: string): Promise<unknown> => {
    const { groups = [], revision } = await sameUser(user);
    return post("user/change", { name, revision, groups: [...groups, group] });
  };
  const offers = [
    ...(groups.data ?? []).slice(0, maxOfferedGroups).map((g) => offer(`Add it to ${shown(g.name)}`, () => join(g.name), `It is now in group ${shown(g.name)}.`)),
    ...(sessionAdvice.test(note) ? [offer("Delete its sessions", () => remove("sessions", { user: name }), "Its sessions are deleted.")] : []),
  ];
  const advised = (line: string): boolean => groupAdvice.test(line) || sessionAdvice.test(line);
  const lines = note.split("\n").filter((line) => !state.done || !advised(line));
  return (
    <>
      {notes(lines.map((line) => line.replace(groupAdvice, "").replace(sessionAdvice, "")).join("\n"))}
      {state.done ? <Notice tone="good">{state.done}</Notice> : offers.length > 0 && <p class="toolbar">{offers}</p>}
      {state.error && <Notice tone="bad">{state.error}.</Notice>}
    </>
  );
}
