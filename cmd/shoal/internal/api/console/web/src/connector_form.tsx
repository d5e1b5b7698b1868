// The forms that add, edit and remove a connector that is defined in the cluster.
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { type Answer, get, post, type PostPath } from "./api.js";
import { Preview } from "./connector_preview.tsx";
import { Check, FormDialog, Input, messageOf, Question, type Values } from "./form.tsx";
import { href } from "./hooks.js";
import type { Connector, ConnectorDefinition, ConnectorDraft } from "./model.ts";
import { FromFile, type Origin } from "./origin.tsx";
import { Field, Notice } from "./parts.jsx";
import { sameConnector } from "./same.ts";

const fileKeys = ["url-file", "password-file", "secret-file", "headers-file", "ca", "cert", "key"];

const targets = { postgres: "PostgreSQL", kafka: "Kafka", http: "HTTP", mqtt: "MQTT broker (bridge)", yaml: "Any, with all settings as YAML" };

const bridgeExample = `mqtt:
  url: mqtts://cloud.example.org
  username: site-7
  out: [{topic: "plant/#", qos: 2}]`;

const Lines = ({ label, name, rows = 2, ...props }: { label: string; name: string; rows?: number; placeholder?: string; defaultValue?: string; required?: boolean }): VNode => (
  <Field label={label} class="wide"><textarea name={name} rows={rows} spellcheck={false} autocapitalize="off" autocomplete="off" {...props} /></Field>
);

function columnsOf(lines: string[]): Record<string, string> {
  const columns = new Map<string, string>();
  for (const line of lines) {
    const [, column, field] = /^([^:]+?)\s*:\s*(.+)$/.exec(line) ?? [];
    if (!column || !field) throw new Error(`Columns: write "${line}" as a column and its field, such as temp: json.temp`);
    if (columns.has(column)) throw new Error(`Columns: ${column} is there twice`);
    columns.set(column, field);
  }
  return Object.fromEntries(columns);
}

// partsOf splits a line that looks like a list. A Topic Filter may have these signs, so only the user knows.
const partsOf = (line: string): string[] => line.split(/\s*[,;]\s*/).filter(Boolean);

// draftOf gives the same defaults as shoal connector add. JSON is YAML too.
function draftOf(v: Values, split = false): ConnectorDraft {
  const filtersIn = (field: string): string[] => v.list(field, "\n").flatMap((line) => (split ? partsOf(line) : line));
  const name = v.text("name").trim();
  const topics = filtersIn("topics");
  const files = { "url-file": v.text("url") };
  switch (v.text("target")) {
    case "postgres": {
      const table = v.text("table").trim() || name.toLowerCase().replace(/[.-]/g, "_");
      return { name, files, yaml: JSON.stringify({ topics, postgres: { table, columns: columnsOf(v.list("columns", "\n")) } }) };
    }
    case "kafka":
      return { name, yaml: JSON.stringify({ topics, kafka: { brokers: v.list("brokers", ","), topic: v.text("kafka-topic").trim() || name } }) };
    case "http":
      return { name, files, yaml: JSON.stringify({ topics, http: {} }) };
    case "mqtt": {
      const rules = (filters: string[]): object[] | undefined => (filters.length > 0 ? filters.map((topic) => ({ topic })) : undefined);
      const mqtt = { url: v.text("broker").trim(), username: v.optional("username"), out: rules(topics), in: rules(filtersIn("in")) };
      return { name, files: v.text("password") ? { "password-file": v.text("password") } : {}, yaml: JSON.stringify({ mqtt }) };
    }
  }
  return { name, yaml: v.text("yaml"), files: Object.fromEntries(fileKeys.filter((key) => v.text(key).trim()).map((key) => [key, v.text(key)])) };
}

// send leaves the line out of errors about YAML that the form has made.
async function send<P extends PostPath>(path: P, v: Values, more: object): Promise<Answer<"post", P>> {
  try {
    return await post(path, { ...draftOf(v), ...more });
  } catch (error) {
    throw v.text("yaml") === "" && error instanceof Error ? new Error(error.message.replaceAll("yaml:1: ", ""), { cause: error }) : error;
  }
}

const Keys = ({ of }: { of?: ConnectorDefinition }): VNode => (
  <>
    <Lines label="Settings, as in the configuration file" name="yaml" rows={8} placeholder={bridgeExample} defaultValue={of?.yaml} required />
    {of?.missing && <Notice>The cluster lacks secrets, or their key. Give these again: {of.missing.join(", ")}.</Notice>}
    <details open={Boolean(of?.missing)}>
      <summary>Secrets and certificates</summary>
      <div class="fields">
        <p class="hint">Paste the contents of each file.{of && " An empty field keeps what is stored. If the target changes, give its secrets again."}</p>
        {fileKeys.map((key) => <Lines key={key} label={key} name={key} rows={1} />)}
      </div>
    </details>
  </>
);

const Last = ({ filters }: { filters: (v: Values) => string[] }): VNode => (
  <>
    <Check label="Save it even if the target is away or refuses" name="no-check" flag="--no-check" />
    <Preview filters={filters} test={(v, message) => send("connector/test", v, message)} />
  </>
);

export function AddConnector({ close }: { close: () => void }): VNode {
  const [target, setTarget] = useState("postgres");
  const add = async (v: Values): Promise<undefined> => {
    const save = async (split: boolean): Promise<undefined> => {
      const { name } = await send("connectors", v, { ...draftOf(v, split), no_check: v.text("no-check") !== "" });
      location.hash = href("connectors", name);
    };
    const list = ["topics", "in"].flatMap((field) => v.list(field, "\n")).find((line) => partsOf(line)[0] !== line);
    if (list === undefined) return save(false);
    throw new Question(`"${list}" looks like a list, but each line is one Topic Filter`, [["Split into filters", () => save(true)], ["Keep as one filter", () => save(false)]]);
  };
  return (
    <FormDialog title="Add a connector" action="Add" submit={add} close={close}>
      <Input label="Name" name="name" required />
      <Field label="Target">
        <select name="target" value={target} onChange={(e) => setTarget(e.currentTarget.value)}>
          {Object.entries(targets).map(([value, text]) => <option key={value} value={value}>{text}</option>)}
        </select>
      </Field>
      {target === "yaml" && <Keys />}
      {target !== "yaml" && target !== "mqtt" && <Lines label="Topic Filters, one on each line" name="topics" placeholder="plant/#" required />}
      {target === "mqtt" && <>
        <Input label="URL" name="broker" placeholder="mqtts://cloud.example.org" required wide />
        <Input label="User" name="username" />
        <Input label="Password" name="password" type="password" autocomplete="new-password" />
        <Lines label="Topic Filters to send, one on each line" name="topics" placeholder="plant/#" />
        <Lines label="Topic Filters to receive, one on each line" name="in" placeholder="commands/#" />
      </>}
      {target === "postgres" && <>
        <Input label="URL" name="url" placeholder="postgres://user:password@host/database" required wide />
        <Input label="Table" name="table" placeholder="the name of the connector" wide />
        <Lines label="Columns, one on each line" name="columns" placeholder={"time: received\ntemp: json.temp"} />
        <p class="hint">Without columns, Shoal creates a table for whole messages. The URL is never shown again.</p>
      </>}
      {target === "kafka" && <>
        <Input label="Brokers" name="brokers" placeholder="kafka:9092" required />
        <Input label="Kafka topic" name="kafka-topic" placeholder="the name of the connector" />
      </>}
      {target === "http" && <Input label="URL" name="url" placeholder="https://example.org/hook" required wide />}
      <Last filters={(v) => v.list("topics", "\n")} />
    </FormDialog>
  );
}

export function EditConnector({ name, origin, topics = [], close }: { name: string; origin: Origin; topics?: string[]; close: () => void }): VNode {
  const [stored, setStored] = useState<{ data?: ConnectorDefinition; error?: string }>({});
  // It is read once, so that it stays what the user has seen.
  useEffect(() => void get("connector/definition", { name }).then((data) => setStored({ data }), (e) => setStored({ error: messageOf(e) })), [name]);
  // Any change since is refused, without the question of saveEdits: the form cannot show where the stored secrets now lead.
  const edit = async (v: Values): Promise<undefined> => {
    if (!stored.data) throw new Error("The definition has not been read");
    const isEdited = v.text("yaml") !== stored.data.yaml || Object.keys(draftOf(v).files ?? {}).length > 0;
    if (isEdited) await send("connector/edit", v, { revision: stored.data.revision, no_check: v.text("no-check") !== "" });
  };
  return (
    <FormDialog title={`Edit ${name}`} action="Save" submit={edit} close={close}>
      <input type="hidden" name="name" value={name} />
      <FromFile of={origin} />
      {stored.error && <Notice tone="bad">{stored.error}.</Notice>}
      {stored.data && <><Keys of={stored.data} /><Last filters={() => topics} /></>}
    </FormDialog>
  );
}

export function RemoveConnector({ seen, origin, close }: { seen: Connector; origin: Origin; close: () => void }): VNode {
  const { name } = seen;
  const clashes = Boolean(seen.clashes_on);
  const remove = async (v: Values): Promise<undefined> => {
    await sameConnector(seen);
    await post("connector/remove", { name, force: v.text("force") !== "" });
    location.hash = href("connectors");
  };
  return (
    <FormDialog title={`Remove ${name}?`} action="Remove" danger submit={remove} close={close}>
      {!clashes && <FromFile of={origin} />}
      <p>{clashes ? "Only the cluster's definition is deleted. The connector goes on with that in the files." : "Its definition, secrets and queue are deleted. Nothing changes in its target."}</p>
      {!clashes && <Check label="Delete its queued and rejected messages" name="force" flag="--force" />}
    </FormDialog>
  );
}
