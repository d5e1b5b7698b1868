package leader

import (
	"context"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/scheduling/batching"
	"github.com/shoalmq/shoal/cluster/task"
)

// searchBatcher lets concurrent callers share one search for all their Topic Filters.
type searchBatcher struct {
	together task.Together
	arrived  task.Signal // wakes gather

	mu       sync.Mutex
	next     *searchBatch // for the next call
	regulars batching.Regulars
}

type searchBatch struct {
	filters  []string
	mayMatch []bool // the answer, for each filter
	err      error
}

func newSearchBatcher() *searchBatcher {
	b := &searchBatcher{arrived: task.NewSignal(), regulars: batching.Regulars{Patience: searchGatherTimeout}}
	b.together.Pace, b.together.Gather = settleMinInterval, b.gather
	return b
}

// search adds filters to the next batch, and returns their part of its result. f searches for a whole batch. The call
// of f begins after the call of search.
func (b *searchBatcher) search(ctx context.Context, tasks *task.Set, from batching.Sender, filters []string, f func(context.Context, []string) ([]bool, error)) ([]bool, error) {
	b.mu.Lock()
	if b.next == nil {
		b.next = new(searchBatch)
	}
	mine, first := b.next, len(b.next.filters)
	mine.filters = append(mine.filters, filters...)
	b.regulars.Came(from, time.Now())
	b.mu.Unlock()
	b.arrived.Set()
	err := b.together.Do(ctx, tasks, func(ctx context.Context) error {
		b.mu.Lock()
		now := b.next
		if b.next = nil; now != nil {
			b.regulars.Close(time.Now())
		}
		b.mu.Unlock()
		if now != nil { // otherwise the previous call has taken the batch
			now.mayMatch, now.err = f(ctx, now.filters)
		}
		return nil
	})
	if err == nil {
		err = mine.err
	}
	if err != nil {
		return nil, err
	}
	return mine.mayMatch[first : first+len(filters)], nil
}

// gather waits for the nodes that ask regularly.
func (b *searchBatcher) gather(ctx context.Context) {
	for ctx.Err() == nil {
		b.mu.Lock()
		wait := b.regulars.Wait(time.Now())
		b.mu.Unlock()
		if wait == 0 {
			return
		}
		select {
		case <-b.arrived:
		case <-time.After(wait):
		case <-ctx.Done():
		}
	}
}
