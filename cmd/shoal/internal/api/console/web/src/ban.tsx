import type { VNode } from "preact";
import { post } from "./api.js";
import { Choice, FormDialog, Input, Question, type Values } from "./form.tsx";
import { seconds } from "./format.js";
import type { Ban as Stored } from "./model.ts";
import { operatorBan, sameBan } from "./same.ts";
import { exact } from "./text.tsx";

const banText = (b: Stored): string => (
  `${b.ends_seconds ? `for another ${seconds(b.ends_seconds)}` : "with no end"}${b.by ? `, by ${b.by}` : ""}${b.reason ? `, for the reason "${b.reason}"` : ""}`
);

async function ban(v: Values): Promise<undefined> {
  const kind = v.text("kind");
  const typed = v.text("who");
  const send = async (who: string): Promise<undefined> => {
    const banned = { [kind]: who };
    const write = async (): Promise<undefined> => void await post("bans", { ...banned, seconds: Number(v.text("seconds")), reason: v.text("reason") });
    const present = who ? await operatorBan(banned) : undefined;
    if (!present) return write();
    throw new Question(`${exact(who)} is banned already, ${banText(present)}. A new ban replaces its end and its reason`,
      [["Replace that ban", () => sameBan(banned, present).then(write)]]);
  };
  if (kind === "address" || typed === typed.trim()) return send(typed.trim());
  throw new Question(`${exact(typed)} begins or ends with a space, so a ban of it does not apply to the name without`,
    [typed.trim(), typed].filter(Boolean).map((who) => [`Ban ${exact(who)}`, () => send(who)]));
}

// Ban is the form for a new ban, which may begin with a client.
export const Ban = ({ client, close }: { client?: string; close: () => void }): VNode => (
  <FormDialog title="Ban clients" action="Ban" danger submit={ban} close={close}>
    <Choice label="Ban by" name="kind" options={[["client", "Client Identifier"], ["user", "User"], ["address", "Address or range"]]} />
    <Choice label="For" name="seconds" initial="3600" options={[["600", "10 minutes"], ["3600", "1 hour"], ["86400", "1 day"], ["604800", "1 week"], ["0", "No end"]]} />
    <Input label="Identifier, user or address" name="who" defaultValue={client} required wide />
    <Input label="Reason" name="reason" wide />
    <p class="hint">All nodes disconnect these clients, and refuse them until the ban ends. Their sessions stay.</p>
  </FormDialog>
);
