package retainedtest

import (
	"time"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// Client is the Client Identifier of the session under test.
const Client = "me"

// Window is the client's Receive Maximum. No script fills it.
const Window = 100

// Kind is a kind of session, as the scripts name it.
type Kind string

const (
	Clean      Kind = "clean"
	Persistent Kind = "persistent"
)

// Session is the implementation under test, with one connected client that reads at once.
type Session interface {
	// Subscribe handles one SUBSCRIBE, up to its SUBACK.
	Subscribe(subs []*shoalpb.Subscription)
	Unsubscribe(filter string)
	// Publish matches a live message, and delivers its copies. The client is the only member of its Shared Subscriptions.
	Publish(m *shoalpb.Message)
	// Request returns the unanswered request for a page: the topics of filter that follow the topic after.
	Request() (filter, after string, ok bool)
	// Answer answers that request. A page that is not the last has at least one message.
	Answer(page []*shoalpb.Message, isLast bool)
	// Sleep lets time pass. It wakes the implementation only at the times that it has asked for.
	Sleep(d time.Duration)
	// Acknowledge completes the exchanges of the messages that the client has got so far.
	Acknowledge()
	// TakeReceived returns what the client has got since the last call, in order.
	TakeReceived() []Received
}

// Received is a PUBLISH that the client has got.
type Received struct {
	Topic, Value string
	QoS          uint8
	Retain       bool
}
