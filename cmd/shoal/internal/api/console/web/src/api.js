// Requests to the node that has served this page. Their paths are relative, because a proxy may have put it below a path.
import { leaderless } from "./format.js";

// A token of the node's file cannot be revoked from here, so it ends with the tab. That of a user's login is for all tabs, and
// outlasts the browser: a wall screen has only a bookmark.
const key = "shoal-token";
const token = () => sessionStorage.getItem(key) ?? localStorage.getItem(key) ?? "";

export const hasToken = () => token() !== "";

export const setToken = (value) => sessionStorage.setItem(key, value);

export function setLogin(value) {
  sessionStorage.removeItem(key);
  localStorage.setItem(key, value);
}

// forgetToken forgets the token that is in use.
export const forgetToken = () => (sessionStorage.getItem(key) === null ? localStorage : sessionStorage).removeItem(key);

// logoutPath returns where the proxy ends the company login, or "" if the node has seen none.
let proxyLogout = "";
export const logoutPath = () => proxyLogout;

// Problem is an answer of the API that says what is wrong. Its status is 0 if the node did not
// answer.
export class Problem extends Error {
  constructor(status, detail) {
    super(detail);
    this.status = status;
  }
}

// unconfirmed is the Problem of a change whose outcome is unknown: it may be in a log already, and apply once that has a leader.
export const unconfirmed = (status, detail) => new Problem(status, `${detail}. The change may still take effect, so check before you repeat it`);

// These are sent with POST, but change nothing that the user could check.
const queries = /\/(login|connector\/test|history\/preview|retained\/previews|rules\/check)$/;

// patience is how long a request may take, in milliseconds. A node answers within 18 s, if only to
// say that it cannot, but one that is frozen keeps the connection and says nothing.
const patience = 20_000;

// latin has a character for each byte of the text in UTF-8: headers can have no others.
const latin = (text) => String.fromCharCode(...new TextEncoder().encode(text));

export const authorization = () => (hasToken() ? { Authorization: `Bearer ${latin(token())}` } : {});

// send returns the answer. It throws a Problem, or what signal was aborted with.
async function send(method, path, params, { body, signal } = {}) {
  const given = Object.entries(params ?? {}).filter(([, v]) => v !== undefined && v !== ""); // a list keeps its empty texts
  const query = new URLSearchParams(given.flatMap(([name, values]) => [values].flat().map((v) => [name, v])));
  const headers = { ...authorization(), Accept: "application/json" }; // a login proxy then answers 401, and does not redirect
  if (body) headers["Content-Type"] = "application/json";
  const late = AbortSignal.timeout(patience);
  const isChange = method !== "GET" && !queries.test(path) && !body?.dry_run;
  const problem = (status, why) => (isChange && (status === 0 || status >= 500) ? unconfirmed(status, why) : new Problem(status, why));
  let answer, text;
  try {
    answer = await fetch(`${path}${query.size ? `?${query}` : ""}`, {
      method, headers, signal: signal ? AbortSignal.any([signal, late]) : late, body: body && JSON.stringify(body), credentials: "same-origin", cache: "no-store",
    });
    text = await answer.text();
  } catch (err) {
    if (signal?.aborted) throw err;
    throw problem(0, "the node does not answer");
  }
  proxyLogout = answer.headers.get("Shoal-Logout-Path") ?? proxyLogout;
  if (answer.ok) return JSON.parse(text);
  if (answer.status === 401 && !path.endsWith("/login")) dispatchEvent(new Event("refused"));
  const status = `${answer.status} ${answer.statusText}`.trim();
  throw problem(answer.status, detail(text) ?? (answer.status >= 502 ? `the proxy reaches no node (${status})` : status));
}

// detail returns what is wrong, if the API says so: something else may have answered. Several reasons get one line.
export function detail(text) {
  try {
    return JSON.parse(text).detail?.replaceAll("\n", "; ");
  } catch {
    return undefined;
  }
}

export const get = (path, params, signal) => send("GET", `../api/v1/${path}`, params, { signal });
export const post = (path, body) => send("POST", `../api/v1/${path}`, {}, { body });

// remove deletes all that the parameters select. A request deletes one page. It returns the last note.
export async function remove(path, params) {
  const missing = [];
  let note;
  for (let cursor; ; ) {
    const page = await send("DELETE", `../api/v1/${path}`, { ...params, cursor });
    missing.push(...(page.missing ?? []));
    note = page.note ?? note;
    cursor = page.next;
    if (!cursor) break;
  }
  if (missing.length) throw unconfirmed(503, `${leaderless(missing)}, the others are done`);
  return note;
}
