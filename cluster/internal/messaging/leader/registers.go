package leader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// Registers reads retained messages from the leaders of their topics' shards. A register keeps
// the retained message of one topic. Safe for concurrent use.
type Registers struct {
	tasks *task.Set
	view  *routing.View
	peers *peers.Peers
	// readLocal and settleLocal answer requests to this node. NewLeads sets readLocal.
	readLocal   func(context.Context, *shoalpb.RetainedRequest) *shoalpb.RetainedReply
	settleLocal func(context.Context, *shoalpb.SettleRequest) *shoalpb.SettleReply

	// settles shares the waits for retained publishes that are in transit.
	settles sharedSettles
	reads   sharedReads
	// localSearches batches the searches that this node runs, remoteSearches those that it asks
	// another node to run: see Each.
	localSearches, remoteSearches *searchBatcher
	// extraPages bounds what all calls of FirstPages read at the same time, beyond one page each.
	extraPages pageQuota
	slowReads  slowReadWarner
	graceReads graceReads

	// Owned by search, whose calls follow each other:
	lastCounts []retainedCount // the shards' answers to the last search
	unchanged  bool            // the last two answers were equal, and no retained message was in transit
}

// NewRegisters returns a reader of retained messages. accept answers a SettleRequest for this node.
func NewRegisters(tasks *task.Set, p *peers.Peers, accept func(context.Context, *shoalpb.SettleRequest) *shoalpb.SettleReply) *Registers {
	return &Registers{
		tasks: tasks, view: p.View(), peers: p, settleLocal: accept, localSearches: newSearchBatcher(), remoteSearches: newSearchBatcher(),
		extraPages: make(pageQuota, maxFirstPages),
	}
}

// Page reads the next page that is not empty. It has about most messages; 0 means as many as fit into a page. group
// is that of the page's cursor: see shard.PageRequest. Before the first page, or any page if the cursor says so,
// Page waits for retained publishes that are in transit to the registers. Before it returns a page, it
// waits until subscribers have received the publishes in it.
func (r *Registers) Page(parent context.Context, filter string, at session.RetainedCursor, most int) (page []*shoalpb.Message, group uint32, next session.RetainedCursor, err error) {
	ctx, cancel := context.WithTimeout(parent, AwayTimeout)
	defer cancel()
	at.Group, most = cmp.Or(at.Group, shard.AllRegisters), cmp.Or(most, retainedPage)
	register := uint32(0) // one wait covers all shards
	if !HasWildcard(filter) {
		register = r.view.FirstRegisterOf(filter)
	}
	if (at.After == "" || at.Settle) && !at.Done {
		if err := r.noteWhile([]string{filter}, func() error { return r.settle(ctx, register) }); err != nil {
			return nil, 0, at, err
		}
	}
	for !at.Done && len(page) == 0 {
		group = at.Group
		if page, at, err = r.read(ctx, filter, at, most); err != nil {
			return nil, 0, at, err
		}
	}
	if len(page) > 0 {
		if err := r.settle(ctx, register); err != nil {
			return nil, 0, at, err
		}
	}
	return page, group, at, nil
}

// read reads a page that may be empty. next is the cursor of the one that follows.
func (r *Registers) read(ctx context.Context, filter string, at session.RetainedCursor, most int) (page []*shoalpb.Message, next session.RetainedCursor, err error) {
	var moves uint64
	var groups []uint32
	r.view.Read(func(d *routing.Machine) { moves, groups = d.Moves(), registersOf(d, d.Registers(), filter) })
	if at.Group != shard.AllRegisters {
		groups = []uint32{at.Group}
	}
	if len(groups) == 0 { // this node does not know the shards yet
		task.Pause(ctx, peers.RetryDelay)
		return nil, at, ctx.Err()
	}
	replies := make([]*shoalpb.RetainedReply, len(groups))
	part := func(of int) uint32 { return uint32(2*of/(len(replies)+1) + 1) } // about twice the average, because the parts end at different topics
	ask := func(i int, after string) (*shoalpb.RetainedReply, error) {
		return r.readPart(ctx, retainedPart{
			group: groups[i], filter: filter, after: after, moves: moves + 1, messages: part(most), bytes: part(retainedPageBytes),
		})
	}
	err = task.Parallel(len(replies), func(i int) (err error) {
		replies[i], err = ask(i, at.After)
		return err
	})
	if err == nil {
		page, next, err = fillPage(replies, most, ask)
	}
	if errors.Is(err, errMoved) {
		return nil, at, nil
	} else if err != nil {
		return nil, at, err
	}
	switch {
	case !next.Done:
		next.Group = at.Group
	case at.Group != shard.AllRegisters && HasWildcard(filter) && int(at.Group) < r.view.Shards():
		next = session.RetainedCursor{Group: at.Group + 1}
	}
	return page, next, nil
}

// registersOf returns the shards that may have topics which match filter. all are the shards that keep retained messages.
func registersOf(d *routing.Machine, all []uint32, filter string) []uint32 {
	if len(all) > 0 && !HasWildcard(filter) { // otherwise the directory does not know the shards yet
		return []uint32{d.RegisterOf(filter)}
	}
	return all
}

// fillPage merges the shards' parts into a page. If messages are large, each part has only a few, and the page
// would end early. So fillPage asks the shard whose part ends first for more, until the page is full.
func fillPage(parts []*shoalpb.RetainedReply, most int, ask func(i int, after string) (*shoalpb.RetainedReply, error)) (page []*shoalpb.Message, next session.RetainedCursor, err error) {
	page, next = mergeParts(parts)
	for n := 0; len(parts) > 1 && n < maxPageRefills && !next.Done && len(page) < most && bytesOf(page) < retainedPageBytes; n++ {
		i := slices.IndexFunc(parts, func(p *shoalpb.RetainedReply) bool { return p.More && p.After == next.After })
		had := parts[i].Messages
		if len(had) == 0 || had[len(had)-1].Topic != next.After { // the shard has looked at many topics that do not match
			break
		}
		reply, err := ask(i, next.After)
		if err != nil {
			return nil, next, err
		}
		parts[i] = &shoalpb.RetainedReply{Messages: slices.Concat(had, reply.Messages), More: reply.More, After: reply.After}
		page, next = mergeParts(parts)
	}
	return page, next, nil
}

func bytesOf(list []*shoalpb.Message) (bytes int) {
	for _, m := range list {
		bytes += MessageBytes(m)
	}
	return bytes
}

// mergeParts makes one page of parts, in the order of topics. The page ends with the first part whose shard has
// more messages.
func mergeParts(parts []*shoalpb.RetainedReply) (page []*shoalpb.Message, next session.RetainedCursor) {
	next.Done = true
	for _, part := range parts {
		if part.More && (next.Done || topic.CompareNames(part.After, next.After) < 0) {
			next = session.RetainedCursor{After: part.After}
		}
	}
	for _, part := range parts {
		end := len(part.Messages)
		for !next.Done && end > 0 && topic.CompareNames(part.Messages[end-1].Topic, next.After) > 0 {
			end--
		}
		page = append(page, part.Messages[:end]...)
	}
	if len(parts) > 1 {
		slices.SortFunc(page, func(a, b *shoalpb.Message) int { return topic.CompareNames(a.Topic, b.Topic) })
	}
	// While topics move, two shards have them.
	return slices.CompactFunc(page, func(a, b *shoalpb.Message) bool { return a.Topic == b.Topic }), next
}

// FirstRegisters is the first shard with topics that match filter.
func (r *Registers) FirstRegisters(filter string) uint32 {
	if HasWildcard(filter) {
		return 1
	}
	return r.view.RegisterOf(filter)
}

// errMoved is the error of a question that is out of date: topics have moved to other shards.
var errMoved = errors.New("topics have moved to other shards")

// ReadRetained asks the leader of a shard, on whichever node it is, until ctx ends or the topics that the
// question is about have moved.
func (r *Registers) ReadRetained(ctx context.Context, req *shoalpb.RetainedRequest) (*shoalpb.RetainedReply, error) {
	for began := task.BootTime(); ; {
		reply, err := r.askRetained(ctx, req)
		if err == nil && !reply.NotLeader {
			return reply, nil
		}
		if req.Moves != 0 && req.Moves != r.view.Moves()+1 {
			return nil, errMoved
		}
		if req.Moves != 0 { // for a subscription
			r.slowReads.check(began, shoalpb.GroupName(req.Group))
		}
		task.Pause(ctx, 2*peers.RetryDelay)
		if ctx.Err() != nil {
			return nil, fmt.Errorf("read retained messages of %s: no leader: %w", shoalpb.GroupName(req.Group), ctx.Err())
		}
	}
}

func (r *Registers) askRetained(ctx context.Context, req *shoalpb.RetainedRequest) (*shoalpb.RetainedReply, error) {
	if reply := r.readLocal(ctx, req); !reply.NotLeader {
		return reply, nil
	}
	return peers.AskLeader(ctx, r.peers, req.Group, func(ctx context.Context, p peerpb.PeerClient) (*shoalpb.RetainedReply, error) {
		return p.Retained(ctx, req)
	})
}
