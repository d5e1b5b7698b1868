package raftgroup

import (
	"context"
	"time"

	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

// Machine is the state that a group replicates: a deterministic state machine. All methods
// except Check and Publish are called with the replica's lock held.
type Machine interface {
	// Apply applies one committed entry. An error means that the node must stop: a
	// committed entry is never skipped. The machine may keep what the Commands of e point to, but
	// no Command and no Append: their memory is used again.
	Apply(index, term uint64, e *shoalpb.Entry) ([]Result, error)
	// Check returns an error if Apply would not understand e. Such an entry must not be
	// proposed. Check needs no lock.
	Check(e *shoalpb.Entry) error
	// Applied is the index of the last entry that was applied.
	Applied() uint64
	// Freeze returns the present state, which can be written while the machine continues.
	Freeze() Checkpoint
	// Fresh returns a new machine of the same kind with the state that scan reads.
	Fresh(scan Scan) (Machine, error)
	// Dirty is the size of the next checkpoint: references to messages, and bytes.
	Dirty() (refs, bytes int)
	// Digest is a hash of the whole state. It is equal on all replicas at the same index.
	Digest() [32]byte
	// Held calls add with the memory that the machine takes, in bytes by kind.
	Held(add func(kind string, bytes int))
	// Adopted is called when this machine, restored as of the entry (index, term), becomes the
	// machine of its replica.
	Adopted(index, term uint64)
	// Publish passes on the effects of the entries applied since the last call. The goroutine
	// that applies calls it, without the lock.
	Publish()
}

// Scan calls fn with each row of a bucket of a state file.
type Scan = func(bucket string, fn func(k, v []byte) error) error

// Checkpoint is a machine's state frozen at one index.
type Checkpoint struct {
	// Write writes what has changed since the last checkpoint. It calls lock with the
	// functions that need the replica's lock.
	Write func(rows storage.Rows, lock func(func())) error
	// Done is called once, with the lock held, when the checkpoint is on disk or has failed.
	Done func(error)
}

// Result is the outcome of one proposal.
type Result struct {
	// Batch is the answer to a proposed Batch.
	Batch *shoalpb.BatchAnswer
	// Refused says why the directory rejected a proposal, "" if it accepted it.
	Refused string
	// BeatInterval is not 0 if a paced batch has waited for a beat. That was BeatAfter after the batch came.
	// A batch that is not paced learns only the interval.
	BeatInterval, BeatAfter time.Duration
	// Skipped and Congested are those of shoalpb.AppendReply.
	Skipped, Congested bool
}

// Skipper is a Machine that can tell that a batch would change nothing, which saves the commit. An example is a message
// whose only subscribers have QoS 0 and are offline.
type Skipper interface {
	// Skips reports whether an encoded Batch would have no effect now. It takes the lock itself.
	Skips(ctx context.Context, batch []byte) bool
}
