// What happens when a node is drained, worked out from /api/v1/cluster.
import { list, plural } from "./format.js";

// consequences describes in sentences what draining a node does.
export function consequences(cluster, node) {
  const others = cluster.members.filter((m) => m.node !== node && m.state === "up" && !m.wish);
  const names = list(others.map((m) => m.node));
  const held = cluster.shards.filter((s) => s.replicas.some((r) => r.node === node));
  const led = held.filter((s) => s.leader === node).length;
  const movable = held.filter((s) => others.some((m) => !s.replicas.some((r) => r.node === m.node))).length;
  const sentences = [];
  if (!others.length) return ["No other node can take its work, so nothing moves, and its clients stay."];
  if (led) sentences.push(`${names} will lead the ${plural(led, "shard")} that ${node} leads now.`);
  if (movable) sentences.push(`${plural(movable, "replica")} will move to other nodes, one at a time.`);
  if (held.length > movable) sentences.push(`${plural(held.length - movable, "replica")} will stay, because every other node has one of the same shard already.`);
  if (cluster.members.some((m) => m.node === node && m.state === "up")) {
    sentences.push(`${node} will disconnect its clients. They can connect to ${names}.`);
    sentences.push(`Clients that have only the address of ${node} will come back and stay. Give them the addresses of other nodes, or of a load balancer that checks /readyz.`);
  }
  return sentences;
}
