package api

import (
	"time"

	"github.com/shoalmq/shoal/cluster/report"
)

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

func ended(r *request) (report.Page[Ended], error) {
	list, err := r.backend.Diagnostics.Ended(r.Context(), r.query.Client)
	return report.Page[Ended]{Items: list}, err
}
