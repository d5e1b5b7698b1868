package event

import "time"

// This file has the contract between the broker and a Tracer, which records how long messages take on their way through
// a node. It is independent of the Recorder.

// Tracer records spans. Its methods do not block. They may be called from any goroutine, also
// while a connection is locked.
type Tracer interface {
	// Publish begins the span of a message that a client has published. It returns nil if the
	// message is not sampled.
	Publish(m TracedMessage) Span
	// Deliver records that a message was put into the output for a subscriber. waited is how
	// long the message had waited for the subscriber, 0 if that is unknown.
	Deliver(m TracedMessage, waited time.Duration)
}

// Span is the way of one message from its PUBLISH to the acknowledgement.
type Span interface {
	// Route is called before the message is handed to the cluster, Commit when the cluster has
	// answered. Neither is called for a message that was refused before, nor for QoS 0.
	Route()
	Commit(err error)
	// End ends the span. failure says why the publisher got no acknowledgement, or one that
	// reports an error; it is empty otherwise.
	End(failure string)
}

// TracedMessage is what a Tracer learns about a message. It is valid only during the call.
type TracedMessage struct {
	Topic string
	// Properties are encoded as packet.ParseForward reads them.
	Properties []byte
	// Bytes is the size of the payload.
	Bytes int
	QoS   uint8
	// Client is the publisher, or the subscriber that gets the message.
	Client string
}
