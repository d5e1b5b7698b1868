import type { ComponentChildren, VNode } from "preact";
import { useState } from "preact/hooks";
import { get, post } from "./api.js";
import { bytesOf, decode, hex } from "./decode.ts";
import { saveEdits } from "./edit.ts";
import { Check, Choice, FormDialog, Input, Question, type Values } from "./form.tsx";
import { bytes, clock } from "./format.js";
import type { RetainedMessage } from "./model.ts";
import { Field, Notice } from "./parts.jsx";

// payloadOf returns the field of the request that has the payload.
function payloadOf(form: string, text: string): object {
  if (form === "hex") {
    const digits = text.replace(/\s/g, "");
    if (digits.length % 2 || /[^0-9a-f]/i.test(digits)) throw new Error("The payload is not hex: write two digits for each byte, such as 01 ff");
    return { payload_base64: btoa(digits.replace(/../g, (pair) => String.fromCharCode(parseInt(pair, 16)))) };
  }
  try {
    if (form === "json") JSON.parse(text);
  } catch (error) {
    throw new Error(`The payload is not JSON: ${(error as Error).message}`, { cause: error });
  }
  return { payload: text };
}

async function publish(v: Values): Promise<VNode> {
  const sent = await post("publish", {
    topic: v.text("topic"), qos: Number(v.text("qos")), retain: v.text("retain") !== "", ...payloadOf(v.text("form"), v.text("payload")),
  });
  return <Notice tone="good">Published {bytes(sent.bytes)} at {clock(Date.now())}.</Notice>;
}

const PayloadFields = ({ payload, form, qos }: { payload?: string; form?: string; qos: string }): VNode => (
  <>
    <Field label="Payload" class="wide"><textarea name="payload" rows={5} spellcheck={false} defaultValue={payload} /></Field>
    <Choice label="Payload is" name="form" initial={form} options={[["text", "Text"], ["json", "JSON"], ["hex", "Hex"]]} />
    <Choice label="QoS" name="qos" initial={qos} options={[["0", "0"], ["1", "1"], ["2", "2"]]} />
  </>
);

export const Publish = ({ topic, close }: { topic: string; close: () => void }): VNode => (
  <FormDialog title="Publish a message" action="Publish" repeat submit={publish} close={close}>
    <Input label="Topic" name="topic" defaultValue={topic} required wide />
    <PayloadFields qos="1" />
    <Check label="Retain" name="retain" />
    <p class="hint">ACL rules do not apply here. Without <i>Retain</i>, the topic keeps the retained message that it has. An empty retained message deletes that.</p>
  </FormDialog>
);

// fieldsOf takes hex for what a text field would alter.
function fieldsOf(m: RetainedMessage): Record<"payload" | "form" | "qos", string> {
  const { bytes, text, lines } = decode(bytesOf(m));
  const isText = text !== undefined && !/[\r\0]/.test(text);
  return { payload: isText ? text : hex(bytes), form: !isText ? "hex" : lines ? "json" : "text", qos: String(m.qos) };
}

// propertiesOf lists what a change removes. The expiry has no value here, because that counts down.
const propertiesOf = (m: RetainedMessage): string[] => [
  ...Object.entries(m.properties ?? {}).filter(([name]) => name !== "expiry_seconds").map((p) => JSON.stringify(p)),
  ...m.expires_seconds === undefined ? [] : ["expiry"],
];

// ChangeRetained replaces a retained message by publishing another one.
export function ChangeRetained({ message, close }: { message: RetainedMessage; close: () => void }): VNode {
  const [seen] = useState(message); // the page behind the dialog moves on
  const { topic } = seen;
  const [latest, setLatest] = useState(message);
  // The user has agreed to replace known.
  const save = (v: Values, known: RetainedMessage): Promise<ComponentChildren> => {
    let now = known;
    const read = async (): Promise<RetainedMessage> => {
      now = await get("retained/message", { topic });
      setLatest(now);
      return now;
    };
    return saveEdits({ read, fieldsOf, together: ["payload", "form", "qos"] }, known, v, async () => {
      if (!(v.text("form") === "hex" ? v.text("payload").trim() : v.text("payload"))) throw new Error("An empty payload would delete the message: use Delete for that");
      if (propertiesOf(now).some((p) => !propertiesOf(known).includes(p))) {
        throw new Question("Nothing was saved, because somebody else has meanwhile given this message properties or an expiry, which saving would remove",
          [["Save mine anyway", () => save(v, now)]]);
      }
      return void await post("publish", { topic, qos: Number(v.text("qos")), retain: true, ...payloadOf(v.text("form"), v.text("payload")) });
    });
  };
  return (
    <FormDialog title="Change this retained message" action="Publish" submit={(v) => save(v, seen)} close={close}>
      <PayloadFields {...fieldsOf(seen)} />
      {propertiesOf(latest).length > 0 && <Notice>The new message has none of the properties of this one, and does not expire.</Notice>}
      <p class="hint">Present subscribers get the new message too.</p>
    </FormDialog>
  );
}
