package link

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cluster/internal/state/stops"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// nodeStops has the stops that shards and nodes have sent. The zero value is empty. Safe for concurrent use.
type nodeStops struct {
	// table is nil while no queue is full.
	table atomic.Pointer[stops.Table]

	mu   sync.Mutex
	last map[stops.Source]*receivedStops
}

// receivedStops is immutable. progress is apart, because it changes too often to wake those who wait.
type receivedStops struct {
	list     *shoalpb.Slowdown
	progress []*shoalpb.ReaderProgress
}

// receive replaces the stops of a source for stops.Lifetime. It calls changed whenever the table has changed.
func (x *nodeStops) receive(from stops.Source, r *receivedStops, changed func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	before := x.last[from]
	if len(r.list.Stops) == 0 {
		if before != nil {
			x.remove(from, changed)
		}
		return
	}
	if x.last == nil {
		x.last = map[stops.Source]*receivedStops{}
	}
	if x.last[from] = r; before == nil || !proto.Equal(before.list, r.list) {
		x.set(from, stops.NewList(r.list), changed)
	}
	time.AfterFunc(stops.Lifetime, func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		if x.last[from] == r {
			x.remove(from, changed)
		}
	})
}

// remove and set are called with mu held.
func (x *nodeStops) remove(from stops.Source, changed func()) {
	delete(x.last, from)
	x.set(from, nil, changed)
}

func (x *nodeStops) set(from stops.Source, l *stops.List, changed func()) {
	if next := x.load().With(from, l); next == nil {
		x.table.Store(nil)
	} else {
		x.table.Store(&next)
	}
	changed()
}

func (x *nodeStops) load() stops.Table {
	if t := x.table.Load(); t != nil {
		return *t
	}
	return nil
}

// finished returns how far the client of a full queue has got, if its shard says that.
func (x *nodeStops) finished(client string) (count uint64, isKnown bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, r := range x.last {
		if i := slices.IndexFunc(r.progress, func(p *shoalpb.ReaderProgress) bool { return p.Client == client }); i >= 0 {
			return r.progress[i].Finished, true
		}
	}
	return 0, false
}

// receiveStops takes the stops of a Slowdown that a node has sent, and returns its other subscribers.
func (n *Links) receiveStops(node string, s *shoalpb.Slowdown) (starved []*shoalpb.Starved) {
	from := stops.Source{Group: s.Group}
	if s.Group == 0 {
		from.Node = node
	}
	list, starved := stops.Split(s)
	n.stops.receive(from, &receivedStops{&shoalpb.Slowdown{Stops: list, IsCut: s.IsCut}, s.Progress}, func() {
		if p := n.proc.Load(); p != nil {
			p.SpaceChanged()
		}
	})
	return starved
}

// StoppedBy returns a client whose full queue keeps the messages of a topic back, "" if there is none.
func (n *Links) StoppedBy(topic string) string {
	m := &shoalpb.Message{Topic: topic, Qos: 1}
	return n.stops.load().Find(stops.Publish{Message: m}, n.View.Routes.Match(topic)).GetClient()
}
