// Package retainedtest has the scripts for "retained messages come first" in docs/reference/guarantees.md. That rule is
// implemented twice: by package delivery for clean sessions, and by package shard for persistent ones. The tests of both
// call Run, so that the two cannot drift apart.
//
// # Scripts
//
// A line that is not indented is an event. The indented lines below it are all the messages that the client gets because
// of it, in order. So an event without such lines brings nothing. A line that begins with '#' is a comment.
//
//	connect [qos=N] [queue=N]     begins a case with a new session, and without retained messages; queue is its limit
//	retain TOPIC=VALUE...         stores retained messages that were published before the case
//	subscribe FILTER [qos=N] [no-local] [retain-as-published] [retain-handling=N] [, FILTER ...]    one SUBSCRIBE, and its SUBACK
//	unsubscribe FILTER
//	publish TOPIC=VALUE [qos=N] [retain] [expiry=DURATION] [from=CLIENT]    the client of the session is "me"
//	page FILTER [max=N]           the page of retained messages arrives that the session has asked for
//	read                          the next page is read now, so it lacks what is published until it arrives
//	sleep DURATION
//	acknowledge                   the client completes all exchanges of QoS 1 and 2; it never does so by itself
//
// A message that the client gets is TOPIC=VALUE [qos=N] [retain]. Where the manual allows the two kinds of session to
// differ, a message or an event begins with "clean:" or "persistent:". The other kind skips that line.
//
// Subscriptions and messages without qos=N have the QoS of their case. A case without one runs with QoS 0, 1 and 2.
package retainedtest
