// Lost messages of the cluster, from /api/v1/drops. docs/monitoring.md
// explains the reasons.

const reasons = {
  client: {
    output_full: "The client read too slowly (QoS 0)",
    dropped_oldest: "The queue was full, and the oldest message made room",
    queue_full: "The queue was full, and the new message was dropped",
    packet_too_large: "The message was larger than the client accepts",
    refused_by_client: "The client answered the message with an error",
    connection_closed: "The connection ended: a clean session, or QoS 0",
    too_far_behind: "A clean session was too far behind, and was disconnected",
    expired: "The message had expired",
    no_member: "The shared subscription had no clients left",
    memory: "The node was short of memory, and the client read slowly",
    not_authorized: "The access rules forbid the message to the client",
    cut: "An operator has erased the message",
    user_unconfirmed: "The client's user had lost its access, or the node could not confirm it (QoS 0)",
  },
  shard: {
    dropped_oldest: "The queue was full, and the oldest message made room",
    queue_full: "The queue was full, and the new message was dropped",
    rejected: "The queue was full, and the message was rejected",
    expired: "The message expired before it was sent",
    not_authorized: "The access rules forbid the message to the client",
    packet_too_large: "The message was larger than the client accepts",
    refused_by_client: "The client answered the message with an error",
    history_overtaken: "A history had removed the message before the client read it",
    cut: "An operator has cut the queue, or erased them",
    missing: "No replica could read the message, and an operator has skipped it",
    session_ended: "The session ended before the client took the message, or an operator has discarded a dead letter",
    no_member: "The shared subscription had no client that could take it",
    subscriber_node_dead: "The subscriber's node had stopped",
    refused_by_target: "The subscriber's node or shard did not accept it",
  },
  cluster: {
    forward_full: "Too much was waiting for another node",
    volatile_full: "Too much was waiting for a shard",
    feed_full: "Too much was waiting for the subscriber's node",
    forward_lost: "The connection between nodes broke",
    leader_moved: "The leader of a shard changed",
    session_detached: "The subscriber had disconnected",
    no_lease: "The node was cut off from the cluster",
    no_member: "The shared subscription had no client that could take it",
    not_in_memory: "The message had to be read from disk",
    no_space: "There was no disk space to retain the message",
    tenant_limit: "A tenant had no room for another retained message",
    retain_full: "Too many retained messages were waiting for a shard",
    retain_lost: "The shard could not keep the retained message",
    history_overtaken: "A history had removed the message before the client read it",
    redispatch: "Another client of the shared subscription could not take it",
  },
};

const places = { client: "on the way to connected clients", shard: "in queues of sessions", cluster: "between nodes" };

// losses sums up the items of an answer by place and reason: {key, where, why, total, recent}.
// recent is what was lost in the last hour.
export function losses(items) {
  const rows = new Map();
  for (const d of items) {
    if (d.reason === "passed_on" || d.messages === 0) continue; // another client gets the message
    const where = places[d.where] ? d.where : "shard";
    const key = `${where} ${d.reason}`;
    const row = rows.get(key) ?? { key, where: places[where], why: reasons[where][d.reason] ?? d.reason, total: 0, recent: 0 };
    row.total += d.messages;
    row.recent += d.last_hour;
    rows.set(key, row);
  }
  return [...rows.values()].sort((a, b) => b.recent - a.recent || b.total - a.total);
}
