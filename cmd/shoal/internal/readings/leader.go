package readings

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/leader"
)

const (
	// idleTime is how long an index outlasts its last request. It costs only memory meanwhile.
	idleTime = time.Hour
	// answerTime is below the time for which another node waits.
	answerTime = 2500 * time.Millisecond
)

// Indexes answers for the histories that this node leads. Safe for concurrent use.
type Indexes struct {
	node   *cluster.Node
	memory memory

	mu     sync.Mutex // guards byName, and is never held during I/O
	byName map[string]*usedIndex
}

type usedIndex struct {
	*index
	idle *time.Timer
}

// NewIndexes returns indexes that take about bytes at most.
func NewIndexes(node *cluster.Node, bytes int64) *Indexes {
	return &Indexes{node: node, memory: memory{limit: bytes}, byName: map[string]*usedIndex{}}
}

func (all *Indexes) use(name string) *index {
	all.mu.Lock()
	defer all.mu.Unlock()
	if u := all.byName[name]; u != nil && u.idle.Stop() {
		u.idle.Reset(idleTime)
		return u.index
	}
	u := &usedIndex{index: newIndex(&all.memory)}
	u.idle = time.AfterFunc(idleTime, func() {
		all.mu.Lock()
		if all.byName[name] == u {
			delete(all.byName, name)
		}
		all.mu.Unlock()
		u.turn <- struct{}{}
		u.clear()
		<-u.turn
	})
	all.byName[name] = u
	return u.index
}

// List answers for one history. A failure is in List.Problems.
func (all *Indexes) List(p Part) (l List) {
	ctx, cancel := context.WithTimeout(context.Background(), answerTime)
	defer cancel()
	x := all.use(p.History)
	select {
	case x.turn <- struct{}{}:
		defer func() { <-x.turn }()
	case <-ctx.Done():
		return List{Problems: []string{problem(p.History, errors.New("its leader is busy"))}}
	}
	var err error
	if x.isDue() {
		err = all.update(ctx, x, p.History)
	}
	if l = x.list(&p, time.Now()); err != nil {
		l.Problems = []string{problem(p.History, err)}
	}
	return l
}

func (all *Indexes) update(ctx context.Context, x *index, name string) error {
	h, err := all.node.FindHistory(ctx, name)
	if err != nil {
		return err
	}
	if h == nil {
		x.clear()
		return nil
	}
	return x.round(h, func(from, to uint64) (uint64, error) {
		return all.node.Leads.ScanHistory(ctx, name, h.State.Id, from, to, func(r leader.HistoryRecord) {
			x.offer(r.Topic, r.Offset, r.WallUs, r.Message)
		})
	})
}

func problem(history string, err error) string { return fmt.Sprintf("history %s: %v", history, err) }
