package topics

import (
	"context"
	"errors"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
)

// Cluster is how a Tree reaches the taps of all nodes, and the retained messages.
type Cluster interface {
	Nodes() []string
	// These call the methods of a node's Tap.
	Changes(ctx context.Context, node string, c Cursor) (Changes, error)
	Previews(ctx context.Context, node string, topics []string) ([]string, error)
	Recent(ctx context.Context, node string, q RecentQuery) (Recent, error)
	// Retained returns a page of the topics that have a retained message. next is "" on the last page.
	// isComplete is false if a shard did not answer.
	Retained(ctx context.Context, cursor string) (topics []string, next string, isComplete bool, err error)
}

const (
	// updateInterval is the pause between two updates, each of which asks a node at most maxRequests times.
	updateInterval = time.Second
	maxRequests    = 8
	// The pause between two scans of the retained messages is scanPauseFactor times as long as a scan,
	// and at least minScanPause.
	minScanPause    = 3 * time.Second
	scanPauseFactor = 20
)

// Tree shows the topics of the whole cluster. Safe for concurrent use.
type Tree struct {
	cluster Cluster
	bytes   int64
	closed  context.Context
	close   context.CancelFunc
	tasks   sync.WaitGroup

	mu   sync.Mutex // guards the rest
	run  *run       // nil while nobody watches
	used time.Time  // the last request
}

// run is the time from a first request until the Tree is idle.
type run struct {
	index *index
	ready chan struct{} // closed when all nodes were asked once, so their taps run
}

// NewTree returns a Tree that takes about bytes at most. It does nothing until List is called.
func NewTree(c Cluster, bytes int64) *Tree {
	t := &Tree{cluster: c, bytes: bytes}
	t.closed, t.close = context.WithCancel(context.Background())
	return t
}

// Close ends the Tree's goroutines.
func (t *Tree) Close() {
	t.mu.Lock()
	t.close()
	t.mu.Unlock()
	t.tasks.Wait()
}

// List returns rows of the tree. Messages that are published after it has returned are counted.
func (t *Tree) List(ctx context.Context, q Query) (List, error) {
	r := t.use()
	if r == nil {
		return List{}, errors.New("the node is stopping")
	}
	select {
	case <-r.ready:
	case <-ctx.Done():
		return List{}, ctx.Err()
	}
	l := r.index.list(&q)
	if q.Previews {
		t.addPreviews(ctx, &l, q.Namespace)
	}
	return l, nil
}

// use returns the current run, which it starts if necessary; nil after Close.
func (t *Tree) use() *run {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed.Err() != nil {
		return nil
	}
	t.used = time.Now()
	if t.run == nil {
		r := &run{newIndex(t.bytes, t.used), make(chan struct{})}
		ctx, cancel := context.WithCancel(t.closed)
		t.run = r
		t.tasks.Go(func() { t.scanRetained(ctx, r.index) })
		t.tasks.Go(func() {
			defer cancel()
			t.update(ctx, r.index)
			close(r.ready)
			for pause(ctx, updateInterval) && !t.stopIfIdle() {
				t.update(ctx, r.index)
			}
		})
	}
	return t.run
}

func (t *Tree) stopIfIdle() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.used) >= IdleTime {
		t.run = nil
	}
	return t.run == nil
}

// pause waits, and returns false if ctx ends first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// askEach calls ask for all nodes at once. It returns those for which that failed.
func askEach(nodes []string, ask func(i int, node string) error) (silent []SilentNode) {
	errs := make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() { errs[i] = ask(i, node) })
	}
	wg.Wait()
	for i, err := range errs {
		if err != nil {
			silent = append(silent, SilentNode{nodes[i], err.Error()})
		}
	}
	return silent
}

// update fetches the changes of all nodes.
func (t *Tree) update(ctx context.Context, x *index) {
	silent := askEach(t.cluster.Nodes(), func(_ int, node string) error {
		for range maxRequests {
			c, err := t.cluster.Changes(ctx, node, x.cursorOf(node))
			if err != nil {
				return err
			}
			if x.apply(node, &c, time.Now()); len(c.Topics) < maxChanges {
				break
			}
		}
		return nil
	})
	x.endRound(silent, time.Now())
}

// scanRetained reads the topics of all retained messages again and again, until ctx ends.
func (t *Tree) scanRetained(ctx context.Context, x *index) {
	for {
		began, complete := time.Now(), true
		scan := began.UnixMicro()
		for cursor, more := "", true; more; {
			names, next, ok, err := t.cluster.Retained(ctx, cursor)
			x.markRetained(names, scan)
			cursor, more, complete = next, next != "" && err == nil, complete && ok && err == nil
		}
		if complete {
			x.endScan(scan)
		}
		if !pause(ctx, max(minScanPause, scanPauseFactor*time.Since(began))) {
			return
		}
	}
}

// addPreviews asks for each topic the node that got its last message.
func (t *Tree) addPreviews(ctx context.Context, l *List, ns *topic.Namespace) {
	rows := map[string][]*Row{}
	var nodes []string
	for i := range l.Items {
		r := &l.Items[i]
		if r.lastFrom == nil || slices.ContainsFunc(l.Silent, func(s SilentNode) bool { return s.Node == *r.lastFrom }) {
			continue
		}
		if rows[*r.lastFrom] == nil {
			nodes = append(nodes, *r.lastFrom)
		}
		rows[*r.lastFrom] = append(rows[*r.lastFrom], r)
	}
	askEach(nodes, func(_ int, node string) error {
		var names []string
		for _, r := range rows[node] {
			names = append(names, ns.Mount(r.Name))
		}
		previews, err := t.cluster.Previews(ctx, node, names)
		for i, p := range previews[:min(len(previews), len(names))] {
			rows[node][i].Preview = p
		}
		return err
	})
}

// Messages has messages of one topic, the oldest first.
type Messages struct {
	Items []Message `json:"items"`
	// Next is the cursor for the messages that follow.
	Next string `json:"next"`
	// Skipped means that messages since the cursor are missing, because they came too fast.
	Skipped bool `json:"skipped,omitempty"`
	// Silent are the nodes whose messages are missing.
	Silent []SilentNode `json:"silent,omitempty"`
}

// ErrCursor is returned for a cursor that did not come from Tree.Messages.
var ErrCursor = errors.New("invalid cursor: use the value of next in the previous answer")

// Messages returns the messages of a topic that all nodes got after a cursor; "" means the latest that they have.
// It leaves out those from before since, unless that is zero.
func (t *Tree) Messages(ctx context.Context, topic, cursor string, since time.Time) (Messages, error) {
	after, err := parseCursor(cursor)
	if err != nil {
		return Messages{}, err
	}
	nodes := t.cluster.Nodes()
	for _, node := range nodes {
		if after[node].Before(since) {
			after[node] = since.Add(-time.Nanosecond)
		}
	}
	answers := make([]Recent, len(nodes))
	all := Messages{Items: []Message{}}
	all.Silent = askEach(nodes, func(i int, node string) (err error) {
		answers[i], err = t.cluster.Recent(ctx, node, RecentQuery{topic, after[node]})
		return err
	})
	next := url.Values{}
	for i, node := range nodes {
		newest := after[node]
		for _, m := range answers[i].Messages {
			all.Items, newest = append(all.Items, m), m.Time
		}
		all.Skipped = all.Skipped || answers[i].Skipped && cursor != ""
		if newest.IsZero() {
			newest = time.Unix(0, 0)
		}
		next.Set(node, strconv.FormatInt(newest.UnixNano(), 10))
	}
	slices.SortStableFunc(all.Items, func(a, b Message) int { return a.Time.Compare(b.Time) })
	all.Next = strings.ReplaceAll(next.Encode(), "&", ",")
	return all, nil
}

// parseCursor returns the time of the last known message of each node. The clocks of nodes differ, so
// one time for all would lose messages.
func parseCursor(cursor string) (map[string]time.Time, error) {
	values, err := url.ParseQuery(strings.ReplaceAll(cursor, ",", "&"))
	if err != nil {
		return nil, ErrCursor
	}
	after := map[string]time.Time{}
	for node := range values {
		nanos, err := strconv.ParseInt(values.Get(node), 10, 64)
		if err != nil {
			return nil, ErrCursor
		}
		after[node] = time.Unix(0, nanos)
	}
	return after, nil
}
