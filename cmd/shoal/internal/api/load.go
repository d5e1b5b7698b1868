package api

import (
	"github.com/shoalmq/shoal/cluster/report"
)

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

func load(r *request) (report.Page[Load], error) {
	list, err := r.backend.Nodes.Load(r.Context())
	return report.Page[Load]{Items: list}, err
}
