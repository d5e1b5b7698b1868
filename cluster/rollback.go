package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"

	"github.com/shoalmq/shoal/cluster/internal/node/control"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// A disk may have been restored from an older copy of the same boot. Other servers
// notice, because they know how many log entries the disk had (raftnet.Ends). A server
// that hears this takes no part in the group until the group's leader has answered. Only
// the leader knows for certain: it knows which replicas were deleted and made anew, and
// another replica may be behind. If the leader confirms the loss, the disk is outdated,
// like one whose boot number has fallen.

var errOutdated = errors.New("this data directory is outdated, and is kept as it is")

// outdate stops the node, because a process with its disk has done what the disk does not know. The files are sound, so
// a recovery may use them. The next start replaces the disk if the cluster can do without it. But a disk that
// has just arrived at another address is a copy, which must not take the place of its original in that way.
func (n *Node) outdate(reason string) error {
	mark, err := n.dir.SetOutdated, fmt.Errorf("%w: %s", errOutdated, reason)
	if a := &n.arrival; a.isElsewhere && !a.hasSameAddr && !a.isAccepted.Load() {
		reason = "this data directory is an old copy: " + reason
		mark, err = n.dir.SetCopied, errors.New(reason+copyAdvice)
	}
	if n.Live() == nil {
		_ = mark(reason) // a failed write ends the node too
		n.fatal(err)
	}
	return err
}

// superseded calls outdate because another node knows this boot of the disk, which the disk has never announced.
func (n *Node) superseded(known uint64) error {
	return n.outdate(fmt.Sprintf("disk %s is rolled back, or a copy of it has taken its place: another process has used its start number %d",
		n.disk, known))
}

// suspicions has the groups in which this disk may have lost entries. Safe for concurrent use.
type suspicions struct {
	added task.Signal // wakes runRollbackChecks

	mu      sync.Mutex
	byGroup map[uint32]suspicion
}

// suspicion says how many log entries a peer knows this disk to have had.
type suspicion struct {
	peer  string
	known uint64
}

// add records a suspicion, and reports whether the group had none.
func (s *suspicions) add(id uint32, x suspicion) (first bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, had := s.byGroup[id]
	s.byGroup[id] = x
	return !had
}

func (s *suspicions) all() map[uint32]suspicion {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.byGroup)
}

func (s *suspicions) clear(id uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byGroup, id)
}

// logEnd returns the last index that this disk has of a group, 0 if it has no replica.
func (n *Node) logEnd(id uint32) (end uint64) {
	end = n.logs.Group(id).End() // also knows the end of a state that is being opened; before Marker: an install empties the log last
	state := n.unusedStates.get(id)
	if g := n.replicas.Get(id); g != nil {
		state = g.State()
	}
	if state != nil {
		if m, ok := state.Marker(); ok {
			end = max(end, m.Index)
		}
	}
	return end
}

// ledTo returns the term in which this node leads a group, and the index up to which it has
// committed.
func (n *Node) ledTo(id uint32) (term, commit uint64) {
	if g := n.replicas.Get(id); g != nil {
		return g.LedTo()
	}
	return 0, 0
}

// suspectRollback notes that a peer knows this disk to have had more entries of a group.
func (n *Node) suspectRollback(id uint32, peer string, known uint64) {
	if n.suspicions.add(id, suspicion{peer, known}) {
		n.log.Warn("this disk may have been rolled back: this node takes no part in the group until the group's leader has checked the disk",
			"group", shoalpb.GroupName(id), "peer", peer, "known", known, "end", n.logEnd(id))
	}
	n.suspicions.added.Set()
}

// runRollbackChecks asks the groups' leaders about this disk, and repeats that until they have
// answered.
func (n *Node) runRollbackChecks(ctx context.Context) {
	for {
		select {
		case <-n.suspicions.added:
		case <-ctx.Done():
			return
		}
		for id, s := range n.suspicions.all() {
			switch known, err := n.knownToLeader(ctx, id); {
			case err != nil:
				n.log.Debug("could not ask the group's leader to check this disk", "group", shoalpb.GroupName(id), "err", err)
			case known > n.logEnd(id):
				_ = n.outdate(fmt.Sprintf("%s (first noticed by %s)", n.describeEnd(id, known), s.peer))
				return
			default:
				n.suspicions.clear(id)
				n.mux.Trust(id)
				n.log.Info("the group's leader has checked this disk: nothing is missing", "group", shoalpb.GroupName(id))
			}
		}
		if len(n.suspicions.all()) > 0 {
			task.Pause(ctx, control.ReconcileEvery)
			n.suspicions.added.Set()
		}
	}
}

func (n *Node) describeEnd(id uint32, known uint64) string {
	return fmt.Sprintf("disk %s is rolled back: %s ends at %d, and the disk is known to have had %d committed entries", n.disk, shoalpb.GroupName(id), n.logEnd(id), known)
}

// knownToLeader asks a group's leader for the highest committed index that this disk is known
// to have had.
func (n *Node) knownToLeader(ctx context.Context, id uint32) (uint64, error) {
	reply, err := n.control.Groups.AskReconfigure(ctx, id, shoalpb.ReconfigureRequest_CHANGE_LOOK, "")
	if err != nil {
		return 0, err
	}
	self, _ := raftgroup.GroupStatusOf(reply).Find(string(n.self))
	return self.Known, nil
}
