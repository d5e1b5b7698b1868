// Parts that several views use.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { leaderless } from "./format.js";

// Page is a view: its title gets the focus, so that a screen reader says where the user is.
export function Page({ title, intro, actions, children }) {
  const heading = useRef();
  useLayoutEffect(() => {
    document.title = `${title} · Shoal`;
    heading.current.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [title]);
  return (
    <main id="main">
      <header class="page">
        <div>
          <h1 tabIndex={-1} ref={heading}>{title}</h1>
          {intro && <p class="muted">{intro}</p>}
        </div>
        {actions && <div class="actions">{actions}</div>}
      </header>
      {children}
    </main>
  );
}

export const Badge = ({ tone = "", children }) => <span class={`badge ${tone}`}>{children}</span>;

export const Notice = ({ tone = "warn", children }) => <div class={`notice ${tone}`} role={tone === "bad" ? "alert" : "status"}>{children}</div>;

// Stale says that the figures on the page are old, or that there are none.
export const Stale = ({ error, at }) =>
  error ? <Notice tone="bad">{at ? `These figures are from ${new Date(at).toLocaleTimeString("en-GB")}: ` : error.status !== 403 && "There is no answer: "}{error.message}.</Notice> : null;

export const Tile = ({ label, value, note, tone }) => (
  <div class="tile">
    <dt>{label}</dt>
    <dd class={tone}>{value}{note && <small>{note}</small>}</dd>
  </div>
);

// Scroll holds a table that may be wider than the screen.
export const Scroll = ({ label, children }) => <div class="scroll" role="region" aria-label={label} tabIndex={0}>{children}</div>;

export const Field = ({ label, class: kind, children }) => <label class={`field ${kind ?? ""}`}><span>{label}</span>{children}</label>;

// Text is a field whose text a list searches for. value is what the list shows now; the field
// follows it unless the user is typing there.
export function Text({ value = "", input = useRef(), ...props }) {
  useLayoutEffect(() => {
    if (document.activeElement !== input.current) input.current.value = value;
  }, [value]);
  return <input type="search" ref={input} spellcheck={false} autocapitalize="off" autocomplete="off" {...props} />;
}

// Search is a Text to which / moves the focus.
export function Search(props) {
  const input = useRef();
  useLayoutEffect(() => {
    const pressed = (e) => {
      if (e.key !== "/" || e.ctrlKey || e.metaKey || e.altKey || e.target.closest("input, select, textarea, dialog")) return;
      e.preventDefault();
      input.current.focus();
    };
    addEventListener("keydown", pressed);
    return () => removeEventListener("keydown", pressed);
  }, []);
  return <Text input={input} {...props} />;
}

// More is what follows the rows of a list.
export function More({ list, none }) {
  if (list.error?.status === 400) return <Notice>Check the filters: {list.error.message}.</Notice>;
  if (list.error) return <Notice tone="bad">The list is not complete: {list.error.message}. <button onClick={list.items.length ? list.more : list.reload}>Try again</button></Notice>;
  if (list.loading) return <p class="more muted" role="status">{list.items.length ? "Searching for more…" : "Searching…"}</p>;
  return (
    <>
      {list.missing?.length > 0 && <Notice>The list is not complete: {leaderless(list.missing)}. <button onClick={list.reload}>Try again</button></Notice>}
      {list.next ? <p class="more"><button onClick={list.more}>Show more</button></p>
        : !list.items.length && !list.missing?.length && <p class="more muted" role="status">{none}</p>}
    </>
  );
}

// Confirm asks before it calls run, and shows what run returns, or why it failed. Without an action it only shows its children.
export function Confirm({ title, action, danger, run, close, children }) {
  const dialog = useRef();
  const [state, setState] = useState({});
  useLayoutEffect(() => dialog.current.showModal(), []);
  const go = async () => {
    setState({ running: true });
    try {
      const done = await run();
      if (done) setState({ done });
      else dialog.current.close();
    } catch (error) {
      setState({ error });
    }
  };
  return (
    <dialog ref={dialog} onClose={close} aria-labelledby="dialog-title">
      <h2 id="dialog-title">{title}</h2>
      {state.done ? <div role="status">{state.done}</div> : children}
      {state.error && <Notice tone="bad">{state.error.message}.</Notice>}
      <div class="buttons">
        <button onClick={() => dialog.current.close()}>{state.done || !action ? "Close" : "Cancel"}</button>
        {action && !state.done && <button class={danger ? "danger" : "primary"} disabled={state.running} onClick={go}>{action}</button>}
      </div>
    </dialog>
  );
}
