// Package delivery decides what one connection sends to its client, and in which order: live messages, the entries of
// a durable session's queue, retained messages, and pages of histories.
//
// A Sender owns the queue and window of QoS 1 and 2, the QoS 0 messages that wait for them, the retained sends of new
// subscriptions, and the Topic Aliases that the server assigns. It is pure: it has no lock, clock or goroutine, and it never
// calls its holder. The holder, a connection of package broker, uses it in three steps under its own lock:
//
//	t := sender.Begin(&env) // the time, the limits, the permissions and the output
//	t.Acknowledge(acks)     // any methods of Turn; they append packets to the output
//	ready := sender.End()   // what has happened, and what the holder must do
//
// Whatever changes a Sender is a method of Turn, so End sees all of it. The exceptions are TrySend and TrySendQoS0.
// They send a message that need not wait, as most do, without the cost of a Turn and of reading the clock.
//
// # Invariants
//
//   - Every copy of a message ends in one way: it is sent, queued, or counted in Ready with a Reason. An entry of a
//     durable session is in Ready.Finished at most once, and otherwise stays in its shard.
//   - With the policy auto, only a limit that somebody has set drops a message of QoS 1 or 2 from a full queue.
//   - Nothing is sent unless Wire.Serving is set, and no PUBLISH unless the Permissions allow it at that moment and
//     Wire.Gated is not set.
//   - Messages of QoS 1 and 2 leave in the order of their Seq. One of QoS 0 overtakes them only if the client is behind,
//     and never if it is Ordered.
//   - A retained message never follows a newer message of its topic.
//   - A transient session gets the retained messages of a SUBSCRIBE before the live ones of its new subscriptions, unless the
//     retained send stalls, or these would overflow or expire. For a durable session, its shard sees to that.
//   - A large payload that waits, in a queue, a page or the output, is the one in Wire.Payloads.
//   - Retained sends have at most one Read under way.
//   - Whatever waits for a time has asked for Tick in Ready.Wake.
//
// The zero Sender has no memory of its own: each part is allocated on first use, and Turns come from a pool.
//
// The scripts in testdata show the behaviour. TestScripts describes their language.
package delivery
