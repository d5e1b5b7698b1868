package leader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	peerpb "github.com/shoalmq/shoal/proto/peer"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/raftgroup"
	"github.com/shoalmq/shoal/cluster/round"
	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Registers reads retained messages from the leaders of their topics' shards. A register keeps
// the retained message of one topic. Safe for concurrent use.
type Registers struct {
	tasks *task.Set
	view  *routing.View
	peers *peers.Peers
	leads retainer
	// accept answers a SettleRequest for this node.
	accept func(context.Context, *shoalpb.SettleRequest) *shoalpb.SettleReply
	// settlings shares the waits for retained publishes that are on their way.
	settlings settlings
	// searches are for retained messages that match Topic Filters, questions ask another node to
	// search: see Each.
	searches, questions *questions
	// passed is what the shards have answered to the last search. still: they have answered the same
	// twice, and no retained message was on its way.
	passed []passing
	still  bool
	// extraPages bounds what all calls of FirstPages read at the same time, beyond one page each.
	extraPages pageQuota

	overdue overdue
}

// retainer answers for the shards that this node leads. Leads implements it.
type retainer interface {
	AcceptRetained(context.Context, *shoalpb.RetainedRequest) *shoalpb.RetainedReply
}

// Page reads the next page that has messages, about as many as most; 0 means as many as fit into one. group
// is that of the page's cursor: see shard.Replay. Before the first page, or any page if the cursor says so,
// Page waits for retained publishes that are on their way to the registers. Before it returns a page, it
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
		if err := r.settle(ctx, register); err != nil {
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
	part := func(of int) uint32 { return uint32(2*of/(len(replies)+1) + 1) } // not all of them come equally far
	ask := func(i int, after string) (*shoalpb.RetainedReply, error) {
		return r.ReadRetained(ctx, &shoalpb.RetainedRequest{
			Group: groups[i], Filter: filter, After: after, Moves: moves + 1, Messages: part(most), Bytes: part(retainedPageBytes),
		})
	}
	err = task.Parallel(len(replies), func(i int) (err error) {
		replies[i], err = ask(i, at.After)
		return err
	})
	if err == nil {
		page, next, err = fill(replies, most, ask)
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

// registersOf returns those of all shards with retained messages that may have topics which match filter.
func registersOf(d *routing.Machine, all []uint32, filter string) []uint32 {
	if len(all) > 0 && !HasWildcard(filter) { // otherwise the directory does not know the shards yet
		return []uint32{d.RegisterOf(filter)}
	}
	return all
}

// fill makes one page of parts. If messages are large, each part has only a few, and the page would end soon. So
// fill asks for more where it ends, until the page is full.
func fill(parts []*shoalpb.RetainedReply, most int, ask func(i int, after string) (*shoalpb.RetainedReply, error)) (page []*shoalpb.Message, next session.RetainedCursor, err error) {
	page, next = merge(parts)
	for n := 0; len(parts) > 1 && n < retainedParts && !next.Done && len(page) < most && bytesOf(page) < retainedPageBytes; n++ {
		i := slices.IndexFunc(parts, func(p *shoalpb.RetainedReply) bool { return p.More && p.After == next.After })
		had := parts[i].Messages
		if len(had) == 0 || had[len(had)-1].Topic != next.After { // the shard has looked at many topics that do not match
			break
		}
		reply, err := ask(i, next.After)
		if err != nil {
			return nil, next, err
		}
		reply.Messages = slices.Concat(had, reply.Messages)
		parts[i] = reply
		page, next = merge(parts)
	}
	return page, next, nil
}

func bytesOf(list []*shoalpb.Message) (bytes int) {
	for _, m := range list {
		bytes += MessageBytes(m)
	}
	return bytes
}

// merge makes one page of parts, in the order of topics. It ends where one of them ends whose shard has
// more.
func merge(parts []*shoalpb.RetainedReply) (page []*shoalpb.Message, next session.RetainedCursor) {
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

// Any reports for each Topic Filter whether it may match a retained message; false is certain. The
// subscriptions must be visible. Any waits first for retained publishes that were matched without them.
// So a replay whose filter matches none is complete.
func (r *Registers) Any(parent context.Context, filters []string) ([]bool, error) {
	ctx, cancel := context.WithTimeout(parent, AwayTimeout)
	defer cancel()
	// Most of what is subscribed to is not retained. So one question often answers for thousands of
	// filters. '#' does not match topics that begin with '$' [MQTT-4.7.2-1].
	if len(filters) > anyRetainedPage && !slices.ContainsFunc(filters, func(f string) bool { return f[0] == '$' }) {
		if some, err := r.Each(ctx, []string{"#"}); err != nil || !some[0] {
			return make([]bool, len(filters)), err
		}
	}
	return r.Each(ctx, filters)
}

// Each does the same with one search, however many filters there are. The node that leads the directory
// searches for all nodes.
func (r *Registers) Each(parent context.Context, filters []string) ([]bool, error) {
	ctx, cancel := context.WithTimeout(parent, AwayTimeout)
	defer cancel()
	if r.peers.Leader(0) != r.peers.Node() {
		if some, err := r.questions.ask(ctx, r.tasks, round.Sender{}, filters, r.ask); err == nil {
			return some, nil
		}
	}
	return r.searches.ask(ctx, r.tasks, r.sender(), filters, r.search)
}

// sender describes this node to the one that searches.
func (r *Registers) sender() round.Sender {
	return round.Sender{Name: r.peers.Node(), Again: r.peers.Cycle.IsCrowded()}
}

// ask asks the node that leads the directory. If it fails, this node has to search.
func (r *Registers) ask(parent context.Context, filters []string) ([]bool, error) {
	ctx, cancel := context.WithTimeout(parent, SettleAsk)
	defer cancel()
	peer, err := r.peers.Client(r.peers.Leader(0))
	if err != nil {
		return nil, err
	}
	from := r.sender()
	reply, err := peer.Retained(ctx, &shoalpb.RetainedRequest{Any: filters, Visible: r.view.Lease.Visible(), Sender: from.Name, Again: from.Again})
	if err == nil && len(reply.Some) != len(filters) { // it could not search, or is of an older build
		err = raftgroup.ErrNotLeader
	}
	return reply.GetSome(), err
}

// AcceptSearch answers ask. This node need not lead the directory any more: any node may search whose
// copy has the subscriptions.
func (r *Registers) AcceptSearch(ctx context.Context, req *shoalpb.RetainedRequest) *shoalpb.RetainedReply {
	if len(req.Any) == 0 { // a page is wanted by a node that does not know the shards yet: it has to ask again
		return &shoalpb.RetainedReply{NotLeader: true}
	}
	for {
		visible, rises := r.view.Lease.IsVisible(req.Visible)
		if visible {
			break
		}
		select {
		case <-rises:
		case <-ctx.Done():
			return &shoalpb.RetainedReply{NotLeader: true}
		}
	}
	if r.view.Index() < req.Visible { // without a lease it may lack shards, and processes that publish
		return &shoalpb.RetainedReply{NotLeader: true}
	}
	some, err := r.searches.ask(ctx, r.tasks, round.Sender{Name: req.Sender, Again: req.Again}, req.Any, r.search)
	return &shoalpb.RetainedReply{Some: some, NotLeader: err != nil}
}

// search asks the shards that may have matching topics. Before they answer, retained publishes that were
// matched without a visible subscription must be in their registers. Nearly always none was on its way
// since the last search. Then the answers show that, and nobody has to be asked twice.
func (r *Registers) search(parent context.Context, filters []string) ([]bool, error) {
	sent := r.view.Lease.IsSettled()
	if sent && r.still {
		if some, err := r.askShards(parent, filters); err != nil || r.still {
			return some, err
		}
	}
	if err := r.settleNow(parent, 0, sent); err != nil {
		return nil, fmt.Errorf("wait for retained publishes: %w", err)
	}
	return r.askShards(parent, filters)
}

// askShards reports for each Topic Filter whether a shard may have a matching topic. It sets still. Only
// search may call it, because searches follow each other.
func (r *Registers) askShards(parent context.Context, filters []string) (some []bool, err error) {
	ctx, cancel := context.WithTimeout(parent, AwayTimeout)
	defer cancel()
	for {
		if some, err = r.askOnce(ctx, filters); !errors.Is(err, errMoved) {
			return some, err
		}
	}
}

func (r *Registers) askOnce(ctx context.Context, filters []string) ([]bool, error) {
	fence, moves := r.view.KnownFence(), uint64(0)
	var of [][]int // positions in filters, by shard
	r.view.Read(func(d *routing.Machine) {
		moves, of = d.Moves(), make([][]int, d.Shards()+1)
		all := d.Registers()
		for i, filter := range filters {
			for _, group := range registersOf(d, all, filter) {
				of[group] = append(of[group], i)
			}
		}
	})
	if len(of) <= 1 { // this node does not know the shards yet
		task.Pause(ctx, peers.RetryDelay)
		return nil, cmp.Or(ctx.Err(), errMoved)
	}
	answers, passed := make([][]bool, len(of)), make([]passing, len(of)-1)
	err := task.Parallel(len(passed), func(i int) error {
		group := i + 1
		req := &shoalpb.RetainedRequest{
			Group: uint32(group), Filter: filters[0], Any: make([]string, len(of[group])), Settle: true, Fence: fence, Moves: moves + 1,
		}
		for k, i := range of[group] {
			req.Any[k] = filters[i]
		}
		reply, err := r.ReadRetained(ctx, req)
		answers[group] = reply.GetSome()
		passed[i] = passing{reply.GetSettled(), reply.GetTerm(), reply.GetPassed()}
		return err
	})
	r.still = err == nil && slices.Equal(passed, r.passed) && !slices.ContainsFunc(passed, func(p passing) bool { return !p.settled })
	r.passed = passed
	if err != nil {
		return nil, err
	}
	some := make([]bool, len(filters))
	for group, list := range of {
		for k, i := range list {
			known := len(answers[group]) == len(list) // an older build does not answer
			some[i] = some[i] || !known || answers[group][k]
		}
	}
	return some, nil
}

// passing is what a shard's leader says of the retained messages that it passes on to other shards.
type passing struct {
	settled      bool // none is on its way
	term, passed uint64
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
			r.overdue.check(began, raftgroup.Name(req.Group))
		}
		task.Pause(ctx, 2*peers.RetryDelay)
		if ctx.Err() != nil {
			return nil, fmt.Errorf("read retained messages of %s: no leader: %w", raftgroup.Name(req.Group), ctx.Err())
		}
	}
}

func (r *Registers) askRetained(ctx context.Context, req *shoalpb.RetainedRequest) (*shoalpb.RetainedReply, error) {
	if reply := r.leads.AcceptRetained(ctx, req); !reply.NotLeader {
		return reply, nil
	}
	return peers.AskLeader(ctx, r.peers, req.Group, func(ctx context.Context, p peerpb.PeerClient) (*shoalpb.RetainedReply, error) {
		return p.Retained(ctx, req)
	})
}

func NewRegisters(tasks *task.Set, p *peers.Peers, accept func(context.Context, *shoalpb.SettleRequest) *shoalpb.SettleReply) *Registers {
	return &Registers{
		tasks: tasks, view: p.View(), peers: p, accept: accept, searches: newQuestions(), questions: newQuestions(),
		extraPages: make(pageQuota, replaysTogether),
	}
}
