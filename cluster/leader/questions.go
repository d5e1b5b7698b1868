package leader

import (
	"context"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/round"
	"github.com/shoalmq/shoal/cluster/task"
)

// questions lets concurrent callers share one question about all their Topic Filters.
type questions struct {
	together task.Together
	came     task.Signal // wakes gather

	mu       sync.Mutex
	next     *question // for the next call
	regulars round.Regulars
}

type question struct {
	filters []string
	some    []bool // the answer, for each filter
	err     error
}

func newQuestions() *questions {
	q := &questions{came: task.NewSignal(), regulars: round.Regulars{Patience: searchPatience}}
	q.together.Pace, q.together.Gather = settleEvery, q.gather
	return q
}

// ask returns the part of f's answer that is for filters. f is called after ask.
func (q *questions) ask(ctx context.Context, tasks *task.Set, from round.Sender, filters []string, f func(context.Context, []string) ([]bool, error)) ([]bool, error) {
	q.mu.Lock()
	if q.next == nil {
		q.next = new(question)
	}
	mine, first := q.next, len(q.next.filters)
	mine.filters = append(mine.filters, filters...)
	q.regulars.Came(from, time.Now())
	q.mu.Unlock()
	q.came.Set()
	err := q.together.Do(ctx, tasks, func(ctx context.Context) error {
		q.mu.Lock()
		now := q.next
		if q.next = nil; now != nil {
			q.regulars.Close(time.Now())
		}
		q.mu.Unlock()
		if now != nil { // the call before has not answered it already
			now.some, now.err = f(ctx, now.filters)
		}
		return nil
	})
	if err == nil {
		err = mine.err
	}
	if err != nil {
		return nil, err
	}
	return mine.some[first : first+len(filters)], nil
}

// gather waits for the nodes that ask regularly.
func (q *questions) gather(ctx context.Context) {
	for ctx.Err() == nil {
		q.mu.Lock()
		wait := q.regulars.Wait(time.Now())
		q.mu.Unlock()
		if wait == 0 {
			return
		}
		select {
		case <-q.came:
		case <-time.After(wait):
		case <-ctx.Done():
		}
	}
}
