export type Params = Record<string, string | string[] | number | boolean | undefined>;

export class Problem extends Error {
  constructor(status: number, detail: string);
  status: number;
}

export function authorization(): Record<string, string>;
export function detail(text: string): string | undefined;
export function get<T>(path: string, params: Params, signal?: AbortSignal): Promise<T>;
export function post<T>(path: string, body: object): Promise<T>;
export function remove(path: string, params: Params): Promise<string | undefined>;
