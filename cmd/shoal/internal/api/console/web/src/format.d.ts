export function count(n: number): string;
export function brief(n: number): string;
export function bytes(n: number): string;
export function seconds(n: number): string;
export function plural(n: number, one: string, many?: string): string;
export function list(names: string[]): string;
export function leaderless(shards: string[]): string;
export function clock(ms: number): string;
export function visible(text: string): string;
