package admin

import "github.com/shoalmq/shoal/cluster"

// Load says how busy the process of a node is.
type Load struct {
	Node string `json:"node"`
	// CPUSeconds is the processor time that it has used since its start, on Processors
	// processors.
	CPUSeconds float64 `json:"cpu_seconds"`
	Processors int     `json:"processors"`
	// MemoryBytes is what it uses, MemoryLimit what it may use; 0 if there is no limit.
	MemoryBytes uint64 `json:"memory_bytes"`
	MemoryLimit uint64 `json:"memory_limit,omitempty"`
	// Refuses is the reason if it refuses all new clients at the moment.
	Refuses string `json:"refuses,omitempty"`
	// Clients lists the clients whose connections hold the most memory, the largest first.
	Clients []Heavy `json:"clients"`
	// Waits say for which subscribers its publishers have waited in the last minutes, the latest first.
	Waits []Wait `json:"waits,omitempty"`
}

// Wait is a period in which publishers had to wait for a subscriber.
type Wait struct {
	Subscriber string `json:"subscriber"`
	// Blocked means that the subscriber's queue was full, and queue-overflow is block. Otherwise the
	// cluster delivered too slowly.
	Blocked bool `json:"blocked"`
	// Seconds is how long the wait lasted, AgoSeconds how long ago it ended.
	Seconds    float64 `json:"seconds"`
	AgoSeconds float64 `json:"ago_seconds"`
}

// Heavy is a client whose connection holds much memory: messages that it has not read or
// acknowledged, and its subscriptions.
type Heavy struct {
	Client string `json:"client"`
	Bytes  int    `json:"bytes"`
}

func load(r *request) (cluster.Page[Load], error) {
	list, err := r.backend.Nodes.Load(r.Context())
	return cluster.Page[Load]{Items: list}, err
}
