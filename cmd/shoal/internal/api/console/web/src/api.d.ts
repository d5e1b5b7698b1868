import type { Api } from "./model.ts";

// Answer is what the API answers to a method at a path.
export type Answer<M extends "get" | "post", P extends keyof Api[M]> = Api[M][P];
export type PostPath = keyof Api["post"];
// PathOf is the union of the paths at which the answer to a method is a T.
export type PathOf<M extends "get" | "post", T> = { [P in keyof Api[M]]: Api[M][P] extends T ? P : never }[keyof Api[M]];

export type Params = Record<string, string | string[] | number | boolean | undefined>;

export class Problem extends Error {
  constructor(status: number, detail: string);
  status: number;
}

export function unconfirmed(status: number, detail: string): Problem;
export function hasToken(): boolean;
export function logoutPath(): string;
export function setToken(value: string): void;
export function setLogin(value: string): void;
export function forgetToken(): void;
export function authorization(): Record<string, string>;
export function detail(text: string): string | undefined;
export function get<P extends keyof Api["get"]>(path: P, params: Params, signal?: AbortSignal): Promise<Answer<"get", P>>;
export function post<P extends PostPath>(path: P, body: object): Promise<Answer<"post", P>>;
export function remove(path: string, params: Params): Promise<string | undefined>;
