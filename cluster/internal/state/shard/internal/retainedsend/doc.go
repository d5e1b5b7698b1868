// Package retainedsend sends a durable session the retained messages that match a subscription (MQTT 5 §3.8.4), and keeps them
// in order with the messages that are published meanwhile. Only package shard calls it. It is as pure as the shard, whose lock
// guards it. Package delivery does the same for clean sessions, and package retainedtest has the scripts that both must pass.
//
// A send goes through the topics of one filter in pages. The shard's leader reads each page from the registers, and proposes it.
// A live message is one that is published during a send. A hold keeps the live messages of a SUBSCRIBE's new subscriptions
// until the client has the retained ones.
//
// A session keeps its State, and the shard hands it to each call in a Session. The Store reads queues, but changes none. It
// says what the shard has to queue, and is told what has become of that.
//
// # Invariants
//
//   - A subscription has at most one send. A page counts only at the send's position, so no topic comes twice.
//   - No page brings a message that is older than a live one which the session has got of that topic.
//   - A send ends only when each of its topics has a value in the head of the queue, or the client has it.
//   - A page pushes no message out of the queue.
//   - Held messages of one topic pass in their order, and none waits for more than MaxStallMs without progress.
//   - What is held has room in the queue.
//   - The user of a session is charged for exactly the live topics that its sends remember.
//   - No message depends on the Cache.
//   - Whatever changes a State outside Begin, End and the notes of a queued message touches its session first.
//
// # Files
//
//	store.go         the Store, a session's State, and their rows
//	send.go          how a send begins and ends
//	room.go          how large the next page may be
//	page.go          what a session gets of a page
//	owed.go          topics that a send has to come back to
//	live.go          live messages, which pages must not follow with older ones
//	pending.go       subscriptions whose route is not visible yet
//	tail.go          pages that wait in the tail of a queue
//	hold.go          which live messages are held
//	hold_release.go  when they pass
//	cache.go         the bodies of large retained messages
//	cache_pages.go   pages that refer to these
package retainedsend
