package types

import (
	"time"
)

// Drop has the messages that a node or a shard has lost for one reason.
type Drop struct {
	// Node is the node that has counted them. A shard's leader reports for the shard.
	Node string `json:"node"`
	// client: on the way to a client of the node; cluster: between nodes; or the name of a shard.
	//
	// docs/reference/monitoring.md has the reasons of each.
	Where  string `json:"where"`
	Reason string `json:"reason"`
	// Messages are counted since the node's process began, and in shards for ever.
	Messages uint64 `json:"messages"`
	// LastHour has the messages lost in the last hour.
	LastHour uint64 `json:"last_hour"`
}

// Ended is a connection that ended or was refused. Repeats for one client are merged into one entry.
type Ended struct {
	// Time is when it happened, the last time.
	Time   time.Time `json:"time"`
	Node   string    `json:"node"`
	Client string    `json:"client,omitempty"`
	User   string    `json:"user,omitempty"`
	// Address is the address of the client, with its port.
	Address string `json:"address,omitempty"`
	// Times is how often it happened.
	Times uint64 `json:"times"`
	// Why is the reason, in words.
	Why string `json:"why"`
}

// Load says how busy the process of a node is.
type Load struct {
	Node string `json:"node"`
	// CPUSeconds is the processor time that the node's process has used since its start.
	CPUSeconds float64 `json:"cpu_seconds"`
	// Processors is how many processors it may use.
	Processors int `json:"processors"`
	// MemoryBytes is the memory that it uses, in bytes.
	MemoryBytes uint64 `json:"memory_bytes"`
	// Its memory limit, in bytes. It is missing if there is no limit.
	MemoryLimit uint64 `json:"memory_limit,omitempty"`
	// Refuses says why the node refuses all new clients at the moment.
	Refuses string `json:"refuses,omitempty"`
	// Clients are the clients whose connections hold most memory, the largest first.
	Clients []Heavy `json:"clients"`
	// Waits: for which subscribers the node's publishers have waited in the last ten minutes, the latest first.
	Waits []Wait `json:"waits,omitempty"`
}

// Wait is a period in which publishers had to wait for a subscriber.
type Wait struct {
	Subscriber string `json:"subscriber"`
	// Its queue was full. Otherwise the cluster delivered too slowly.
	Blocked bool `json:"blocked"`
	// Seconds is how long the period of waits lasted, in seconds.
	Seconds float64 `json:"seconds"`
	// AgoSeconds: seconds since the last wait.
	AgoSeconds float64 `json:"ago_seconds"`
}

// Heavy is a client whose connection holds much memory: messages that it has not read or
// acknowledged, and its subscriptions.
type Heavy struct {
	Client string `json:"client"`
	// Bytes: memory for messages that the client has not read or acknowledged, and for its subscriptions.
	Bytes int `json:"bytes"`
}

// Latency is a histogram of how long something took on a node.
//
// It counts from the start of the node's process.
type Latency struct {
	Node string `json:"node"`
	// acknowledge: from a PUBLISH with QoS 1 or 2 to its acknowledgement; deliver: how long such messages waited for a connected
	// subscriber; commit: from the proposal of a raft entry until it was applied, on leaders; disk: a write to the raft log, fsync
	// included.
	Of string `json:"of"`
	// Count is the number of measurements.
	Count uint64 `json:"count"`
	// Seconds is the sum of all measurements, in seconds.
	Seconds float64 `json:"seconds"`
	// Buckets: in ascending order.
	Buckets []Bucket `json:"buckets"`
}

// Bucket has the number of measurements up to a time.
type Bucket struct {
	// UpTo is a time in seconds.
	UpTo float64 `json:"up_to"`
	// Count is the number of measurements up to this time.
	Count uint64 `json:"count"`
}

// TrafficSample is the traffic in the interval that ends at time. All figures but clients are per second.
type TrafficSample struct {
	Time time.Time `json:"time"`
	// Clients: connected clients.
	Clients float64 `json:"clients"`
	// Received: messages from clients.
	Received float64 `json:"received"`
	// Delivered: messages to clients.
	Delivered float64 `json:"delivered"`
	// Lost messages of every kind, as in /api/v1/drops. A shard's losses belong to its leader.
	Lost          float64 `json:"lost"`
	BytesReceived float64 `json:"bytes_received"`
	BytesSent     float64 `json:"bytes_sent"`
	// Latencies: by what was measured, as in GET latencies.
	Latencies map[string]Percentiles `json:"latencies,omitempty"`
	// LostMessages is the same as a number of messages, not per second.
	LostMessages uint64 `json:"lost_messages"`
	// LossesOnly: the sample is from before the first one of the node that answers. Only its losses are known.
	LossesOnly bool `json:"losses_only,omitempty"`
}

// Percentiles: seconds, estimated from a histogram.
type Percentiles struct {
	Median float64 `json:"p50"`
	P99    float64 `json:"p99"`
}
