// Package event records what happens to the clients and the messages of a node: who connects, what is published, and
// what became of each copy of a message. The broker and the cluster write the events. The commands shoal trace and
// shoal explain show them to operators.
//
// A node has one Recorder. The places where something happens are event points; they call
// Recorder.Note. Events are used in these ways:
//
//   - A watch passes events on while they happen. Somebody who wants to see what a client does
//     calls Recorder.Watch with a Filter. Each watch has a buffer of bounded size, and ends by
//     itself. It counts the events that did not fit.
//   - Events that explain later why a client did not get a message are kept in memory, with or
//     without a watch: see Kind.IsKept. Recorder.Recent returns them. While a watch selects a
//     client or topic, acknowledgements for it are kept too.
//   - New subscriptions and Wills are kept apart from those: see Recorder.Declared.
//   - So are connections that fail before CONNECT: see Recorder.Handshakes.
//
// There are too many messages to keep an event for each. Recorder.NotePublished keeps only the latest of each topic,
// without its payload, for up to 16,384 topics. It knows from when on it has forgotten nothing, so Recorder.Published
// can also say that a topic had no message.
//
// Events have no payloads. Whoever needs the published messages themselves sets an Observer.
//
// # Cost
//
// Without a watch, an event point costs one atomic load, and allocates nothing:
//
//	if r.Watched() {
//		r.Note(event.Event{Kind: event.Deliver, Client: client, Topic: m.Topic})
//	}
//
// Event points of kinds that are kept call Note without asking. That takes a lock and copies the
// texts into memory that is used again; it allocates only until that memory has grown. An Event
// that repeats an earlier one (the same kind, client, topic and reason) only raises its Count, so
// one slow client does not displace what happened to others.
//
// NotePublished hashes the topic and writes one entry of a table. It reads no clock, copies no text,
// allocates nothing and never waits.
//
// # Memory
//
// At most maxHistoryBytes are used for events that are kept, as much for subscriptions and Wills,
// maxPublicationsBytes for topics, and maxWatchBytes for each of at most maxWatches watches.
// Recorder.Bytes returns what is used now, for the metric shoal_memory_held_bytes.
//
// # Locks and goroutines
//
// Each watch, each partition of a history and each set of topics has its own lock. Whoever holds one
// takes no other lock and calls nobody. So Note may be called from any goroutine and with any lock held.
// The package starts no goroutines: Watch runs in the goroutine of its caller.
package event
