// A dialog changes only the thing that it has shown, not another one that has got its name since. Each function here reads
// the thing again, just before the change, and throws if it is another.
import { get } from "./api.js";
import type { Ban, ConnectorDefinition, History, RetainedMessage, Tenant, User } from "./model.ts";

function same<T>(kind: string, read: (seen: T) => Promise<T>, identityOf: (thing: T) => unknown): (seen: T) => Promise<T> {
  return async (seen) => {
    const now = await read(seen);
    if (JSON.stringify(identityOf(now)) === JSON.stringify(identityOf(seen))) return now;
    throw new Error(`somebody else has replaced this ${kind} meanwhile, so nothing was changed: cancel, and look at it again`);
  };
}

const readUser = ({ name }: User): Promise<User> => get("user", { name });

export const sameUser = same("user", readUser, (u) => u.created);
export const sameSecret = (user: User, id: number): Promise<User> => same("secret", readUser, (u) => [u.created, u.secrets.find((s) => s.id === id)])(user);
export const sameTenant = same<Tenant>("tenant", ({ name }) => get("tenant", { name }), (t) => t.created);
export const sameHistory = same<History>("history", ({ name }) => get("history", { name }), (h) => h.id);

// These two have neither an ID nor a time of creation, so their contents stand for them.
export const sameConnector = same<ConnectorDefinition>("connector", ({ name }) => get("connector/definition", { name }), (d) => d.revision);
export const sameRetained = same<RetainedMessage>("message", ({ topic }) => get("retained/message", { topic }), (m) => [m.payload, m.payload_base64, m.qos]);

// Banned has one of client, user and address.
export type Banned = Record<string, string>;

// operatorBan returns the ban that a new one would replace. A node's own bans stay beside it.
export const operatorBan = async (who: Banned): Promise<Ban | undefined> => (await get("bans", who)).items.find((b) => b.limit === "operator");

// sameBan takes the operator's ban that the user has seen, if any. One that has ended since is in nobody's way.
export const sameBan = (who: Banned, seen?: Ban): Promise<unknown> => same<Ban | undefined>("ban", async () => await operatorBan(who) ?? seen, (b) => b?.since)(seen);
