// Package target declares the interfaces that a connector's driver implements to write to another system. Packages
// postgres, kafka and webhook implement them, and package connector calls them.
//
// A connector reads its queue in batches, and acknowledges a batch after [Writer.Write] has
// returned nil. If its node dies in between, the next node writes those messages again. A target
// that stores the highest [Message.Seq] in the same transaction as the messages can skip them, and
// so writes each message exactly once. A target knows nothing of raft, sessions or MQTT packets.
package target

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug"
)

// Target is the configuration of a system that receives messages, such as a database table.
// Its methods read the files with secrets anew at each call. The text of an error, also of a Writer, has
// nothing of a message or a secret: see [WithQuote].
type Target interface {
	// Check connects and reports what would keep Open or Write from working, such as a wrong
	// password. It changes nothing in the target.
	Check(ctx context.Context) error
	// Open connects, and creates what is missing. A Writer of the same Source may still be at work on
	// a node that was frozen. It must not be able to write a message a second time.
	Open(ctx context.Context, from Source) (Writer, error)
}

// Writer is a connection to a Target. One goroutine uses it.
type Writer interface {
	// Write stores a batch, which is in ascending order of Seq and may have gaps. It returns nil
	// when all messages are durable in the target, including those that an earlier call has stored.
	//
	// With [Rejections], the connector sets these messages aside, and calls Write again with the others.
	// A target that keeps a position has then stored no message after the first rejected one; another
	// may have, and skips these in the next call. After any other error the outcome is unknown: the
	// connector closes the Writer, waits, opens another from the same Target, and tries again.
	Write(ctx context.Context, batch []Message) error
	// Position returns the highest Seq of this Source that the target had stored when it was last asked,
	// by Open or at the beginning of Write. known is false if the target keeps no position. A position
	// behind what the target has confirmed means that it has lost commits.
	Position() (seq uint64, known bool)
	// Close ends the connection without waiting for the target.
	Close()
}

// Source identifies the queue from which messages come.
type Source struct {
	// Cluster is the cluster's unique identifier, and Connector the name in the configuration.
	Cluster, Connector string
	// Incarnation is random. It changes whenever sequence numbers may be used again: when the connector
	// is removed and added, or restored from a backup. A stored position holds only for its incarnation.
	Incarnation uint64
}

// MessageID returns the identifier of the message seq. It is the same in every attempt to write it.
func (s Source) MessageID(seq uint64) string {
	return strconv.FormatUint(s.Incarnation, 16) + "-" + strconv.FormatUint(seq, 10)
}

// Message is an entry of a connector's queue. Its slices are shared and read only.
type Message struct {
	Seq     uint64
	Topic   string
	Payload []byte
	// QoS and Retain are as the publisher sent them.
	QoS    uint8
	Retain bool
	// Client is the publisher's Client Identifier.
	Client string
	// User is the publisher's user name, if a connector of its node reads it.
	User string
	// Birth declares the metrics of a Sparkplug B message. It is nil if none is known.
	Birth sparkplug.Birth
	// Received is when the cluster accepted the message. It is the same in every attempt to write it.
	Received time.Time
	// History identifies the history from which it was read, 0 for none. Offset is its place there.
	History, Offset uint64
	// MaxRowsBytes bounds the memory for the rows of its items, 0 for no bound.
	MaxRowsBytes int

	ContentType     string
	ResponseTopic   string
	CorrelationData []byte
	UserProperties  []Property
}

// ID returns the identifier of m. That of a message from a history is also the same when a range is written again.
func (m *Message) ID(from Source) string {
	if m.History != 0 {
		from.Incarnation = m.History
	}
	return from.MessageID(m.Number())
}

// Number returns the part of ID that counts messages.
func (m *Message) Number() uint64 {
	if m.History != 0 {
		return m.Offset
	}
	return m.Seq
}

// Property is a User Property. A message may have several with the same name.
type Property struct{ Name, Value string }

// Rejection names a message that the target can never take, however often it is tried.
type Rejection struct {
	Seq uint64
	// Reason is for the operator. It may quote the message, so it is not safe for terminals or pages.
	Reason string
}

// Rejections is the error of a Write that has met such messages. It is never empty.
type Rejections []Rejection

func (r Rejections) Error() string {
	return fmt.Sprintf("the target rejects %d messages, the first because %s", len(r), r[0].Reason)
}

// Failure is an error of Write that says which message has failed, or that a message may be the cause.
type Failure struct {
	// Seq is the message that has failed, 0 if unknown. The connector then halves its batches to find it.
	Seq uint64
	// IsSuspect: the target was reached, and may take other messages. Only such failures count for max-attempts.
	IsSuspect bool
	Err       error
}

func (e *Failure) Error() string { return e.Err.Error() }
func (e *Failure) Unwrap() error { return e.Err }

// RetryAfter is an error of a target that has said how long to wait before the next attempt.
type RetryAfter struct {
	Wait time.Duration
	Err  error
}

func (e *RetryAfter) Error() string { return e.Err.Error() }
func (e *RetryAfter) Unwrap() error { return e.Err }
