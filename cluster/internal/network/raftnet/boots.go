package raftnet

import (
	"fmt"
	"log/slog"

	"google.golang.org/grpc/codes"
)

// Boots detects disks that were rolled back, that is, restored from an old copy. They have
// forgotten votes that they gave and entries that they acknowledged. The hello of each
// stream contains the sender's boot, and the highest boot of the receiver that the sender
// knows. A disk is rolled back if a peer knows a higher boot of it than it has ever told,
// or if it sends a lower boot than is known. Its streams are refused before raft sees them.
// The functions are called for each new stream.
type Boots struct {
	// Own returns the boot of this process. It must be fsynced before others see it.
	Own func() uint64
	// Told returns the highest boot of this disk that others may know: Own, or the previous boot until
	// this process has announced its own.
	Told func() uint64
	// Known returns the highest boot of a server, "node/disk", that the directory knows, 0
	// for none.
	Known func(server string) uint64
	// RolledBack is called when a peer knows a higher boot of this disk.
	RolledBack func(known uint64)
}

// CheckBoots makes the Mux refuse disks that were rolled back. Call it before anything is
// served or sent.
func (i *identity) CheckBoots(b Boots) { i.boots = &b }

// bootsTo returns the boots for a hello to a server.
func (i *identity) bootsTo(server string) (own, known uint64) {
	if i.boots == nil {
		return 0, 0
	}
	return i.boots.Own(), i.boots.Known(server)
}

// checkBoots refuses a stream if the disk at either end was rolled back. A peer that sends
// no boot is not checked.
func (i *identity) checkBoots(h hello) error {
	if i.boots == nil {
		return nil
	}
	if h.known > i.boots.Told() {
		i.boots.RolledBack(h.known)
		return i.refusals.refuse(slog.LevelError, codes.FailedPrecondition, h.from,
			fmt.Sprintf("the disk of %s is ROLLED BACK: %s has seen its start number %d, but the disk is at %d", i.self, h.from, h.known, i.boots.Own()))
	}
	if known := i.boots.Known(h.from); h.boot != 0 && h.boot < known {
		// A hello that a cut link has held up looks the same. Only the peer can tell, from this node's next hello.
		return i.refusals.refuse(slog.LevelWarn, codes.FailedPrecondition, h.from,
			fmt.Sprintf("%s sends its start number %d, but this node has seen %d: the stream is late, or if this repeats, the disk is ROLLED BACK", h.from, h.boot, known))
	}
	return nil
}
