// What the user may do. The node checks each request; this only keeps the pages from offering what it would refuse.
import type { Caller } from "./model.ts";

export type Role = Caller["role"];

// roles are in ascending order, each with what it adds.
export const roles: [Role, string][] = [["view", "sees no payloads"], ["read", "sees data, changes nothing"], ["operate", "also publishes and steers"], ["admin", "may do everything"]];

const rankOf = (role: Role): number => roles.findIndex(([name]) => name === role);

let rank = 0;

// setRole is called each time before the pages are drawn.
export const setRole = (role: Role): void => void (rank = rankOf(role));

export const may = (role: Role): boolean => rank >= rankOf(role);
