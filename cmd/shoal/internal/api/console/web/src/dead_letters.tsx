// The messages that the target of a connector has rejected, or that block it.
import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { get, post } from "./api.js";
import { bytesOf, decode, shown } from "./decode.ts";
import { messageOf } from "./form.tsx";
import { count, plural } from "./format.js";
import { usePoll } from "./hooks.js";
import type { Connector, SetAsideMessage, SetAsideSelection } from "./model.ts";
import { Confirm, Notice, Scroll, Stale } from "./parts.jsx";
import { Payload } from "./payload.tsx";
import { may } from "./role.ts";
import { dateAndSeconds } from "./text.tsx";

// Blocked offers to set aside the message at which a connector waits.
export function Blocked({ of: { name, blocked_by: blocker } }: { of: Connector }): VNode {
  const [asked, setAsked] = useState<Connector["blocked_by"]>();
  const skip = async (): Promise<string> => {
    const done = await post("connector/skip", { name, id: asked?.id });
    return done.set_aside ? "It is a dead letter now." : done.dropped ? "It is lost: there is no space for more dead letters." : "The target has taken it after all.";
  };
  return (
    <>
      {blocker?.suspect && <Notice>
        {name} waits at a message on {shown(blocker.topic)}. If only that one fails, set it aside. {may("operate") && <button onClick={() => setAsked(blocker)}>Set it aside…</button>}
      </Notice>}
      {asked && (
        <Confirm title="Set this message aside?" action="Set aside" run={skip} close={() => setAsked(undefined)}>
          <p>The message on <bdi class="id">{shown(asked.topic)}</bdi> becomes a dead letter, and {name} goes on with the next one.</p>
        </Confirm>
      )}
    </>
  );
}

const actions = {
  retry: { path: "connector/retry", title: "Send dead letters again?", button: "Send again", effect: "to the end of the queue. Those that the target still rejects become dead letters again" },
  discard: { path: "connector/discard", title: "Discard dead letters?", button: "Discard", effect: "for good" },
} as const;
type Action = keyof typeof actions;

// handle goes through all pages of a request.
async function handle(action: Action, selection: SetAsideSelection): Promise<{ messages: number; bound?: string }> {
  for (let messages = 0, cursor: string | undefined; ;) {
    const page = await post(actions[action].path, { ...selection, cursor });
    [messages, cursor] = [messages + page.messages, page.next];
    if (!cursor) return { messages, bound: page.bound };
  }
}

const pageRows = 20;
const shownCharacters = 60;

// DeadLetters lists those of a connector, which has total of them.
export function DeadLetters({ name, total, changed }: { name: string; total: number; changed: () => void }): VNode {
  const [cursor, setCursor] = useState<string>();
  const [opened, setOpened] = useState<SetAsideMessage>();
  const [asked, setAsked] = useState<{ action: Action; selection: SetAsideSelection; messages: number }>();
  const [failure, setFailure] = useState<string>();
  const isEmpty = total === 0;
  const poll = usePoll(async (signal) => (isEmpty ? undefined : get("connector/set-aside", { name, cursor, limit: pageRows }, signal)), 3000, [cursor, isEmpty]);
  // The bound keeps the request from taking messages that are rejected while the dialog is open.
  const ask = (action: Action, which: { all: true } | { id: number }): void => {
    setFailure(undefined);
    handle(action, { name, ...which, dry_run: true })
      .then(({ messages, bound }) => setAsked({ action, selection: { name, ...which, bound }, messages }), (error) => setFailure(messageOf(error)));
  };
  const close = (): void => {
    setAsked(undefined);
    poll.reload();
    changed();
  };
  const { items = [], next } = poll.data ?? {};
  return (
    <>
      {!isEmpty && <section class="dead-letters">
        <h2>Dead letters</h2>
        <Stale error={poll.error} at={poll.at} />
        {may("operate") && <p class="toolbar">
          <button onClick={() => ask("retry", { all: true })}>Send all again…</button>
          {may("admin") && <button class="danger" onClick={() => ask("discard", { all: true })}>Discard all…</button>}
        </p>}
        {failure && <Notice tone="bad">{failure}.</Notice>}
        {items.length > 0 && <Scroll label="Dead letters">
          <table>
            <thead>
              <tr>
                <th scope="col" class="number">ID</th><th scope="col">Rejected</th><th scope="col">Topic</th><th scope="col" class="optional">Payload</th><th scope="col">Reason</th>
                <th scope="col"><span class="hidden">Actions</span></th>
              </tr>
            </thead>
            <tbody>{items.map((m) => (
              <tr key={m.id}>
                <th scope="row" class="number">{m.id}</th>
                <td>{dateAndSeconds(m.rejected_at)}</td>
                <td class="id">{shown(m.topic)}</td>
                <td class="id optional">{m.payload_base64 ? "(not text)" : shown(m.payload ?? "", shownCharacters)}</td>
                <td>{shown(m.reason, 1000)}</td>
                <td class="controls">
                  <button class="quiet" aria-label={`Show dead letter ${m.id}`} onClick={() => setOpened(m)}>Show</button>
                  {may("operate") && <button class="quiet" aria-label={`Send dead letter ${m.id} again`} onClick={() => ask("retry", { id: m.id })}>Send…</button>}
                  {may("admin") && <button class="quiet" aria-label={`Discard dead letter ${m.id}`} onClick={() => ask("discard", { id: m.id })}>Discard…</button>}
                </td>
              </tr>
            ))}</tbody>
          </table>
        </Scroll>}
        {(cursor ?? next) && <p class="hint">
          {count(items.length)} of {count(total)}. {cursor && <button class="quiet" onClick={() => setCursor(undefined)}>Oldest</button>}
          {next && <button class="quiet" onClick={() => setCursor(next)}>Newer</button>}
        </p>}
      </section>}
      {opened && <DeadLetter of={opened} close={() => setOpened(undefined)} />}
      {asked && (
        <Confirm title={actions[asked.action].title} action={actions[asked.action].button} danger={asked.action === "discard"} close={close}
          run={async () => void await handle(asked.action, asked.selection)}>
          <p>This {asked.action === "retry" ? "moves" : "deletes"} {plural(asked.messages, "dead letter")} {actions[asked.action].effect}.</p>
        </Confirm>
      )}
    </>
  );
}

function DeadLetter({ of: m, close }: { of: SetAsideMessage; close: () => void }): VNode {
  return (
    <Confirm title={`Dead letter ${m.id}`} close={close}>
      <dl class="facts">
        <dt>Topic</dt><dd class="id">{shown(m.topic, 1000)}</dd>
        {m.client && <><dt>Publisher</dt><dd class="id">{shown(m.client)}</dd></>}
        <dt>Received</dt><dd>{dateAndSeconds(m.received_at)}</dd>
        <dt>Rejected</dt><dd>{dateAndSeconds(m.rejected_at)}</dd>
        <dt>Reason</dt><dd>{shown(m.reason, 10_000)}</dd>
      </dl>
      <Payload payload={useMemo(() => decode(bytesOf(m)), [m])} />
    </Confirm>
  );
}
