package shard

import (
	"github.com/shoalmq/shoal/cluster/shard/outbox"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Clients have gone on since a backup was taken, and keep their state when it is restored. This file has what
// a shard does about that, and what has to wait for the end of a restore. loader does the loading.

// noteRestored marks a session whose client may wait for PUBRELs that the backup knows nothing of. The client would
// take a new QoS 2 message with such a Packet Identifier for a repeat. Nobody knows which identifiers these
// are, so the broker releases each one before it uses it: see session.Opened.RestoredSeq.
func (m *machine) noteRestored(s *session, c *shoalpb.LoadSession) {
	for _, sub := range c.Subscriptions {
		if sub.Qos == 2 && m.hasFormat13() {
			s.ensureExtra().restoredSeq = s.queue.NextSeq
		}
	}
}

// restoredSeqFor returns what the Open of s is told, if it finds the session present.
func (s *session) restoredSeqFor(present bool) uint64 {
	if !present || s.extra == nil {
		return 0
	}
	return s.extra.restoredSeq
}

// isFromBackup reports whether the exchange was loaded from a backup, and its client has not named it since. The
// client may have finished it long ago.
func (r *exchange) isFromBackup() bool { return r.conn == 0 }

// HasUnsentRoutes reports whether the directory has yet to confirm route changes of this shard.
func (m *machine) HasUnsentRoutes() bool {
	o := m.outboxes.Find(outbox.Directory)
	if o == nil {
		return false
	}
	first, next := o.Range()
	return first < next
}

// RestoredRoutes returns the number of the shard's last route change while it loads a backup, and 0 otherwise.
func (m *machine) RestoredRoutes() uint64 {
	o := m.outboxes.Find(outbox.Directory)
	if o == nil || m.sessions.loading == nil {
		return 0
	}
	_, next := o.Range()
	return next - 1
}
