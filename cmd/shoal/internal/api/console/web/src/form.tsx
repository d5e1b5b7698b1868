// Forms in dialogs.
import type { ComponentChildren, InputHTMLAttributes, VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { type PathOf, post } from "./api.js";
import { shown } from "./decode.ts";
import type { RuleList, UserResult } from "./model.ts";
import { Field, Notice } from "./parts.jsx";
import { notes } from "./text.tsx";

// Values reads the fields of a form by their names.
export class Values {
  readonly #data: FormData;

  constructor(form: HTMLFormElement) {
    this.#data = new FormData(form);
  }

  text(name: string): string {
    return this.all(name)[0] ?? "";
  }

  // optional leaves an empty field out of a request.
  optional(name: string): string | undefined {
    return this.text(name) || undefined;
  }

  all(name: string): string[] {
    return this.#data.getAll(name).filter((v) => typeof v === "string");
  }

  // list splits a field, and drops the spaces around the parts.
  list(name: string, separator: string): string[] {
    return this.text(name).split(separator).map((part) => part.trim()).filter(Boolean);
  }
}

export const messageOf = (error: unknown): string => shown(error instanceof Error ? error.message : String(error), 1000);

// outcome keeps a dialog open if the change that it made has warnings.
export const outcome = (note?: string): VNode | undefined => (note ? <><p>The change is saved.</p>{notes(note)}</> : undefined);

// change changes users or rules, and returns the outcome.
export const change = async (path: PathOf<"post", UserResult | RuleList>, body: object): Promise<VNode | undefined> => outcome((await post(path, body)).note);

interface Props {
  title: string;
  action: string;
  danger?: boolean;
  // submit returns what the dialog shows then, or nothing to close it.
  submit: (values: Values) => Promise<ComponentChildren>;
  // With repeat the form stays, and the result is shown below it.
  repeat?: boolean;
  close: () => void;
  children: ComponentChildren;
}

// FormDialog keeps what the user has typed if the request fails.
export function FormDialog({ title, action, danger, submit, repeat, close, children }: Props): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  const [state, setState] = useState<{ running?: boolean; done?: ComponentChildren; error?: string }>({});
  useLayoutEffect(() => dialog.current?.showModal(), []);
  const send = async (form: HTMLFormElement): Promise<void> => {
    setState({ running: true });
    try {
      const done = await submit(new Values(form));
      if (done) setState({ done });
      else dialog.current?.close();
    } catch (error) {
      setState({ error: messageOf(error) });
    }
  };
  const finished = Boolean(state.done) && !repeat;
  return (
    // An answer may have a secret that is shown only once, so the dialog stays while it waits.
    <dialog ref={dialog} onClose={close} onCancel={(e) => state.running && e.preventDefault()} aria-labelledby="dialog-title">
      <h2 id="dialog-title">{title}</h2>
      <form onSubmit={(e) => { e.preventDefault(); void send(e.currentTarget); }}>
        {!finished && <div class="fields">{children}</div>}
        <div role="status">{state.done}</div>
        {state.error && <Notice tone="bad">{state.error}.</Notice>}
        <div class="buttons">
          <button type="button" disabled={state.running} onClick={() => dialog.current?.close()}>{state.done ? "Close" : "Cancel"}</button>
          {!finished && <button class={danger ? "danger" : "primary"} disabled={state.running}>{action}</button>}
        </div>
      </form>
    </dialog>
  );
}

// Input is a field for names and topics, which the browser must not correct.
export function Input({ label, wide, ...props }: { label: string; wide?: boolean } & InputHTMLAttributes<HTMLInputElement>): VNode {
  return <Field label={label} class={wide ? "wide" : ""}><input spellcheck={false} autocapitalize="off" autocomplete="off" {...props} /></Field>;
}

export const Check = ({ label, ...props }: { label: string } & Omit<InputHTMLAttributes<HTMLInputElement>, "type" | "role">): VNode => (
  <label class="check"><input type="checkbox" {...props} />{label}</label>
);

// Choice is a list to choose from. options has the texts by value, in their order.
export const Choice = ({ label, name, options, initial }: { label: string; name: string; options: [string, string][]; initial?: string }): VNode => {
  const [value, setValue] = useState(initial ?? options[0]?.[0]);
  return (
    <Field label={label}>
      <select name={name} value={value} onChange={(e) => setValue(e.currentTarget.value)}>
        {options.map(([v, text]) => <option key={v} value={v}>{text}</option>)}
      </select>
    </Field>
  );
};
