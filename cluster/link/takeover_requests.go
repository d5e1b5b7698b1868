package link

import (
	"context"
	"log/slog"
	"time"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// takeoverRequests asks processes to end connections. It makes one call at a time to each process, with all
// connections that have accumulated meanwhile. Safe for concurrent use.
type takeoverRequests struct {
	// Immutable.
	self  routing.Process
	tasks *task.Set
	log   *slog.Logger
	// endLocal ends a connection of this process; endRemote asks another process to end connections.
	endLocal  func(client string, conn uint64)
	endRemote endConnectionsFunc

	// mu guards targets and their values.
	mu      lockorder.Mutex[takeoverRequests]
	targets map[routing.Process]*takeoverTarget
}

type endConnectionsFunc func(ctx context.Context, of routing.Process, list []*shoalpb.Connection) error

// takeoverTarget has the connections that one process is asked to end.
type takeoverTarget struct {
	list     []*shoalpb.Connection
	queued   map[connID]bool // the connections that are in list
	calling  bool            // run is running
	answered time.Time       // when a call has last succeeded
}

// connID identifies a connection. The number alone does not, because each shard numbers its own
// connections.
type connID struct {
	client string
	conn   uint64
}

func newTakeoverRequests(self routing.Process, tasks *task.Set, log *slog.Logger, endLocal func(string, uint64), endRemote endConnectionsFunc) *takeoverRequests {
	return &takeoverRequests{
		self: self, tasks: tasks, log: log, endLocal: endLocal, endRemote: endRemote,
		targets: make(map[routing.Process]*takeoverTarget),
	}
}

// request asks for the end of a client's connections. A failure does not matter, because the waiting
// opening asks again.
func (t *takeoverRequests) request(client string, others []*shoalpb.Owner) {
	for _, o := range others {
		id := routing.Process{Node: o.Node, Boot: o.Boot}
		switch {
		case o.Node == "": // the connection has ended
		case o.Node != t.self.Node:
			t.add(id, &shoalpb.Connection{Client: client, Conn: o.Conn})
		case o.Boot == t.self.Boot:
			t.endLocal(client, o.Conn)
		}
	}
}

func (t *takeoverRequests) add(id routing.Process, c *shoalpb.Connection) {
	t.mu.Lock()
	defer t.mu.Unlock()
	x := t.targets[id]
	if x == nil {
		x = &takeoverTarget{queued: make(map[connID]bool)}
		t.targets[id] = x
	}
	key := connID{c.Client, c.Conn}
	if x.queued[key] {
		return
	}
	x.queued[key] = true
	x.list = append(x.list, c)
	if !x.calling {
		x.calling = t.tasks.Run(func(ctx context.Context) { t.run(ctx, id, x) })
	}
}

// run calls one process until its list is empty.
func (t *takeoverRequests) run(ctx context.Context, id routing.Process, x *takeoverTarget) {
	for {
		t.mu.Lock()
		list := x.list[:min(len(x.list), leader.TakeoverPage)]
		x.list = x.list[len(list):]
		for _, c := range list {
			delete(x.queued, connID{c.Client, c.Conn})
		}
		if len(list) == 0 || ctx.Err() != nil {
			x.list, x.calling = nil, false
			t.mu.Unlock()
			return
		}
		t.mu.Unlock()
		next := time.Now().Add(leader.TakeoverAsk)
		if err := t.endRemote(ctx, id, list); err != nil {
			t.log.Debug("cannot ask another node to end connections for a takeover", "peer", id.Node, "connections", len(list), "err", err)
			task.Pause(ctx, time.Until(next)) // the process may be dead and the call fail at once
			continue
		}
		t.mu.Lock()
		x.answered = time.Now()
		t.mu.Unlock()
	}
}

// haveAnswered reports whether the processes of all others have answered after since. Then their
// connections are about to end.
func (t *takeoverRequests) haveAnswered(others []*shoalpb.Owner, since time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, o := range others {
		if o.Node == "" || o.Node == t.self.Node && o.Boot == t.self.Boot {
			continue
		}
		if x := t.targets[routing.Process{Node: o.Node, Boot: o.Boot}]; x == nil || x.answered.Before(since) {
			return false
		}
	}
	return true
}

// prune removes processes that have not been asked for a while.
func (t *takeoverRequests) prune() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, x := range t.targets {
		if !x.calling && time.Since(x.answered) > openTimeout {
			delete(t.targets, id)
		}
	}
}
