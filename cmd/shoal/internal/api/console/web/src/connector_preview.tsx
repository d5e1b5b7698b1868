// What a connector that is not saved yet makes of a live message.
import type { VNode } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { get } from "./api.js";
import { shown } from "./decode.ts";
import { Input, messageOf, Values } from "./form.tsx";
import type { Tested } from "./model.ts";
import { Notice, Scroll } from "./parts.jsx";

// pollInterval is the time between two looks for a message, in milliseconds.
const pollInterval = 500;

// latest returns a whole message of the busiest topic that has one. Nodes keep messages only from the first look on.
async function latest(filters: string[], signal: AbortSignal): Promise<object | undefined> {
  for (const filter of filters) {
    const topic = (await get("topics", { filter, sort: "messages", limit: 1 }, signal)).items.find((row) => row.messages > 0)?.name;
    const m = topic && (await get("topic/messages", { topic }, signal)).items.filter((m) => !m.truncated).pop();
    if (m) {
      const devices = m.publisher ? (await get("devices", { client: m.publisher }, signal)).items : [];
      return { topic, payload_base64: m.payload_base64, client: m.publisher, user: devices[0]?.user, qos: m.qos, retain: m.retain, properties: m.properties };
    }
  }
}

interface Props {
  // filters returns those of the connector, if the form knows them.
  filters: (v: Values) => string[];
  test: (v: Values, message: object) => Promise<Tested>;
}

// Preview belongs into a form. It waits for a message until the form closes, and writes nothing.
export function Preview({ filters, test }: Props): VNode {
  const [state, setState] = useState<{ waiting?: string[]; tested?: Tested; error?: string }>({});
  const running = useRef<AbortController>(undefined);
  const result = useRef<HTMLDivElement>(null);
  useEffect(() => () => running.current?.abort(), []);
  useEffect(() => void (running.current && result.current?.scrollIntoView({ block: "nearest" })), [state]);
  const run = async (form: HTMLFormElement): Promise<void> => {
    running.current?.abort();
    const { signal } = (running.current = new AbortController());
    const v = new Values(form);
    const waiting = [v.list("sample", "\n"), filters(v)].find((list) => list.length > 0) ?? ["#"];
    setState({ waiting });
    try {
      let message;
      while (!(message = await latest(waiting, signal))) await new Promise((resolve) => setTimeout(resolve, pollInterval));
      const tested = await test(new Values(form), message);
      if (!signal.aborted) setState({ tested });
    } catch (error) {
      if (!signal.aborted) setState({ error: messageOf(error) });
    }
  };
  return (
    <>
      <div class="filters">
        <Input label="Topic of a live message" name="sample" placeholder="any of its topics" wide />
        <button type="button" onClick={({ currentTarget: { form } }) => void (form?.reportValidity() && run(form))}>Preview</button>
      </div>
      <div ref={result} class="connector-preview" role="status" style={{ minWidth: 0 }}>
        {state.waiting && <p class="muted">Waiting for a message on {shown(state.waiting.join(", "))}…</p>}
        {state.error && <Notice tone="bad">{state.error}.</Notice>}
        {state.tested && <Rows of={state.tested} />}
      </div>
    </>
  );
}

const Rows = ({ of: t }: { of: Tested }): VNode => (
  <>
    <p class="muted">A message on {shown(t.topic)}{t.rows ? " becomes:" : t.rejection ? ":" : " has no items, so there is nothing to write."}</p>
    {t.rows && <Scroll label="Rows of the message">
      <table>
        <thead><tr>{t.columns?.map((column) => <th key={column} scope="col">{shown(column)}</th>)}</tr></thead>
        <tbody>{t.rows.map((row, i) => (
          <tr key={i}>{row.map((value, j) => <td key={j}>{value === null ? <span class="muted">null</span> : shown(value, 500)}</td>)}</tr>
        ))}</tbody>
      </table>
    </Scroll>}
    {t.more && <p class="muted">And {t.more} more.</p>}
    {t.absent && <Notice>The message has no {shown(t.absent.join(", and no "))}.</Notice>}
    {t.ignored && <Notice>The connector would not get this message: {t.ignored}.</Notice>}
    {t.rejection && <Notice tone="bad">The message would become a dead letter: {shown(t.rejection, 1000)}.</Notice>}
    {t.failure && <Notice>The target has not checked these values: {shown(t.failure, 1000)}.</Notice>}
  </>
);
