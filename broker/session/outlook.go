package session

import (
	"time"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file has what a shard's leader tells operators about queues that are in danger.

// QueueForecast says which limit a queue reaches first, and when. For the limit of all queues, Client has the longest one.
type QueueForecast struct {
	Client string
	Limit  shoalpb.Limit
	Left   time.Duration
}

// Standstill is the queue of a client that does not take its messages.
type Standstill struct {
	Client string
	// IsAway: the client is offline. Otherwise it is connected, or connects again and again.
	IsAway bool
	// Skips: it has answered later messages than the oldest.
	Skips bool
	// Unsent are those of Messages that cannot be part of a batch for which the client waits.
	Messages, Unsent uint64
	// ForMs is how long the oldest message has waited for the client, or how long that is away.
	ForMs uint64
	// Topic and AgeMs are those of the oldest message. Topic is empty if the message is not in memory.
	Topic string
	AgeMs uint64
}

// QueueForecasts names the most urgent of Count queues.
type QueueForecasts struct {
	Named []QueueForecast
	Count int
}

// Standstills names the worst of Count queues: those whose clients skip a message, and then the longest.
type Standstills struct {
	Named []Standstill
	Count int
}
