package raftnet

import "context"

// Kind is the kind of a raft message.
type Kind uint8

// The kinds of raft messages. The numbers are part of the wire format.
const (
	KindHeartbeat Kind = iota + 1
	KindAppend
	KindVote
	KindPreVote
	KindTimeoutNow
	KindSnapshot
)

func (k Kind) String() string {
	names := [...]string{"?", "heartbeat", "append", "vote", "pre-vote", "timeout-now", "snapshot"}
	if int(k) < len(names) {
		return names[k]
	}
	return "?"
}

// Message describes one raft message to a Fault.
type Message struct {
	// From and To are "node/disk".
	From, To string
	Group    uint32
	Kind     Kind
	// Answer is set for the answer to a request of Kind.
	Answer bool
}

// Fault is a network for tests that can drop, delay and hold messages. Pass blocks while a
// message is delayed or held, at most until ctx is done because the caller has given up. An
// error drops the message. A request passes after its sending time was taken and before it
// is sent. An answer passes after it has arrived and before anything reads it. Pass is
// called concurrently, so messages are reordered if some are held while others pass.
type Fault interface {
	Pass(ctx context.Context, m Message) error
}
