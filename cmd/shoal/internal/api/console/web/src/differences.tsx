import type { VNode } from "preact";
import { get } from "./api.js";
import { usePoll } from "./hooks.js";
import { Notice } from "./parts.jsx";

// Differences names the users, rules, tokens and limits on which the nodes disagree.
export function Differences(): VNode {
  const { data } = usePoll((signal) => get("differences", {}, signal), 5000, []);
  return (
    <>
      {data?.differences.map((d) => <Notice key={d.setting}>Nodes {d.certain ? "disagree" : "may disagree"} on {d.text}.</Notice>)}
      {data?.not_compared.map((s) => <Notice key={s.node}>The settings of node {s.node} are not compared: {s.reason}.</Notice>)}
    </>
  );
}
