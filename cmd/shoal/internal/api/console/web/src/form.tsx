// Forms in dialogs.
import type { ComponentChildren, InputHTMLAttributes, VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { type PathOf, post } from "./api.js";
import { shown } from "./decode.ts";
import type { RuleList, UserResult } from "./model.ts";
import { Field, Notice } from "./parts.jsx";
import { notes } from "./text.tsx";

// listOf splits a text, and drops the spaces around the parts.
export const listOf = (text: string, separator: string): string[] => text.split(separator).map((part) => part.trim()).filter(Boolean);

// Values reads and sets the fields of a form by their names.
export class Values {
  readonly #data: FormData;

  constructor(readonly form: HTMLFormElement) {
    this.#data = new FormData(form);
  }

  // set changes a field on the screen too. A list gets the option if it lacks it.
  set(name: string, text: string): void {
    const field = this.form.elements.namedItem(name) as HTMLInputElement | HTMLTextAreaElement | HTMLSelectElement;
    if (field instanceof HTMLSelectElement && ![...field.options].some((o) => o.value === text)) field.add(new Option(text));
    field.value = text;
    field.dispatchEvent(new Event("change"));
    this.#data.set(name, text);
  }

  text(name: string): string {
    return this.all(name)[0] ?? "";
  }

  // optional leaves an empty field out of a request.
  optional(name: string): string | undefined {
    return this.text(name) || undefined;
  }

  all(name: string): string[] {
    return this.#data.getAll(name).filter((v) => typeof v === "string").map((text) => text.replaceAll("\r\n", "\n"));
  }

  list(name: string, separator: string): string[] {
    return listOf(this.text(name), separator);
  }
}

// Outcome is what a dialog shows when its request is done. Without one it closes.
type Outcome = Promise<ComponentChildren>;

// Question stops a request that the user may not have meant. The dialog has a button for each answer.
export class Question extends Error {
  constructor(text: string, readonly answers: [label: string, run: () => Outcome][]) {
    super(text);
  }
}

export const messageOf = (error: unknown): string => shown(error instanceof Error ? error.message : String(error), 1000);

// outcome keeps a dialog open if the change that it made has warnings.
const outcome = (note?: string): VNode | undefined => (note ? <><p>The change is saved.</p>{notes(note)}</> : undefined);

// change changes secrets or rules, and returns the outcome.
export const change = async (path: PathOf<"post", UserResult | RuleList>, body: object): Promise<VNode | undefined> => outcome((await post(path, body)).note);

interface Props {
  title: string;
  action: string;
  danger?: boolean;
  submit: (values: Values) => Outcome;
  // With repeat the form stays, and the result is shown below it.
  repeat?: boolean;
  close: () => void;
  children: ComponentChildren;
}

// questionOf turns a refusal that advises a flag of a command into a question, if the form has a Check for that flag.
function questionOf(error: unknown, form: HTMLFormElement, submit: () => Outcome): Question | undefined {
  if (error instanceof Question) return error;
  const text = error instanceof Error ? error.message : "";
  for (const box of form.querySelectorAll<HTMLInputElement>("[data-flag]")) {
    const [flag, label] = [` ${box.dataset.flag}`, box.parentElement?.textContent ?? ""];
    if (!text.includes(flag)) continue;
    return new Question(text.replace(flag, ` "${label}"`), [[label, () => {
      box.checked = true;
      return submit();
    }]]);
  }
}

// FormDialog keeps what the user has typed if the request fails.
export function FormDialog({ title, action, danger, submit, repeat, close, children }: Props): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  const [state, setState] = useState<{ running?: boolean; done?: ComponentChildren; error?: string; answers?: Question["answers"] }>({});
  useLayoutEffect(() => dialog.current?.showModal(), []);
  const form = useRef<HTMLFormElement>(null);
  const submitForm = (): Outcome => submit(new Values(form.current!));
  const send = async (request: () => Outcome): Promise<void> => {
    setState({ running: true });
    try {
      const done = await request();
      if (done) setState({ done });
      else dialog.current?.close();
    } catch (error) {
      const question = form.current ? questionOf(error, form.current, submitForm) : undefined;
      setState({ error: messageOf(question ?? error), answers: question?.answers });
    }
  };
  const finished = Boolean(state.done) && !repeat;
  return (
    // An answer may have a secret that is shown only once, so the dialog stays while it waits.
    <dialog ref={dialog} onClose={close} onCancel={(e) => state.running && e.preventDefault()} aria-labelledby="dialog-title">
      <h2 id="dialog-title">{title}</h2>
      {/* A question is about the fields as they were. */}
      <form ref={form} onInput={() => state.answers && setState({})} onSubmit={(e) => { e.preventDefault(); void send(submitForm); }}>
        {!finished && <div class="fields">{children}</div>}
        <div role="status">{state.done}</div>
        {state.error && <Notice tone="bad">{state.error}.</Notice>}
        {state.answers && <p class="toolbar">{state.answers.map(([label, run]) => <button key={label} type="button" onClick={() => void send(run)}>{label}</button>)}</p>}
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

// Check is a check box. flag is the one of a command that does the same.
export const Check = ({ label, flag, ...props }: { label: string; flag?: string } & Omit<InputHTMLAttributes<HTMLInputElement>, "type" | "role">): VNode => (
  <label class="check"><input type="checkbox" data-flag={flag} {...props} />{label}</label>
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
