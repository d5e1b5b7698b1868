// The form for the queue limits of an offline session.
import type { ComponentChildren, VNode } from "preact";
import { useState } from "preact/hooks";
import { get, post, unconfirmed } from "./api.js";
import { given, saveEdits } from "./edit.ts";
import { Choice, FormDialog, Input, type Values } from "./form.tsx";
import { leaderless } from "./format.js";
import type { SessionDetails } from "./model.ts";
import { isLimit } from "./queue.ts";
import { parseSize, sizeText } from "./size.ts";

export const overflows: Record<string, string> = {
  auto: "the oldest message makes room at a limit that is set; otherwise publishers wait",
  "drop-oldest": "the oldest message makes room for a new one",
  "drop-new": "new messages are dropped",
  reject: "new messages are dropped, and publishers that can be told get an error",
  block: "publishers wait",
};

// settable are the policies that the API takes.
const settable = ["auto", "drop-oldest", "drop-new"];

const fieldsOf = (s: SessionDetails): Record<"maximum_messages" | "maximum_size" | "policy", string> => ({
  maximum_messages: isLimit(s.max_queued_messages) ? String(s.max_queued_messages) : "",
  maximum_size: isLimit(s.max_queued_bytes) ? sizeText(s.max_queued_bytes) : "",
  policy: s.queue_overflow,
});

export function SessionLimits({ session, close }: { session: SessionDetails; close: () => void }): VNode {
  const [seen] = useState(session); // the page behind the dialog moves on
  const { client } = seen;
  const f = fieldsOf(seen);
  const read = async (): Promise<SessionDetails> => {
    const now = await get("session", { client });
    if (now.node) throw new Error("Nothing was saved, because the client has connected again. These limits are for a client that is away");
    return now;
  };
  const save = (v: Values): Promise<ComponentChildren> => saveEdits({ read, fieldsOf, changer: "a reconnect of the client or somebody else" }, seen, v, async (edited, revision) => {
    if (Object.keys(edited).length === 0) return;
    const { missing } = await post("sessions/limit", {
      client, revision, queue_overflow: edited.policy, max_queued_messages: given(edited.maximum_messages, Number),
      max_queued_bytes: given(edited.maximum_size, (text) => (text.trim() ? parseSize("Maximum size", text) : 0)),
    });
    if (missing) throw unconfirmed(503, leaderless(missing));
    return undefined;
  });
  return (
    <FormDialog title="Limits of this queue" action="Save" submit={save} close={close}>
      <Input label="Maximum messages" name="maximum_messages" type="number" min={1} placeholder="no limit" defaultValue={f.maximum_messages} />
      <Input label="Maximum size" name="maximum_size" placeholder="no limit" defaultValue={f.maximum_size} />
      <Choice label="When the queue is full" name="policy" initial={f.policy} options={[...new Set([...settable, f.policy])].map((p) => [p, p])} />
      <p class="hint">Write the size as in 500MiB or 5GB. These limits hold until the client is back, and its queue is below the limits of the settings.</p>
    </FormDialog>
  );
}
