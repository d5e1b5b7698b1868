import type { VNode } from "preact";
import { get } from "./api.js";
import { type Poll, usePoll } from "./hooks.js";
import type { Overview } from "./model.ts";
import { Field } from "./parts.jsx";
import { ownTenant } from "./role.ts";

export const useCluster = (every = 3000): Poll<Overview> => usePoll((signal) => get("cluster", {}, signal), every, []);

// silentNodes names the members that do not answer, so that what only they know is missing.
export const silentNodes = (cluster?: Overview): string[] => cluster?.members.filter((m) => m.state !== "up").map((m) => m.node) ?? [];

interface Props {
  value?: string;
  choose: (node: string) => void;
}

// NodeFilter is only for the operator.
export const NodeFilter = (props: Props): VNode | null => (ownTenant() ? null : <NodeChoice {...props} />);

// NodeChoice also offers the node that a link names, so that no filter is in force unseen.
function NodeChoice({ value = "", choose }: Props): VNode {
  const members = useCluster(30_000).data?.members ?? [];
  return (
    <Field label="Node">
      <select value={value} onChange={(e) => choose(e.currentTarget.value)}>
        {[...new Set(["", ...members.map((m) => m.node), value])].map((n) => <option key={n} value={n}>{n || "All"}</option>)}
      </select>
    </Field>
  );
}
