package readings

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/definition"
)

const (
	// idleTime is how long an index outlasts its last request. It costs only memory meanwhile.
	idleTime = time.Hour
	// answerTime is below the time for which another node waits.
	answerTime = 1800 * time.Millisecond
	// requestPastTime is how long a request waits for the past. The rest of its share is read after the answer.
	requestPastTime = 150 * time.Millisecond
	// An index has a round after each followPause, until followTime after the last request with Query.Follow.
	followPause, followTime = time.Second, 10 * time.Minute
)

// Indexes answers for the histories that this node leads. Safe for concurrent use.
type Indexes struct {
	node   *cluster.Node
	name   string // of the node
	memory memory

	mu     sync.Mutex // guards byName, and is never held during I/O
	byName map[string]*usedIndex
}

type usedIndex struct {
	*index
	namespace *topic.Namespace // of the tenant whose messages it has, nil for all
	idle      *time.Timer
	// index.turn guards these. followUntil is zero unless a timer will call follow.
	followUntil time.Time
	missing     uint64 // see shoalpb.HistoryInfo
}

// NewIndexes returns indexes that take about bytes at most.
func NewIndexes(node *cluster.Node, name string, bytes int64) *Indexes {
	return &Indexes{node: node, name: name, memory: memory{limit: bytes}, byName: map[string]*usedIndex{}}
}

func (all *Indexes) use(name string, ns *topic.Namespace) *usedIndex {
	if ns != nil {
		name = fmt.Sprintf("%s %s %d", name, ns.Tenant, ns.CreatedUs)
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	if u := all.byName[name]; u != nil && u.idle.Stop() {
		u.idle.Reset(idleTime)
		return u
	}
	u := &usedIndex{index: newIndex(&all.memory), namespace: ns}
	u.idle = time.AfterFunc(idleTime, func() {
		all.mu.Lock()
		if all.byName[name] == u {
			delete(all.byName, name)
		}
		all.mu.Unlock()
		u.turn <- struct{}{}
		u.clear()
		all.memory.remove(u.index)
		<-u.turn
	})
	all.byName[name] = u
	return u
}

// List answers for one history. A failure is in List.Problems.
func (all *Indexes) List(p Part) Answer {
	ctx, cancel := context.WithTimeout(context.Background(), answerTime)
	defer cancel()
	u := all.use(p.History, p.Namespace)
	select {
	case u.turn <- struct{}{}:
		defer func() { <-u.turn }()
	case <-ctx.Done():
		return Answer{List: List{Problems: []string{problem(p.History, errors.New("its leader is busy"))}}, KnowsUnfit: true}
	}
	err := all.update(ctx, u, p.History, &p, requestPastTime)
	a := u.list(&p, time.Now(), err == nil)
	if err == nil && p.Follow {
		all.followFor(u, p.History, followTime)
	} else if err == nil && !a.SearchingBefore.IsZero() {
		all.followFor(u, p.History, 2*followPause)
	}
	if err == nil && u.missing > 0 && p.Namespace != nil {
		err = errors.New("no replica can read some of its messages, which may have later values")
	} else if err == nil && u.missing > 0 {
		err = fmt.Errorf("no replica can read %d of its messages, which may have later values", u.missing)
	}
	if err != nil {
		a.Problems = []string{problem(p.History, err)}
	}
	return a
}

func (all *Indexes) followFor(u *usedIndex, name string, d time.Duration) {
	if u.followUntil.IsZero() {
		time.AfterFunc(followPause, func() { all.follow(u, name) })
	}
	if until := time.Now().Add(d); until.After(u.followUntil) {
		u.followUntil = until
	}
}

// follow has one round. It is the last one if it fails, as it does when the node no longer leads or has closed.
func (all *Indexes) follow(u *usedIndex, name string) {
	u.turn <- struct{}{}
	defer func() { <-u.turn }()
	ctx, cancel := context.WithTimeout(context.Background(), answerTime)
	defer cancel()
	if time.Now().After(u.followUntil) || all.update(ctx, u, name, nil, roundTime) != nil {
		u.followUntil = time.Time{}
		return
	}
	time.AfterFunc(followPause, func() { all.follow(u, name) })
}

// update gets nil unless a query waits for it.
func (all *Indexes) update(ctx context.Context, u *usedIndex, name string, p *Part, pastTime time.Duration) error {
	h, err := all.node.FindHistory(ctx, name)
	switch h = definition.InTenant(h, u.namespace); {
	case err != nil:
		return err
	case h == nil:
		u.clear()
		u.missing = 0
		return nil
	case h.Leader != all.name: // this replica may end earlier, and a scan would take the rest for a gap
		return errors.New("its shard has a new leader")
	}
	u.missing = h.Missing
	scan := func(from, to uint64, visit func(record)) (uint64, error) {
		return all.node.Leads.ScanHistory(ctx, name, h.State.Id, from, to, func(r history.Record) {
			visit(record{r.Topic, r.Publisher, r.Offset, r.WallUs, r.Payload})
		})
	}
	if u.namespace != nil {
		scan = scanner(scan).inTenant(u.namespace)
	}
	return u.catchUp(h, p, pastTime, scan)
}

func problem(history string, err error) string { return fmt.Sprintf("history %s: %v", history, err) }
