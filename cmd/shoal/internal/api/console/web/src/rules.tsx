import type { ComponentChildren, VNode } from "preact";
import { useState } from "preact/hooks";
import { AccessCheck } from "./access.tsx";
import { get, type PathOf, post } from "./api.js";
import { shown } from "./decode.ts";
import { saveEdits } from "./edit.ts";
import { change, Check, Choice, FormDialog, Input, messageOf, type Values } from "./form.tsx";
import { count } from "./format.js";
import { href, type Route, usePoll } from "./hooks.js";
import type { Rule, RuleFile, RuleList, User, UserGroup } from "./model.ts";
import { FileBadge, FromFile } from "./origin.tsx";
import { Badge, Confirm, Field, More, Notice, Page, Scroll, Stale } from "./parts.jsx";
import { may } from "./role.ts";
import { sameUser } from "./same.ts";
import { type Columns, Th, useTable } from "./table.tsx";
import { notes } from "./text.tsx";

// Owner selects a list of rules. Without a user and a group it is everybody's.
interface Owner {
  user?: string;
  group?: string;
}

const groupColumns: Columns<UserGroup> = { name: (g) => g.name, members: (g) => g.members, rules: (g) => g.rule_count };

export function Rules(): VNode {
  const groups = useTable("groups", {}, groupColumns);
  const [adding, setAdding] = useState(false);
  const open = (v: Values): Promise<undefined> => {
    location.hash = href("rules", v.text("name").trim());
    return Promise.resolve(undefined);
  };
  return (
    <Page title="Rules" intro="The ACL: what clients may do. The first rule that applies decides: the user's rules come first, then those of its groups, those for everybody, and the node's rule file.">
      <RuleTable title="Rules for everybody" owner={{}} />
      <header class="section"><h2>Groups</h2>{may("admin") && <button onClick={() => setAdding(true)}>New group…</button>}</header>
      {groups.items.length > 0 && <Scroll label="Groups">
        <table>
          <thead><tr><Th table={groups} by="name">Group</Th><Th table={groups} by="members" class="number">Members</Th><Th table={groups} by="rules" class="number">Own rules</Th></tr></thead>
          <tbody>{groups.items.map((g) => (
            <tr key={g.name}>
              <th scope="row" class="id"><a href={href("rules", g.name)}>{shown(g.name, 256)}</a><FileBadge of={g} /></th>
              <td class="number">{count(g.members)}</td><td class="number">{count(g.rule_count)}</td>
            </tr>
          ))}</tbody>
        </table>
      </Scroll>}
      <More list={groups} none="There are no groups." />
      <AccessCheck />
      {adding && (
        <FormDialog title="New group" action="Continue" submit={open} close={() => setAdding(false)}>
          <Input label="Name" name="name" required wide />
          <p class="hint">A group exists as long as it has rules or members.</p>
        </FormDialog>
      )}
    </Page>
  );
}

export const GroupRules = ({ route: { item: group = "" } }: { route: Route }): VNode => (
  <Page title={`Group ${shown(group, 256)}`} intro={<a href={href("rules")}>All rules</a>} actions={<a class="button" href={href("users", undefined, { group })}>Members</a>}>
    <RuleTable title="Rules of this group" owner={{ group }} />
    <AccessCheck />
  </Page>
);

// A question keeps the list that the user saw, so a change by somebody else meanwhile is refused and not overwritten.
// It keeps the list's user too, because equal lists have the same revision.
type Question = { list: RuleList; user?: User } & ({ kind: "add" | "text" | "default" } | { kind: "remove"; position: number });

// RuleTable shows and changes one list of rules. user is its owner, if that is a user, whose warnings the page shows already.
export function RuleTable({ title, owner, user }: { title: string; owner: Owner; user?: User }): VNode {
  const { data: list, error, at, reload } = usePoll((signal) => get("rules", { ...owner }, signal), 5000, [owner.user, owner.group]);
  const [asked, setAsked] = useState<Question>();
  const [move, setMove] = useState<{ result?: RuleList; failure?: string }>({});
  const moveUp = ({ rules, revision }: RuleList, i: number): void => {
    const moved = rules.toSpliced(i - 1, 2, ...rules.slice(i - 1, i + 1).reverse());
    void Promise.resolve(user && sameUser(user)).then(() => post("rules", { ...owner, rules: moved, revision }))
      .then((result) => setMove({ result }), (e) => setMove({ failure: messageOf(e) })).then(reload);
  };
  return (
    <section class="rules">
      <header class="section">
        <h2>{title}</h2>
        {list && may("admin") && <div class="actions">
          <button onClick={() => setAsked({ kind: "text", list, user })}>Edit as YAML…</button>
          <button onClick={() => setAsked({ kind: "add", list, user })}>Add rule…</button>
        </div>}
      </header>
      <Stale error={error} at={at} />
      {!owner.user && <FromFile of={list} />}
      {move.failure && <Notice tone="bad">{move.failure}.</Notice>}
      {notes(move.result?.revision === list?.revision ? move.result?.note : list?.note, user?.note)}
      {list?.rules.length === 0 && <p class="muted">None.</p>}
      {list && list.rules.length > 0 && <Scroll label={`${title}, in order`}>
        <table>
          <thead><tr><th scope="col">No.</th><th scope="col">Rule</th><th scope="col">Applies to</th><th scope="col"><span class="hidden">Actions</span></th></tr></thead>
          <tbody>{list.rules.map((rule, i) => (
            <tr key={i}>
              <th scope="row">{i + 1}</th>
              <RuleCells rule={rule} />
              <td class="controls">
                {i > 0 && may("admin") && <button class="quiet" aria-label={`Move rule ${i + 1} up`} onClick={() => moveUp(list, i)}>Up</button>}
                {may("admin") && <button class="quiet" aria-label={`Remove rule ${i + 1}`} onClick={() => setAsked({ kind: "remove", position: i + 1, list, user })}>Remove…</button>}
              </td>
            </tr>
          ))}</tbody>
        </table>
      </Scroll>}
      {list && !owner.user && !owner.group && (
        <p class="hint">If no rule applies: {list.default ?? automatic}. {may("admin") && <button class="quiet" onClick={() => setAsked({ kind: "default", list })}>Change…</button>}</p>
      )}
      {list?.files?.map((file) => <FileRules key={file.path} file={file} />)}
      {asked && <RuleDialog question={asked} owner={owner} close={() => { setAsked(undefined); reload(); }} />}
    </section>
  );
}

const FileRules = ({ file }: { file: RuleFile }): VNode => (
  <div class="file">
    <p class="hint">
      The node's file <code>{shown(file.path, 256)}</code> applies after the cluster's rules, at listener {file.listeners.join(", ")}. Its default is {file.default}.
      {file.rules.length === 0 && " It has no rule for this list."}{file.more && ` ${count(file.more)} more rules are not shown.`}
    </p>
    {file.rules.length > 0 && <Scroll label={`Rules of ${file.path}, in order`}>
      <table>
        <thead><tr><th scope="col">Rule in the file</th><th scope="col">Applies to</th></tr></thead>
        <tbody>{file.rules.map((rule, i) => <tr key={i}><RuleCells rule={rule} /></tr>)}</tbody>
      </table>
    </Scroll>}
  </div>
);

const automatic = "the rule file's default; without a file, allow until the first rule allows a topic or the default is deny, and deny ever after";

function RuleCells({ rule: { allow, deny, topics, ...conditions } }: { rule: Rule }): VNode {
  return (
    <>
      <td><Badge tone={allow ? "good" : "bad"}>{allow ? "allow" : "deny"}</Badge> {(allow ?? deny)?.join(", ")}</td>
      <td>
        {topics?.map((t, i) => <div key={i} class="id">{shown(t)}</div>)}
        {Object.entries(conditions).map(([name, value]) => <div key={name} class="muted description">{name}: {shown(Array.isArray(value) ? value.join(", ") : JSON.stringify(value), 500)}</div>)}
      </td>
    </>
  );
}

// toYAML writes values as JSON, which YAML reads as the same.
function toYAML({ rules, default: byDefault }: RuleList): string {
  const lines = rules.flatMap((rule) => Object.entries(rule).map(([key, value], i) => `${i ? " " : "-"} ${key}: ${JSON.stringify(value)}`));
  return [...(byDefault ? [`default: ${byDefault}`] : []), rules.length ? "rules:" : "rules: []", ...lines, ""].join("\n");
}

function ruleOf(v: Values): Rule {
  if (v.all("action").length === 0) throw new Error("Choose at least one of publish, subscribe and connect");
  const some = (list: string[]): string[] | undefined => (list.length ? list : undefined);
  return { [v.text("effect")]: v.all("action"), topics: some(v.list("topics", "\n")), clients: some(v.list("clients", ",")), addresses: some(v.list("addresses", ",")) };
}

function RuleDialog({ question: q, owner, close }: { question: Question; owner: Owner; close: () => void }): VNode {
  // A position is one in the list that the user has seen, so any change since is a conflict.
  const save = async (path: PathOf<"post", RuleList>, fields: object): Promise<VNode | undefined> => {
    if (q.user) await sameUser(q.user);
    return change(path, { ...owner, revision: q.list.revision, ...fields });
  };
  const edit = (v: Values, field: string, textOf: (list: RuleList) => string, requestOf: (text: string) => object): Promise<ComponentChildren> => (
    saveEdits({ read: () => get("rules", { ...owner }), fieldsOf: (list) => ({ [field]: textOf(list) }) }, q.list, v, async (edited, revision) => (
      edited[field] === undefined ? undefined : save("rules", { revision, ...requestOf(edited[field]) })
    ))
  );
  switch (q.kind) {
    case "add":
      return (
        <FormDialog title="Add a rule" action="Add" close={close} submit={(v) => save("rules/add", { rule: ruleOf(v), position: v.text("place") === "first" ? 1 : undefined })}>
          <FromFile of={q.list} />
          <Choice label="Effect" name="effect" options={[["allow", "Allow"], ["deny", "Deny"]]} />
          <Choice label="Place" name="place" options={[["last", "After the others"], ["first", "Before the others"]]} />
          <fieldset class="choices">
            <legend>Actions</legend>
            {["publish", "subscribe", "connect"].map((a) => <Check key={a} label={a} name="action" value={a} defaultChecked={a !== "connect"} />)}
          </fieldset>
          <Field label="Topic Filters, one on each line" class="wide"><textarea name="topics" rows={3} spellcheck={false} placeholder="devices/%u/#" /></Field>
          <Input label="Only these clients" name="clients" placeholder="all" />
          <Input label="Only these addresses" name="addresses" placeholder="all" />
          <p class="hint"><code>%u</code> stands for the user, <code>%c</code> for the Client Identifier. Unless a default is set, the cluster's first rule that allows a topic makes it deny all that no rule allows.</p>
        </FormDialog>
      );
    case "text":
      return (
        <FormDialog title="Edit the rules" action="Save" close={close} submit={(v) => edit(v, "rules", toYAML, (yaml) => (yaml.trim() ? { yaml } : { rules: [] }))}>
          <FromFile of={q.list} />
          <Field label="Rules, as in a rule file" class="wide"><textarea name="rules" rows={14} spellcheck={false} defaultValue={toYAML(q.list)} /></Field>
        </FormDialog>
      );
    case "default":
      return (
        <FormDialog title="If no rule applies" action="Save" close={close} submit={(v) => edit(v, "default", (list) => list.default ?? "auto", (text) => ({ default: text }))}>
          <FromFile of={q.list} />
          <Choice label="Default" name="default" initial={q.list.default} options={[["auto", "Automatic"], ["allow", "Allow"], ["deny", "Deny"]]} />
          <p class="hint">Automatic means: {automatic}. Allow and Deny replace the rule file's default.</p>
        </FormDialog>
      );
    case "remove":
      return (
        <Confirm title={`Remove rule ${q.position}?`} action="Remove" danger close={close} run={() => save("rules/remove", { position: q.position })}>
          <FromFile of={q.list} />
          <p>This also applies to clients that are connected now.</p>
        </Confirm>
      );
  }
}
