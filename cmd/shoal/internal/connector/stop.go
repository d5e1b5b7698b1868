package connector

import (
	"sync/atomic"

	"github.com/shoalmq/shoal/cluster/task"
)

// holder is the session.Holder of a connector: what it publishes waits for room, as a client's messages do. It is safe for
// concurrent use.
type holder struct {
	shortage atomic.Pointer[error]
	changed  task.Signal
}

// Waits reports that a message waits at every shortage.
func (*holder) Waits(error) bool { return true }

// Held implements session.Holder.
func (h *holder) Held(shortage error) {
	h.shortage.Store(&shortage)
	h.changed.Set()
}

// UnreadAcks implements session.Holder. A bridge goes on reading.
func (*holder) UnreadAcks() int { return 0 }

// Shortage returns for which room the messages of QoS 1 and 2 wait in the Link, nil if they do not. That may take days, and only
// the end of the Session gives them up.
func (s *Session) Shortage() error {
	if err := s.holder.shortage.Load(); err != nil {
		return *err
	}
	return nil
}

// shortage is Session.Shortage, or nil while the job has no session.
func (j *job) shortage() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.session == nil {
		return nil
	}
	return j.session.Shortage()
}

// ShortageChanged is signalled when Shortage may have changed.
func (s *Session) ShortageChanged() <-chan struct{} { return s.holder.changed }

// IsStopped reports whether a full queue would make a message of a topic wait.
func (s *Session) IsStopped(topic string) bool { return s.job.node.StoppedBy(topic) != "" }
