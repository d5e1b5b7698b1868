import type { VNode } from "preact";
import { post } from "./api.js";
import { Check, Choice, FormDialog, Input, type Values } from "./form.tsx";
import { bytes, clock } from "./format.js";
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

export const Publish = ({ topic, close }: { topic: string; close: () => void }): VNode => (
  <FormDialog title="Publish a message" action="Publish" repeat submit={publish} close={close}>
    <Input label="Topic" name="topic" defaultValue={topic} required wide />
    <Field label="Payload" class="wide"><textarea name="payload" rows={5} spellcheck={false} /></Field>
    <Choice label="Payload is" name="form" options={[["text", "Text"], ["json", "JSON"], ["hex", "Hex"]]} />
    <Choice label="QoS" name="qos" initial="1" options={[["0", "0"], ["1", "1"], ["2", "2"]]} />
    <Check label="Retain" name="retain" />
    <p class="hint">ACL rules do not apply here. An empty retained message deletes the one that the topic has.</p>
  </FormDialog>
);
