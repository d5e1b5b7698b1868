package link

import (
	"context"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/batching"
	"github.com/shoalmq/shoal/cluster/task"
)

// retainedSearches finds out whether there are retained messages for the new subscriptions of this node.
// The clients of a round share one request to the shards. Safe for concurrent use.
type retainedSearches struct {
	node    *outbound.Node
	mu      sync.Mutex
	waiting []*retainedSearch // guarded by mu, like the rest
	// paced wait for a multiple of repeatSearchInterval on the wall clock, which other nodes do too.
	paced       []*retainedSearch
	lastPacedAt time.Time
}

// retainedSearch is one client's part of such a request.
type retainedSearch struct {
	filters []string
	done    func(found []bool, err error)
	ticket  batching.Ticket
}

// add calls done with an answer for each filter: see leader.Registers.Any.
func (s *retainedSearches) add(filters []string, done func([]bool, error)) {
	x := &retainedSearch{filters: filters, done: done}
	s.mu.Lock()
	s.waiting = append(s.waiting, x)
	s.mu.Unlock()
	s.node.Peers.Cycle.Join(&x.ticket, batching.Search, s.start)
}

// addPaced is add for a client that has just returned. It waits for others, unless it is the first for a while.
func (s *retainedSearches) addPaced(filters []string, done func([]bool, error)) {
	s.mu.Lock()
	s.paced = append(s.paced, &retainedSearch{filters: filters, done: done})
	first, wait := len(s.paced) == 1, time.Duration(0)
	if time.Since(s.lastPacedAt) < repeatSearchInterval {
		wait = task.Beat(repeatSearchInterval)
	}
	s.mu.Unlock()
	if first {
		time.AfterFunc(wait, func() {
			s.mu.Lock()
			list := s.paced
			s.paced, s.lastPacedAt = nil, time.Now()
			s.mu.Unlock()
			s.send(list)
		})
	}
}

// start sends one request for all waiting searches.
func (s *retainedSearches) start(bool) {
	s.mu.Lock()
	list := s.waiting
	s.waiting = nil
	s.mu.Unlock()
	s.send(list)
}

func (s *retainedSearches) send(list []*retainedSearch) {
	if len(list) > 0 && !s.node.Config.Tasks.Run(func(ctx context.Context) { s.ask(ctx, list) }) {
		go s.answer(list, nil, session.ErrClosed) // the caller may hold a lock
	}
}

// ask searches for the filters of all searches in list together, and answers each search.
func (s *retainedSearches) ask(ctx context.Context, list []*retainedSearch) {
	var filters []string
	for _, x := range list {
		filters = append(filters, x.filters...)
	}
	search := s.node.RetainedReader.Any
	if len(list) > 1 { // a crowd has no time for the second search that Any may need
		search = s.node.RetainedReader.Each
	}
	found, err := search(ctx, filters)
	if err != nil {
		err = unavailable(err)
	}
	s.answer(list, found, err)
}

// answer gives each search its part of the result.
func (s *retainedSearches) answer(list []*retainedSearch, found []bool, err error) {
	for _, x := range list {
		var own []bool
		if err == nil {
			own, found = found[:len(x.filters)], found[len(x.filters):]
		}
		x.done(own, err)
		s.node.Peers.Cycle.Leave(&x.ticket)
	}
}
