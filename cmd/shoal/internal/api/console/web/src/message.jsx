import { useState } from "preact/hooks";
import { get, remove } from "./api.js";
import { bytes, seconds, visible } from "./format.js";
import { href, usePoll } from "./hooks.js";
import { Confirm, Notice, Page, Stale } from "./parts.jsx";
import { PropertyFacts, RetainedPayload } from "./payload.tsx";
import { ChangeRetained } from "./publish.tsx";
import { may, unnamedPublisher } from "./role.ts";
import { sameRetained } from "./same.ts";

// Message shows the retained message of one topic.
export function Message({ route }) {
  const topic = route.item;
  const { data: m, error, at, reload } = usePoll((signal) => get("retained/message", { topic }, signal), 5000, [topic]);
  const [asked, setAsked] = useState();
  const close = () => (setAsked(), reload());
  const gone = error?.status === 404;
  const actions = <>
    <a class="button" href={href("topics", undefined, { topic })}>Watch live</a>
    {m && !gone && may("operate") && <button onClick={() => setAsked("change")}>Change…</button>}
    {m && !gone && may("operate") && <button class="danger" onClick={() => setAsked("delete")}>Delete…</button>}
  </>;
  return (
    <Page title={visible(topic)} actions={actions} intro={<a href={href("retained")}>All retained messages</a>}>
      {gone ? <Notice>This topic has no retained message{m && " any more"}.</Notice> : <Stale error={error} at={at} />}
      {m && !gone && <>
        <RetainedPayload message={m} />
        <dl class="facts">
          <dt>Published by</dt><dd class="id">{m.publisher ? <a href={href("clients", m.publisher)}>{visible(m.publisher)}</a> : unnamedPublisher()}</dd>
          <dt>Age</dt><dd>{seconds(m.age_seconds)}</dd>
          <dt>Expires</dt><dd>{expires(m)}</dd>
          <dt>Size</dt><dd>{bytes(m.bytes)}, with topic and properties</dd>
          <dt>QoS</dt><dd>{m.qos}</dd>
          <PropertyFacts properties={m.properties} />
        </dl>
      </>}
      {asked === "change" && <ChangeRetained message={m} close={close} />}
      {asked === "delete" && <Delete message={m} close={close} />}
    </Page>
  );
}

function Delete({ message, close }) {
  const [seen] = useState(message); // the page behind the dialog moves on
  return (
    <Confirm title="Delete this retained message?" action="Delete" danger close={close} run={() => sameRetained(seen).then(() => remove("retained", { filter: seen.topic }))}>
      <p>New subscribers will not get it. Present subscribers get an empty message, as from any client that deletes one.</p>
    </Confirm>
  );
}

export const expires = (m) => (m.expires_seconds === undefined ? "never" : `in ${seconds(m.expires_seconds)}`);
