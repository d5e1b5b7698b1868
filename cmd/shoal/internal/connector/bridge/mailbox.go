package bridge

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
)

// mailbox brings the Link's answers to the goroutine of a relay. Only that goroutine calls its methods.
type mailbox struct {
	arrived task.Signal
	awaited int // the answers that are not handled yet

	mu      sync.Mutex
	answers []answer
}

type answer struct {
	handle func(error) error
	err    error
}

func newMailbox() *mailbox { return &mailbox{arrived: task.NewSignal()} }

// expect returns a done function for the Link. handleAll passes its argument to handle.
func (m *mailbox) expect(handle func(error) error) (done func(error)) {
	m.awaited++
	return func(err error) {
		m.mu.Lock()
		m.answers = append(m.answers, answer{handle, err})
		m.mu.Unlock()
		m.arrived.Set()
	}
}

// handleAll handles the answers that have come. It returns the first error of their handlers.
func (m *mailbox) handleAll() (first error) {
	m.mu.Lock()
	answers := m.answers
	m.answers = nil
	m.mu.Unlock()
	for _, a := range answers {
		m.awaited--
		if err := a.handle(a.err); first == nil {
			first = err
		}
	}
	return first
}

// drain handles answers until none is awaited, or ctx ends. If messages wait for room, it gives up the session, and these with it:
// the other broker repeats them, and the outgoing ones must not wait.
func (m *mailbox) drain(ctx context.Context, s *connector.Session) (err error) {
	for m.awaited > 0 {
		if shortage := s.Shortage(); shortage != nil {
			return connector.SessionFailure(fmt.Errorf("incoming messages were waiting when the connection ended: %w", shortage))
		}
		select {
		case <-s.ShortageChanged():
		case <-m.arrived:
			err = cmp.Or(err, m.handleAll())
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return err
}
