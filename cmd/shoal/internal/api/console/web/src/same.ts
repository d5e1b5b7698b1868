// A dialog changes only the thing that it has shown, not another one that has got its name since. Each function here reads
// the thing again, just before the change, and throws if it is another.
import { get } from "./api.js";
import type { Ban, Connector, History, RetainedMessage, Tenant, User } from "./model.ts";

function same<T>(change: string, read: (seen: T) => Promise<T>, identityOf: (thing: T) => unknown): (seen: T) => Promise<T> {
  return async (seen) => {
    const now = await read(seen);
    if (JSON.stringify(identityOf(now)) === JSON.stringify(identityOf(seen))) return now;
    throw new Error(`somebody else has ${change} meanwhile, so nothing was changed: cancel, and look at it again`);
  };
}

export const sameUser = same<User>("replaced this user", ({ name }) => get("user", { name }), (u) => u.created);
export const sameTenant = same<Tenant>("replaced this tenant", ({ name }) => get("tenant", { name }), (t) => t.created);
export const sameHistory = same<History>("replaced this history", ({ name }) => get("history", { name }), (h) => h.id);

// What adding or removing one secret does depends on all the others.
export const sameSecrets = same<User>("changed the secrets of this user", sameUser, (u) => u.secrets);

// These two have neither an ID nor a time of creation, so their contents stand for them.
export const sameConnector = same<Connector>("changed or replaced this connector", ({ name }) => get("connector", { name }), (c) => c.revision);
export const sameRetained = same<RetainedMessage>("replaced this message", ({ topic }) => get("retained/message", { topic }), (m) => [m.payload, m.payload_base64, m.qos]);

// Banned has one of client, user and address.
export type Banned = Record<string, string>;

// operatorBan returns the ban that a new one would replace. A node's own bans stay beside it.
export const operatorBan = async (who: Banned): Promise<Ban | undefined> => (await get("bans", who)).items.find((b) => b.limit === "operator");

// sameBan takes the operator's ban that the user has seen, if any. One that has ended since is in nobody's way.
export const sameBan = (who: Banned, seen?: Ban): Promise<unknown> => same<Ban | undefined>("replaced this ban", async () => await operatorBan(who) ?? seen, (b) => b?.since)(seen);
