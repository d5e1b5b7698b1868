import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { post } from "./api.js";
import { shown } from "./decode.ts";
import { Choice, Input, messageOf, Values } from "./form.tsx";
import type { AccessAnswer } from "./model.ts";
import { Badge, Notice, Scroll } from "./parts.jsx";
import { notes, Prose } from "./text.tsx";

// AccessCheck asks whether a user may do something, and by which rule. It changes nothing.
export function AccessCheck({ user }: { user?: string }): VNode {
  const [result, setResult] = useState<{ answer?: AccessAnswer; error?: string }>({});
  const ask = (v: Values): void => {
    const action = v.text("action");
    post("rules/check", { user: user ?? v.text("user"), action, topic: action === "connect" ? undefined : v.optional("topic"), client: v.optional("client") })
      .then((answer) => setResult({ answer }), (e) => setResult({ error: messageOf(e) }));
  };
  const { answer, error } = result;
  return (
    <section class="check-access">
      <h2>Try the rules</h2>
      <form class="filters" onInput={() => setResult({})} onSubmit={(e) => { e.preventDefault(); ask(new Values(e.currentTarget)); }}>
        {user === undefined && <Input label="User" name="user" required />}
        <Choice label="Wants to" name="action" options={[["publish", "publish"], ["subscribe", "subscribe"], ["connect", "connect"]]} />
        <Input label="Topic" name="topic" wide />
        <Input label="As client" name="client" placeholder="optional" />
        <button>Check</button>
      </form>
      {error && <Notice tone="bad">{error}.</Notice>}
      {answer && <Answer answer={answer} />}
    </section>
  );
}

function Answer({ answer: { allowed, reason, note, listeners = [] } }: { answer: AccessAnswer }): VNode {
  const differs = listeners.some((l) => l.allowed !== allowed);
  return (
    <>
      <Notice tone={allowed && !differs ? "good" : "warn"}><b>{differs ? "That depends on the listener and the login" : allowed ? "Yes" : "No"}.</b> {!differs && <Prose text={reason} />}</Notice>
      {listeners.length > 1 && <Scroll label="The answer of each listener">
        <table>
          <thead><tr><th scope="col">Listener and login</th><th scope="col">Answer</th><th scope="col">Why</th></tr></thead>
          <tbody>{listeners.map((l, i) => (
            <tr key={i}>
              <th scope="row">{shown(l.listener)}{l.login && <div class="muted description">{shown(l.login)}</div>}</th>
              <td><Badge tone={l.allowed ? "good" : "bad"}>{l.allowed ? "yes" : "no"}</Badge></td>
              <td class="description"><Prose text={l.reason} /></td>
            </tr>
          ))}</tbody>
        </table>
      </Scroll>}
      {notes(note)}
    </>
  );
}
