// What the user may do. The node checks each request; this only keeps the pages from offering what it would refuse.
import type { Caller } from "./model.ts";

export type Role = Caller["role"];

// roles are in ascending order, each with what it adds.
export const roles: [Role, string][] = [["view", "sees no payloads"], ["read", "sees data, changes nothing"], ["operate", "also publishes and steers"], ["admin", "may do everything"]];

const rankOf = (role: Role): number => roles.findIndex(([name]) => name === role);

let caller: Pick<Caller, "role" | "tenant"> = { role: "view" };

// setCaller is called each time before the pages are drawn.
export const setCaller = (who: Caller): void => void (caller = who);

// ownTenant returns the tenant of the user, who sees nothing else. It is undefined for the operator.
export const ownTenant = (): string | undefined => caller.tenant;

// unnamedPublisher stands for the publisher of a message that names none.
export const unnamedPublisher = (): string => (ownTenant() ? "the operator" : "the HTTP API");

export const may = (role: Role): boolean => rankOf(caller.role) >= rankOf(role);
