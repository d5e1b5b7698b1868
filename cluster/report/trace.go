package report

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/netip"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// traceReorderWindow is how long a trace holds events back, so that earlier events of other nodes can
	// be sorted before them.
	traceReorderWindow = 200 * time.Millisecond
	// maxTraceBytes limits the events that a trace buffers. Above the limit the nodes buffer their own
	// events, and count those that do not fit.
	maxTraceBytes = 8 << 20
	// traceGrace is how long the nodes may take to send the last events.
	traceGrace = 2 * time.Second
)

// Traces shows what happens to clients and messages on all nodes. It is safe for concurrent use.
type Traces struct {
	events *event.Recorder // records the events of this node
	peers  *peers.Peers
	view   *routing.View
}

func NewTraces(events *event.Recorder, p *peers.Peers) *Traces {
	return &Traces{events: events, peers: p, view: p.View()}
}

// Trace passes the events that a valid filter selects to pass, nearly in the order in which they
// happened: the clocks of the nodes may differ. It returns when ctx ends, after the time limit, or
// with the error that pass returns. A node that cannot be watched is an event of the kind Silent.
func (n *Traces) Trace(parent context.Context, f event.Filter, limit time.Duration, pass func([]event.Event) error) error {
	ctx, cancel := context.WithTimeout(parent, limit+traceGrace)
	defer cancel()
	arrived := make(chan []event.Event)
	var nodes sync.WaitGroup
	for _, x := range nodesOf(n.view) {
		nodes.Go(func() {
			in := func(events []event.Event) error {
				select {
				case arrived <- events:
					return nil
				case <-ctx.Done():
					return ctx.Err()
				}
			}
			if err := n.watch(ctx, x.Info.Node, x.Up, f, limit, in); err != nil && ctx.Err() == nil {
				in([]event.Event{{Time: time.Now(), Node: x.Info.Node, Kind: event.Silent, Reason: err.Error()}})
			}
		})
	}
	go func() {
		nodes.Wait()
		close(arrived)
	}()
	defer func() {
		cancel()
		for range arrived { // until all watches have ended
		}
	}()
	return inOrder(arrived, pass)
}

// inOrder passes on events, sorted by time, until arrived is closed. It holds each event back for at
// least traceReorderWindow.
func inOrder(arrived <-chan []event.Event, pass func([]event.Event) error) error {
	tick := time.NewTicker(traceReorderWindow)
	defer tick.Stop()
	var old, young []event.Event // old was there at the last tick
	bytes := 0                   // of both
	for {
		from := arrived
		if bytes > maxTraceBytes {
			from = nil
		}
		select {
		case events, open := <-from:
			if young = append(young, events...); open {
				bytes += sizeOf(events)
				continue
			}
			all := append(old, young...)
			sortEvents(all)
			return pass(all)
		case <-tick.C:
		}
		var ready []event.Event
		ready, old = splitReady(old, young)
		young, bytes = nil, sizeOf(old)
		if len(ready) == 0 {
			continue
		}
		if err := pass(ready); err != nil {
			return err
		}
	}
}

func sizeOf(events []event.Event) (bytes int) {
	for i := range events {
		bytes += events[i].Bytes()
	}
	return bytes
}

// splitReady sorts old and young together, and splits them after the latest event of old.
func splitReady(old, young []event.Event) (ready, rest []event.Event) {
	if len(old) == 0 {
		return nil, young
	}
	all := append(old, young...)
	last := slices.MaxFunc(old, compareEvents)
	sortEvents(all)
	n, _ := slices.BinarySearchFunc(all, last, func(e, last event.Event) int {
		if compareEvents(e, last) <= 0 {
			return -1
		}
		return 1
	})
	return all[:n], slices.Clone(all[n:])
}

func compareEvents(a, b event.Event) int { return a.Time.Compare(b.Time) }

func sortEvents(list []event.Event) { slices.SortStableFunc(list, compareEvents) }

// watch passes on the events of one node.
func (n *Traces) watch(ctx context.Context, node string, up bool, f event.Filter, limit time.Duration, pass func([]event.Event) error) error {
	notes := func(events []event.Event, missed uint64, first bool) error {
		events = slices.Clone(events)
		if first {
			events = append(events, event.Event{Time: time.Now(), Node: node, Kind: event.Watching})
		}
		if missed > 0 {
			events = append(events, event.Event{Time: time.Now(), Node: node, Kind: event.Missed, Count: missed, Reason: "too many events at once"})
		}
		return pass(events)
	}
	first := true
	if node == n.peers.Node() {
		return n.events.Watch(ctx, f, limit, func(events []event.Event, missed uint64) error {
			defer func() { first = false }()
			return notes(events, missed, first)
		})
	}
	if !up {
		return errors.New("the node is down")
	}
	peer, err := n.peers.Client(node)
	if err != nil {
		return err
	}
	r := &shoalpb.WatchRequest{Client: f.Client, Topic: f.Topic, LimitMs: uint64(limit.Milliseconds())}
	if f.Address.IsValid() {
		r.Address = f.Address.String()
	}
	stream, err := peer.Watch(ctx, r)
	for ; err == nil; first = false {
		var reply *shoalpb.WatchReply
		if reply, err = stream.Recv(); err != nil {
			break
		}
		var events []event.Event
		if len(reply.Events) > 0 {
			if err := json.Unmarshal(reply.Events, &events); err != nil {
				return err
			}
		}
		if err := notes(events, reply.Missed, first); err != nil {
			return err
		}
	}
	if errors.Is(err, io.EOF) { // the time limit has passed
		return nil
	}
	return askError(node, "for its events", err)
}

// ServeWatch streams the events of this node to another one.
func (n *Traces) ServeWatch(r *shoalpb.WatchRequest, stream grpc.ServerStreamingServer[shoalpb.WatchReply]) error {
	f := event.Filter{Client: r.Client, Topic: r.Topic}
	if r.Address != "" {
		var err error
		if f.Address, err = netip.ParsePrefix(r.Address); err != nil {
			return err
		}
	}
	if err := f.Validate(); err != nil {
		return err
	}
	return n.events.Watch(stream.Context(), f, time.Duration(r.LimitMs)*time.Millisecond, func(events []event.Event, missed uint64) error {
		text, err := json.Marshal(events)
		if err != nil {
			return err
		}
		return stream.Send(&shoalpb.WatchReply{Events: text, Missed: missed})
	})
}
