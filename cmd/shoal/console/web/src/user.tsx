import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { get, post, remove } from "./api.js";
import { shown } from "./decode.ts";
import { Check, FormDialog, type Values } from "./form.tsx";
import { href, type Route, usePoll } from "./hooks.js";
import type { Page as ListPage, Session, User as Account, UserResult } from "./model.ts";
import { Confirm, Notice, Page, Scroll, Stale } from "./parts.jsx";
import { AccessCheck, RuleTable } from "./rules.tsx";
import { Credentials, date, expiresOf, Groups, localTime, Password, State, UserFields, userFields } from "./users.tsx";

type Question = "edit" | "secret" | "switch" | "remove";

// User shows one user of the cluster.
export function User({ route: { item: name = "" } }: { route: Route }): VNode {
  const { data, error, at, reload } = usePoll((signal) => get<Account>("user", { name }, signal), 3000, [name]);
  // A dialog is about the user as it was when the dialog opened.
  const [asked, setAsked] = useState<{ question: Question; user: Account }>();
  const gone = error?.status === 404;
  const user = gone ? undefined : data;
  const actions = user && <>
    <button onClick={() => setAsked({ question: "edit", user })}>Edit…</button>
    <button onClick={() => setAsked({ question: "secret", user })}>New secret…</button>
    <button onClick={() => setAsked({ question: "switch", user })}>{user.disabled ? "Enable…" : "Disable…"}</button>
    <button class="danger" onClick={() => setAsked({ question: "remove", user })}>Remove…</button>
  </>;
  return (
    <Page title={shown(name, 256)} intro={<a href={href("users")}>All users</a>} actions={actions}>
      {gone ? <Notice>There is no such user{data && " any more"}.</Notice> : <Stale error={error} at={at} />}
      {user && <>
        <dl class="facts">
          <dt>State</dt><dd><State user={user} /></dd>
          {user.description && <><dt>Description</dt><dd>{shown(user.description, 256)}</dd></>}
          <dt>Groups</dt><dd>{user.groups?.length ? <Groups user={user} /> : "none"}</dd>
          <dt>Client Identifier</dt><dd>{user.client_id ? <span class="id">{shown(user.client_id, 256)}</span> : "any"}</dd>
          <dt>Valid until</dt><dd>{user.expires ? date(user.expires) : "no end"}</dd>
          <dt>Created</dt><dd>{date(user.created)}</dd>
        </dl>
        <div class="columns"><Connections name={name} /><Secrets user={user} changed={reload} /></div>
        <RuleTable title="Rules of this user" owner={{ user: name }} />
        <AccessCheck user={name} />
      </>}
      {asked && <Dialog {...asked} close={() => { setAsked(undefined); reload(); }} />}
    </Page>
  );
}

function Dialog({ question, user, close }: { question: Question; user: Account; close: () => void }): VNode {
  const { name } = user;
  // Only what was edited is sent: the form cannot show the seconds of a date, or a group with a comma.
  const edit = async (v: Values): Promise<undefined> => {
    const { groups, ...texts } = userFields(v);
    await post("user/change", {
      name, ...texts,
      groups: v.text("groups") === (user.groups ?? []).join(", ") ? undefined : groups,
      expires: v.text("expires") === localTime(user.expires) ? undefined : expiresOf(v),
    });
    return undefined;
  };
  const newSecret = async (v: Values): Promise<VNode> => (
    <Credentials result={await post<UserResult>("user/secret", { name, password: v.optional("password"), keep: v.text("keep") !== "" })} />
  );
  const removeUser = async (): Promise<VNode | undefined> => {
    const note = await remove("users", { name });
    return note ? <Notice>{note}</Notice> : undefined;
  };
  const toggle = user.disabled ? "Enable" : "Disable";
  switch (question) {
    case "edit":
      return <FormDialog title="Edit this user" action="Save" submit={edit} close={close}><UserFields user={user} /></FormDialog>;
    case "secret":
      return (
        <FormDialog title="Give this user a new secret" action="Set the secret" submit={newSecret} close={close}>
          <Password />
          {user.secrets.length === 1 && <Check label="Keep the present secret until I remove it" name="keep" defaultChecked />}
          <p class="hint">Clients that logged in with a secret that is replaced are disconnected.</p>
        </FormDialog>
      );
    case "switch":
      return (
        <Confirm title={`${toggle} this user?`} action={toggle} close={close} run={async () => void (await post("user/change", { name, disabled: !user.disabled }))}>
          <p>{user.disabled ? "It can log in again with its secrets." : "All nodes disconnect its clients and refuse it. Its secrets, rules and sessions stay."}</p>
        </Confirm>
      );
    case "remove":
      return (
        <FormDialog title="Remove this user?" action="Remove" danger close={close} submit={removeUser}>
          <p>All nodes disconnect its clients and refuse it. Its secrets and rules are deleted for good. Its sessions stay.</p>
        </FormDialog>
      );
  }
}

const maxConnections = 10;

// Connections reads pages until it has enough, because a page may be empty before the end.
function Connections({ name }: { name: string }): VNode {
  const { data, error, at } = usePoll(async (signal) => {
    const found: Session[] = [];
    let cursor: string | undefined;
    do {
      const page: ListPage<Session> = await get("clients", { user: name, cursor, limit: maxConnections }, signal);
      found.push(...page.items);
      cursor = page.next;
    } while (cursor && found.length <= maxConnections);
    return found;
  }, 5000, [name]);
  return (
    <section class="connections">
      <h2>Connected clients</h2>
      <Stale error={error} at={at} />
      {data?.length === 0 && <p class="muted">None.</p>}
      <ul>{data?.slice(0, maxConnections).map((s) => (
        <li key={s.client}><a class="id" href={href("clients", s.client)}>{shown(s.client)}</a> <small class="muted">at node {s.node}{s.address && `, from ${s.address}`}</small></li>
      ))}</ul>
      {data && data.length > maxConnections && <p><a href={href("clients", undefined, { user: name })}>All its clients</a></p>}
    </section>
  );
}

function Secrets({ user, changed }: { user: Account; changed: () => void }): VNode {
  const [id, setID] = useState<number>();
  return (
    <section>
      <h2>Secrets</h2>
      {user.secrets.length === 0 ? <p class="muted">None, so it cannot log in.</p> : <Scroll label="Secrets">
        <table>
          <thead><tr><th scope="col">Kind</th><th scope="col">Created</th><th scope="col"><span class="hidden">Actions</span></th></tr></thead>
          <tbody>{user.secrets.map((s) => (
            <tr key={s.id}>
              <th scope="row">{s.kind}</th><td>{date(s.created)}</td>
              <td class="number"><button class="quiet" aria-label={`Remove secret ${s.id}`} onClick={() => setID(s.id)}>Remove…</button></td>
            </tr>
          ))}</tbody>
        </table>
      </Scroll>}
      {id !== undefined && (
        <Confirm title="Remove this secret?" action="Remove" danger close={() => { setID(undefined); changed(); }}
          run={async () => void (await post("user/secret/remove", { name: user.name, id }))}>
          <p>Clients that logged in with it are disconnected.{user.secrets.length === 1 && " The user has no other secret, so it cannot log in until it gets a new one."}</p>
        </Confirm>
      )}
    </section>
  );
}
