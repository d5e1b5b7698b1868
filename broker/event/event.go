package event

import (
	"net"
	"net/netip"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
)

// Event is something that happened to a client or to a copy of a message. Fields that do not
// apply are empty. Its strings must never change. As JSON it is a line of a trace.
type Event struct {
	// Time is when it happened, for repeated events the last time. Note sets it if it is zero.
	Time time.Time `json:"time"`
	// Node is where it happened. Note sets it.
	Node string `json:"node"`
	Kind Kind   `json:"kind"`
	// Client is the Client Identifier of the client to which it happened. If the event is about
	// a copy of a message for a subscriber, that is the subscriber.
	Client string `json:"client,omitempty"`
	// Publisher is the Client Identifier of the client that published the message.
	Publisher string `json:"publisher,omitempty"`
	User      string `json:"user,omitempty"`
	// Address is that of the client.
	Address netip.AddrPort `json:"address,omitzero"`
	// Topic is the Topic Name of the message, or the Topic Filter of a subscription.
	Topic string `json:"topic,omitempty"`
	// QoS is that of the message or the copy; for a subscription the one that was granted, or
	// the one that was requested if it is refused.
	QoS uint8 `json:"qos,omitempty"`
	// Retain and Expires say that a client's message has RETAIN, or a Message Expiry Interval.
	Retain  bool `json:"retain,omitempty"`
	Expires bool `json:"expires,omitempty"`
	// Code is the Reason Code of MQTT 5 for a refusal, whichever version the client speaks.
	Code uint8 `json:"code,omitempty"`
	// PacketID is the Packet Identifier, 0 for none.
	PacketID uint16 `json:"packet_id,omitempty"`
	// Shard is the shard that did it, such as "shard-1".
	Shard string `json:"shard,omitempty"`
	// Target is the node to which a message was forwarded, or that went down.
	Target string `json:"target,omitempty"`
	// Reason says in words why or how it happened. Events that are kept have a fixed text for
	// each reason: a number in the text would keep repeats from being merged (see Count). Programs may
	// compare it with the constants of reasons.go.
	Reason string `json:"reason,omitempty"`
	// Count is how often it happened since First. In events of a watch it is the number of
	// messages or subscribers that the event stands for. 0 means 1.
	Count uint64 `json:"count,omitempty"`
	// First is when a repeated event happened first; only Recent sets it.
	First time.Time `json:"first,omitzero"`
}

// Kind is what happened.
type Kind string

const (
	Connect     Kind = "connect"     // CONNECT was accepted
	Refuse      Kind = "refuse"      // CONNECT or the connection was refused
	Disconnect  Kind = "disconnect"  // the connection ended; Reason says who ended it and why
	Takeover    Kind = "takeover"    // another connection with the same Client Identifier took the session
	Will        Kind = "will"        // the accepted CONNECT had a Will for Topic
	Subscribe   Kind = "subscribe"   // a subscription was made
	Unsubscribe Kind = "unsubscribe" // a subscription ended
	Publish     Kind = "publish"     // a client published a message that it may publish
	Deny        Kind = "deny"        // a client's message or subscription was refused
	Answer      Kind = "answer"      // the publisher's message was acknowledged; Reason says if it failed
	Match       Kind = "match"       // the subscribers of a message were looked up
	Append      Kind = "append"      // a copy was stored in the queue of a durable session
	Forward     Kind = "forward"     // a message was sent to the node Target
	Deliver     Kind = "deliver"     // a copy was put into the output of the client's connection
	Ack         Kind = "ack"         // the subscriber acknowledged its copy
	Drop        Kind = "drop"        // a copy did not reach the client and never will
	Expire      Kind = "expire"      // the same, because the Message Expiry Interval had passed
	Clear       Kind = "clear"       // a client deleted the retained message of a topic
	End         Kind = "end"         // a durable session ended, with its subscriptions and messages

	// These kinds are about the trace itself.

	Watching Kind = "watching" // from now on, the events of Node are shown
	Missed   Kind = "missed"   // Count events of Node could not be shown
	Silent   Kind = "silent"   // the events of Node are not shown; Reason says why
)

// AddressOf returns the address of a client for an Event. It is empty for Unix sockets.
func AddressOf(a net.Addr) netip.AddrPort {
	if tcp, ok := a.(*net.TCPAddr); ok {
		at := tcp.AddrPort()
		return netip.AddrPortFrom(at.Addr().Unmap(), at.Port())
	}
	if a == nil {
		return netip.AddrPort{}
	}
	at, _ := netip.ParseAddrPort(a.String())
	return at
}

// IsKept reports whether events of this kind are always kept for Recorder.Recent: those that
// explain why a client did not get a message, or was not connected.
func (k Kind) IsKept() bool {
	switch k {
	case Refuse, Disconnect, Takeover, Unsubscribe, Deny, Drop, Expire, Clear, End:
		return true
	}
	return false
}

// Filter selects events. An event must match all fields that are not empty.
type Filter struct {
	// Client is the Client Identifier of the client or of the publisher.
	Client string
	// Topic is a Topic Filter. It selects messages and subscriptions whose topic or filter intersects
	// it. Events without a topic, such as Connect, match if another field selects them.
	Topic string
	// Address is the network of the client's address. Only events that happen at the client's
	// connection have an address.
	Address netip.Prefix
}

// Validate reports what is wrong with the filter. Other functions need a valid one.
func (f *Filter) Validate() error {
	if f.Topic != "" {
		return topic.ValidateFilter(f.Topic)
	}
	return nil
}

// Matches reports whether the filter selects e.
func (f *Filter) Matches(e *Event) bool {
	if f.Client != "" && f.Client != e.Client && f.Client != e.Publisher {
		return false
	}
	if f.Address.IsValid() && !f.Address.Contains(e.Address.Addr().Unmap()) {
		return false
	}
	if f.Topic == "" {
		return true
	}
	if e.Topic == "" {
		return f.Client != "" || f.Address.IsValid()
	}
	of := e.Topic
	if _, rest, shared, err := topic.ParseShare(of); shared && err == nil {
		of = rest
	}
	return topic.Intersects(f.Topic, of)
}
