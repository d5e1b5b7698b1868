package servertest

import "slices"

// An Exception is something that the checker allows although a single broker would not do it. Its value is the words of
// docs/reference/guarantees.md that allow it.
type Exception string

var exceptions []Exception

// The exceptions of the clients and the ledger.
var (
	QueueOverflows       = NewException("Messages and sessions expire, and a queue drops messages at a limit or by a policy that you have set.")
	QoS0IsDropped        = NewException("QoS 0 messages without RETAIN are dropped while a leader changes, a link breaks or memory is short.")
	SharedHasNoOrder     = NewException("They move only to a member with QoS 1 or 2 that has room, and arrive after newer ones.")
	ClaimRepeats         = NewException("the node sends the retained message again, and then the publisher's latest message on that topic, to keep their order. Subscribers may get both twice.")
	QoS0HasOneConnection = NewException("QoS 0 keeps its order only within one connection of the publisher.")

	qos1IsRepeated     = NewException("It may arrive more than once.")
	replayRepeats      = NewException("After subscribing again, a client may get one message twice: with RETAIN 0 and with RETAIN 1.")
	refusedComesLate   = NewException("the publisher sends the refused message again. It then arrives after messages that were published later.")
	willComesLate      = NewException("about 14 s later: the grace period `failure-grace` (10 s) plus 4 s.")
	cleanSessionEnds   = NewException("a clean session, whose messages end with its connection or its node.")
	cleanMemberLoses   = NewException("Messages handed to a clean session die with its node.")
	rejectedIsSetAside = NewException("A message that the target rejects is kept as a dead letter while there is space for it.")
)

// NewException is for the variables of a package. A test of the simulator looks for each sentence in the manual.
func NewException(sentence string) Exception {
	exceptions = append(exceptions, Exception(sentence))
	return Exception(sentence)
}

// Exceptions returns all that NewException has made.
func Exceptions() []Exception { return slices.Clone(exceptions) }

// If returns applies. It marks the condition under which the checker makes the exception.
func (Exception) If(applies bool) bool { return applies }
