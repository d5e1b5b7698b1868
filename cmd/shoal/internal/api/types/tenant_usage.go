package types

// TenantUsage is what a tenant has in the whole cluster, and what it has sent and got since it was added. It is about a second old.
type TenantUsage struct {
	Connections uint64 `json:"connections"`
	// Sessions counts the persistent ones.
	Sessions uint64 `json:"sessions"`
	// RetainedMessages counts those that its own clients have published.
	RetainedMessages uint64 `json:"retained_messages"`
	RetainedBytes    uint64 `json:"retained_bytes"`
	// QueuedMessages are in the queues of its persistent sessions. A message counts once for each queue.
	QueuedMessages uint64 `json:"queued_messages"`
	QueuedBytes    uint64 `json:"queued_bytes"`
	// ReceivedMessages were published by its clients. The bytes are those of the payloads.
	ReceivedMessages uint64 `json:"received_messages"`
	ReceivedBytes    uint64 `json:"received_bytes"`
	// SentMessages were delivered to its clients.
	SentMessages uint64 `json:"sent_messages"`
	SentBytes    uint64 `json:"sent_bytes"`
	// AtLimit names the totals that it has reached, such as max-connections.
	AtLimit []string `json:"at_limit,omitempty"`
	// Missing are the nodes and shards that have been silent for some seconds. The connections of such a node are left
	// out, and all else is as it was last reported.
	Missing []string `json:"missing,omitempty"`
}
