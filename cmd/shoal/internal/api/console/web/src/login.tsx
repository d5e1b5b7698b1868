// Logging in and out.
import type { ComponentChildren, VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { authorization, forgetToken, get, hasToken, logoutPath, post, type Problem, setLogin, setToken } from "./api.js";
import { shown } from "./decode.ts";
import { Check, Input, messageOf, Values } from "./form.tsx";
import type { Caller } from "./model.ts";
import { Notice } from "./parts.jsx";

export const Outside = ({ children }: { children: ComponentChildren }): VNode => <main class="outside"><img src="icon.svg" alt="" width="40" height="40" />{children}</main>;

// renewedKey marks a tab that has gone for a new company login, and has not been admitted since.
const renewedKey = "shoal-renewed";

// renewCompanyLogin leads to a new login. The proxy may pass on an expired token as long as its cookie lasts, so its session
// ends first. Only a new page can follow it to the company's login, which usually leads straight back to this view.
async function renewCompanyLogin(): Promise<void> {
  sessionStorage.setItem(renewedKey, "yes");
  if (logoutPath()) await fetch(logoutPath(), { redirect: "manual", cache: "no-store" }).catch(() => undefined);
  location.reload();
}

// useCompanyLogin renews a company login that has ended, but only once: a wrong clock must not cause a loop. It returns
// whether the page is about to leave.
export function useCompanyLogin(caller: Caller | undefined, error: Problem | undefined): boolean {
  const hasEnded = error?.status === 401 && !hasToken() && (Boolean(caller?.is_jwt) || error.message === "the company login has expired");
  const leaves = useRef(false);
  leaves.current ||= hasEnded && sessionStorage.getItem(renewedKey) === null;
  useLayoutEffect(() => void (leaves.current && renewCompanyLogin()), [leaves.current]);
  return leaves.current;
}

// getCaller asks who the user is.
export const getCaller = (signal: AbortSignal): Promise<Caller> => get("login", {}, signal).then((caller: Caller) => {
  sessionStorage.removeItem(renewedKey);
  return caller;
});

// isLogin reports whether the token in use is that of a user.
const isLogin = (): boolean => authorization().Authorization?.startsWith("Bearer shoal-login.") ?? false;

// Login is shown after the node has refused a request. It calls again when there is a new token.
export function Login({ refusal, again }: { refusal: Problem; again: () => void }): VNode {
  const wantsToken = refusal.status === 401;
  // A node without http-token-file says where its token is.
  const printsToken = /`(.+)` prints one$/.exec(refusal.message)?.[1];
  const isByCompany = refusal.message.startsWith("the company login");
  const [state, setState] = useState<{ running?: boolean; error?: string }>(() => (
    { error: isLogin() ? "Your login has ended" : isByCompany ? `T${shown(refusal.message, 500).slice(1)}` : wantsToken && hasToken() ? "This token is wrong" : undefined }
  ));
  // Nodes count a wrong token against its address, so it is not sent again.
  useLayoutEffect(() => void (wantsToken && forgetToken()), []);
  const tokenForm = useRef<HTMLFormElement>(null);
  const submit = async (form: HTMLFormElement): Promise<void> => {
    const token = tokenForm.current && new Values(tokenForm.current).text("token").trim();
    const v = new Values(form);
    if (token) {
      setToken(token);
    } else if (!v.text("user") || !v.text("password")) {
      return setState({ error: `Enter a user and its password${wantsToken ? ", or a token" : ""}` });
    } else {
      setState({ running: true });
      try {
        setLogin((await post("login", { user: v.text("user").trim(), password: v.text("password"), stay: v.text("stay") !== "" })).token);
      } catch (error) {
        return setState({ error: `Not logged in: ${messageOf(error)}` });
      }
    }
    again();
  };
  const onSubmit = (e: SubmitEvent): void => {
    e.preventDefault();
    void submit(e.currentTarget as HTMLFormElement);
  };
  // A password manager would take two passwords in one form for a change of the password.
  return (
    <Outside>
      <h1>Log in</h1>
      {isByCompany && logoutPath() && <button onClick={() => void renewCompanyLogin()}>New company login</button>}
      <form id="login" onSubmit={onSubmit}>
        <Input label="User" name="user" autocomplete="username" autofocus />
        <Input label="Password" name="password" type="password" autocomplete="current-password" />
        <Check label="Stay logged in, as on a wall screen" name="stay" />
      </form>
      {wantsToken && (
        <form ref={tokenForm} onSubmit={onSubmit}>
          <p class="or muted">or, until you close this tab</p>
          <Input label="Token of the HTTP API" name="token" type="password" autocomplete="new-password" />
        </form>
      )}
      {state.error && <Notice tone="bad">{state.error}.</Notice>}
      <button class="primary" form="login" disabled={state.running}>Log in</button>
      <p class="muted">
        A user needs a role: <code>shoal user set NAME --role read</code>.{" "}
        {printsToken ? <>In the node's container, or as root on its machine, <code>{shown(printsToken, 500)}</code> prints a token.</> : wantsToken ? <>Tokens are in the node's <code>http-token-file</code>, or else in <code>api-token</code> of its data directory.</> : !isByCompany && <>Without a login, {shown(refusal.message, 500)}.</>}
      </p>
    </Outside>
  );
}

// LogOut ends a user's login at the nodes too. The browser forgets it in any case. A company login ends at its proxy.
export function LogOut({ again }: { again: () => void }): VNode | null {
  const logOut = async (): Promise<void> => {
    const ended = isLogin() && post("logout", {}).catch(() => undefined);
    forgetToken();
    await ended;
    again();
  };
  if (hasToken()) return <button onClick={() => void logOut()}>Log out</button>;
  return logoutPath() ? <button onClick={() => location.assign(logoutPath())}>Log out</button> : null;
}
