package report

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/link"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// An erase goes through the places of messages in the order in which messages move between them, so that none moves from a place
// that has yet to be searched to one that has been. Its progress is a cursor that the caller keeps, so any node can go on.

const (
	// eraseTime is how long one call begins further pages.
	eraseTime = 2 * time.Second
	// erasePause is the time between two looks at an obstacle.
	erasePause = 100 * time.Millisecond
	// eraseKicks connections are closed at the same time.
	eraseKicks = 64
)

// Eraser erases the stored messages of some topics. Safe for concurrent use.
type Eraser struct {
	inventory *Inventory
	accept    func(context.Context, *shoalpb.EraseRequest) *shoalpb.EraseReply
}

// NewEraser returns an Eraser. accept answers the requests to this node.
func NewEraser(i *Inventory, accept func(context.Context, *shoalpb.EraseRequest) *shoalpb.EraseReply) *Eraser {
	return &Eraser{i, accept}
}

// EraseQuery is a part of an erase.
type EraseQuery struct {
	Erasure *shoalpb.Erasure
	// DryRun only counts. Wait also waits until the nodes have wiped their files.
	DryRun, Wait bool
	// Cursor is the Next of the previous answer, or empty.
	Cursor string
}

// Erased is what one call has done.
type Erased struct {
	Found *shoalpb.EraseCounts
	// Disconnected counts the clients that had some of the messages in flight.
	Disconnected int
	// Next is empty at the end. WaitsFor may say what holds it up. From IsErased on, only files have the messages.
	Next, WaitsFor string
	IsErased       bool
	// Down has the nodes that wipe their files when they return, and Kept the directories that no node wipes, each after its node's
	// name. Both are set at the end.
	Down, Kept []string
}

// erase is one call.
type erase struct {
	*Eraser
	EraseQuery
	at   *shoalpb.EraseProgress
	done Erased
}

// Erase goes on for a few seconds. After an error, the same call may be repeated.
func (e *Eraser) Erase(parent context.Context, q EraseQuery) (Erased, error) {
	view := e.inventory.view
	ctx, cancel, err := link.Asked(parent, view)
	if err != nil {
		return Erased{}, err
	}
	defer cancel()
	x := &erase{Eraser: e, EraseQuery: q, at: &shoalpb.EraseProgress{}, done: Erased{Found: &shoalpb.EraseCounts{}}}
	if data, err := base64.RawURLEncoding.DecodeString(q.Cursor); err != nil || x.at.UnmarshalVT(data) != nil || int(x.at.Group) > view.Shards() {
		return Erased{}, ErrCursor
	}
	if x.at.Group == 0 {
		x.begin()
	}
	for end, pages := time.Now().Add(eraseTime), 0; time.Now().Before(end); pages++ {
		finished, err := x.takeStep(ctx)
		x.done.IsErased = x.at.Step == shoalpb.EraseStep_ERASE_STEP_FILES
		if finished || err != nil && pages == 0 {
			return x.done, err
		}
		if err != nil { // the next call reports it, and the counts so far are not lost
			break
		}
		if x.done.WaitsFor != "" {
			task.Pause(ctx, erasePause)
		}
	}
	data, err := x.at.MarshalVT()
	x.done.Next = base64.RawURLEncoding.EncodeToString(data)
	return x.done, err
}

func (x *erase) begin() {
	if x.at = (&shoalpb.EraseProgress{Group: 1, Slots: x.hashOfSlots()}); x.DryRun {
		x.at.Step = shoalpb.EraseStep_ERASE_STEP_RETAINED
	}
}

func (x *erase) hashOfSlots() uint64 {
	h := fnv.New64a()
	slots, _ := x.inventory.view.Slots()
	fmt.Fprint(h, *slots)
	return h.Sum64()
}

func (x *erase) takeStep(ctx context.Context) (finished bool, err error) {
	req := &shoalpb.EraseRequest{Step: x.at.Step, Erasure: x.Erasure, DryRun: x.DryRun, Cursor: x.at.Cursor}
	switch x.done.WaitsFor = ""; {
	case x.DryRun && req.Step > shoalpb.EraseStep_ERASE_STEP_QUEUES:
		return true, nil
	case req.Step == shoalpb.EraseStep_ERASE_STEP_MEMORY:
		if x.askNodes(ctx, req); x.done.WaitsFor == "" {
			x.at.Step++
		}
		return false, nil
	case req.Step >= shoalpb.EraseStep_ERASE_STEP_FILES:
		req.Indexes = x.at.Indexes
		x.askNodes(ctx, req)
		return !x.Wait || x.done.WaitsFor == "", nil
	}
	req.Group = x.at.Group
	reply, err := askLeaderWithRetry(ctx, x.inventory, req.Group, func(ctx context.Context) *shoalpb.EraseReply {
		return x.accept(ctx, req)
	}, func(ctx context.Context, p peerpb.PeerClient) (*shoalpb.EraseReply, error) { return p.Erase(ctx, req) })
	if err != nil {
		return false, err
	}
	if x.disconnect(ctx, reply.InFlight); reply.Error != "" {
		return false, errors.New(reply.Error)
	}
	x.done.Found.Add(reply.Found)
	x.done.WaitsFor, x.at.Cursor, x.at.HasShared = reply.WaitsFor, reply.Next, x.at.HasShared || reply.HasShared
	if reply.Next == nil {
		x.nextShard(reply)
	}
	return false, nil
}

// nextShard follows the last page of a step in one shard.
func (x *erase) nextShard(reply *shoalpb.EraseReply) {
	at := x.at
	if at.Step == shoalpb.EraseStep_ERASE_STEP_FINISH {
		at.Indexes = append(at.Indexes, reply.Index)
	}
	if int(at.Group) < x.inventory.view.Shards() {
		at.Group++
		return
	}
	switch at.Group = 1; {
	case at.Step != shoalpb.EraseStep_ERASE_STEP_QUEUES || x.DryRun:
		at.Step++
	case at.Slots != x.hashOfSlots(): // sessions may have moved to a shard that was done
		x.begin()
	case at.HasShared && !at.IsRepeat: // and so may the backlog of a Shared Subscription
		at.Step, at.IsRepeat = shoalpb.EraseStep_ERASE_STEP_SETTLE, true
	default:
		at.Step++
	}
	if at.IsRepeat && at.Step == shoalpb.EraseStep_ERASE_STEP_RETAINED {
		at.Step = shoalpb.EraseStep_ERASE_STEP_QUEUES
	}
}

// disconnect closes the connections of clients, which is the only way to take back what their shards have released to them. If a node does
// not answer, it is about to lose its clients anyway.
func (x *erase) disconnect(ctx context.Context, clients []string) {
	for some := range slices.Chunk(slices.Compact(slices.Sorted(slices.Values(clients))), eraseKicks) {
		found := make([]bool, len(some))
		_ = task.Parallel(len(some), func(i int) (err error) {
			found[i], err = x.inventory.Kick(ctx, some[i])
			return err
		})
		x.done.Disconnected += len(slices.DeleteFunc(found, func(is bool) bool { return !is }))
	}
}

// askNodes asks all nodes that are up. One that does not answer is waited for, until it does or counts as down.
func (x *erase) askNodes(parent context.Context, req *shoalpb.EraseRequest) {
	ctx, cancel := context.WithTimeout(parent, peers.AskTimeout)
	defer cancel()
	nodes := nodesOf(x.inventory.view)
	replies := make([]*shoalpb.EraseReply, len(nodes))
	_ = task.Parallel(len(nodes), func(i int) error {
		replies[i] = x.askNode(ctx, nodes[i], req)
		return nil
	})
	x.done.Down, x.done.Kept = nil, nil
	for i, reply := range replies {
		name := nodes[i].Info.Node
		if reply == nil {
			x.done.Down = append(x.done.Down, name)
		} else if why := cmp.Or(reply.Error, reply.WaitsFor); why != "" {
			x.done.WaitsFor = fmt.Sprintf("node %s: %s", name, why)
		}
		for _, path := range reply.GetKept() {
			x.done.Kept = append(x.done.Kept, name+":"+path)
		}
	}
}

// askNode returns nil for a node that is down.
func (x *erase) askNode(ctx context.Context, node directory.Node, req *shoalpb.EraseRequest) *shoalpb.EraseReply {
	if node.Info.Node == x.inventory.peers.Node() {
		return x.accept(ctx, req)
	}
	if !node.Up {
		return nil
	}
	if peer, err := x.inventory.peers.Client(node.Info.Node); err == nil {
		if reply, err := peer.Erase(ctx, req); err == nil {
			return reply
		}
	}
	return &shoalpb.EraseReply{WaitsFor: "it does not answer"}
}
