package link

import (
	"context"
	"fmt"
	"sync"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/outbound"
	"github.com/shoalmq/shoal/cluster/round"
)

// searches finds out whether there are retained messages for the new subscriptions of this node. The
// clients of a round share one question. Safe for concurrent use.
type searches struct {
	n       *outbound.Node
	mu      sync.Mutex
	waiting []*search
}

// search is the part of one client in a question.
type search struct {
	filters []string
	done    func(some []bool, err error)
	ticket  round.Ticket
}

// add calls done with an answer for each filter: see leader.Registers.Any.
func (s *searches) add(filters []string, done func([]bool, error)) {
	x := &search{filters: filters, done: done}
	s.mu.Lock()
	s.waiting = append(s.waiting, x)
	s.mu.Unlock()
	s.n.Peers.Cycle.Join(&x.ticket, round.Search, s.start)
}

// start asks for all that wait.
func (s *searches) start(bool) {
	s.mu.Lock()
	list := s.waiting
	s.waiting = nil
	s.mu.Unlock()
	if len(list) > 0 && !s.n.Config.Tasks.Run(func(ctx context.Context) { s.ask(ctx, list) }) {
		go s.answer(list, nil, session.ErrClosed) // the caller may hold a lock
	}
}

func (s *searches) ask(ctx context.Context, list []*search) {
	var filters []string
	for _, x := range list {
		filters = append(filters, x.filters...)
	}
	search := s.n.RetainedReader.Any
	if len(list) > 1 { // a crowd has no time for the second search that Any may need
		search = s.n.RetainedReader.Each
	}
	some, err := search(ctx, filters)
	if err != nil {
		err = fmt.Errorf("%w: %v", session.ErrUnavailable, err)
	}
	s.answer(list, some, err)
}

func (s *searches) answer(list []*search, some []bool, err error) {
	for _, x := range list {
		var own []bool
		if err == nil {
			own, some = some[:len(x.filters)], some[len(x.filters):]
		}
		x.done(own, err)
		s.n.Peers.Cycle.Leave(&x.ticket)
	}
}
