package types

import "time"

// Erasure is a request to erase the stored messages of some topics.
type Erasure struct {
	// Filter is a Topic Filter.
	Filter string `json:"filter"`
	// Since and Until limit it to the messages that were stored from the first time on, and before the second.
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until,omitzero"`
	// DryRun: count them, and change nothing.
	DryRun bool `json:"dry_run,omitempty"`
	// Wait: go on until no file of a running node has them.
	Wait bool `json:"wait,omitempty"`
	// Cursor is next of the previous answer. Any node can go on from there, and a request may be repeated.
	Cursor string `json:"cursor,omitempty"`
}

// Erased is the answer to an Erasure. It counts what this request has erased, or found in a dry run. A message counts once in each place.
type Erased struct {
	Histories        []ErasedOfHistory `json:"histories"`
	RetainedMessages uint64            `json:"retained_messages"`
	QueuedMessages   uint64            `json:"queued_messages"`
	DeadLetters      uint64            `json:"dead_letters"`
	// UnreadableMessages are those of any topic in files that no replica can read. They are left as they are.
	UnreadableMessages uint64 `json:"unreadable_messages,omitempty"`
	// Disconnected counts the clients whose connections were closed, because they had such messages in flight and did not acknowledge them.
	Disconnected int `json:"disconnected,omitempty"`
	// Time is the node's time when the request began. As until, it confines an erase to what a dry run has counted.
	Time time.Time `json:"time"`
	// Next is the cursor of the next request. It is missing when all is done.
	Next string `json:"next,omitempty"`
	// WaitsFor says what holds up the next request.
	WaitsFor string `json:"waits_for,omitempty"`
	// IsErased: no query or client gets the messages any more. Nodes may still be wiping their files.
	IsErased bool `json:"is_erased,omitempty"`
	// DownNodes wipe their files when they return.
	DownNodes []string `json:"down_nodes,omitempty"`
	// KeptDirectories have the files of bad disks, which no node changes. Each is a node's name, a colon and a path.
	KeptDirectories []string `json:"kept_directories,omitempty"`
}

// ErasedOfHistory counts the messages of one history.
type ErasedOfHistory struct {
	Name     string `json:"name"`
	Messages uint64 `json:"messages"`
}

// Messages returns the sum of all places.
func (e *Erased) Messages() uint64 {
	sum := e.RetainedMessages + e.QueuedMessages + e.DeadLetters
	for _, h := range e.Histories {
		sum += h.Messages
	}
	return sum
}
