package link

import (
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/leader"
	"github.com/shoalmq/shoal/cluster/outbound"
	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/shard/outbox"
	"github.com/shoalmq/shoal/cluster/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// router finds the targets of a connection's messages and puts the messages into the streams
// to them. For each group it has one queue, so messages reach a group in the order in which
// they were routed. The parts of a message are answered in any order; the message is settled
// with the last of them.
type router struct {
	connection
	*paths // nil until the first publish
}

// paths has the order in which the messages of a connection reach groups and registers.
type paths struct {
	queues    queues
	registers registers
	waiting   []*publish // the publisher's
	// volatile is the size of the messages that Hold has kept. passing is held while they are sent.
	volatile int
	passing  sync.Mutex
	// starved is the last value that tell was called with. Only the resumer uses it.
	starved bool
	// picked is the size of the picks of messages that are on their way: see pick.
	picked atomic.Int64
	// refusing: a publish found no disk space after the connection had closed. The client has not heard that, and
	// will repeat it, so its later ones must not get ahead.
	refusing atomic.Bool
}

// queues has a connection's queue of publishes to each group. The zero value is empty. Safe for
// concurrent use.
type queues struct {
	mu sync.Mutex
	of map[uint32]*groupQueue // by group
}

// groupQueue has the publishes to one group.
type groupQueue struct {
	outbound.CommandQueue
	// open has a hash of the topic of each message to subscribers that is not answered yet. The lock of queues
	// guards it.
	open []uint64
	// beside has the same of QoS 2 messages that go beside the group's log when the publisher's shard has answered.
	beside []uint64
}

// to returns the queue of publishes to a group.
func (x *queues) to(group uint32) *groupQueue {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.get(group)
}

// get does what to does. Called with mu held.
func (x *queues) get(group uint32) *groupQueue {
	q := x.of[group]
	if q == nil {
		if x.of == nil {
			x.of = make(map[uint32]*groupQueue, 2)
		}
		q = &groupQueue{}
		x.of[group] = q
	}
	return q
}

// openTopic is a message that is on its way to a group.
type openTopic struct {
	of   *queues
	list *[]uint64
	hash uint64
}

var topicSeed = maphash.MakeSeed()

// begin notes that a message of a topic is on its way to a group, until over is called. beside: it will not go
// through the group's log.
func (x *queues) begin(group uint32, topic string, beside bool) openTopic {
	hash := maphash.String(topicSeed, topic)
	x.mu.Lock()
	defer x.mu.Unlock()
	q := x.get(group)
	list := &q.open
	if beside {
		list = &q.beside
	}
	*list = append(*list, hash)
	return openTopic{x, list, hash}
}

func (o *openTopic) over() {
	o.of.mu.Lock()
	defer o.of.mu.Unlock()
	i := slices.Index(*o.list, o.hash) // usually the first
	*o.list = slices.Delete(*o.list, i, i+1)
}

// isOpen reports whether the group may not have answered an earlier message of a topic.
func (x *queues) isOpen(group uint32, topic string) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	q := x.of[group]
	return q != nil && len(q.open) > 0 && slices.Contains(q.open, maphash.String(topicSeed, topic))
}

// isBeside reports whether an earlier QoS 2 message of a topic has yet to be sent beside the group's log.
func (x *queues) isBeside(group uint32, topic string) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	q := x.of[group]
	return q != nil && len(q.beside) > 0 && slices.Contains(q.beside, maphash.String(topicSeed, topic))
}

// parts counts the answers that are missing before a publish is acknowledged.
type parts struct {
	l    *connection
	left atomic.Int32
	done func(error)
	// settled, if not nil, is called with the same error before done, even if done is not
	// called.
	settled func(error)
	mu      sync.Mutex
	err     error
}

// volatile returns what to call when a QoS 0 subscriber's node or shard has m; nil if nobody waits for
// that. The publisher waits if m is retained. Otherwise m could arrive after it was acknowledged and
// replaced, and a new subscription would take it for the topic's retained message.
func (p *parts) volatile(m *shoalpb.Message) func(error) {
	if !m.Retain {
		return nil
	}
	p.left.Add(1)
	return p.part
}

func (p *parts) part(err error) {
	if err != nil {
		p.mu.Lock()
		if p.err == nil || session.IsPartial(p.err) {
			p.err = err
		}
		p.mu.Unlock()
	}
	if p.left.Add(-1) > 0 {
		return
	}
	p.mu.Lock()
	err = p.err
	p.mu.Unlock()
	if p.settled != nil {
		p.settled(err)
	}
	p.l.settle(p.done, err)
}

// answered is the done function of a command whose answer is one of the parts.
func (p *parts) answered(_ uint64, a *shoalpb.Answer, err error) {
	if err == nil {
		err = outbound.AnswerError(a)
	}
	p.part(err)
}

// route finds the targets of p and puts it into their streams. It returns false, and does
// nothing, if the lease did not hold from before the match until after it: another node may
// have acknowledged a subscription that this match has not seen. It also returns false while a
// needed outbox is full, while p could overtake an earlier message, and, if the client cannot be told
// of it, while there is no disk space.
func (l *router) route(p *publish) bool {
	if p.lazy {
		return l.routeLazy(p)
	}
	if !p.m.Retain {
		return l.routeTo(p, nil)
	}
	if !l.registers.claim(p.m.Topic, p.received) {
		return false
	}
	if l.registers.haveLost() || l.registers.isUnsure(p.m.Topic) {
		l.registers.release(p.m.Topic, nil)
		l.settle(p.done, session.ErrUnavailable)
		return true
	}
	p.settled = l.p.Underway.Begin(l.p.N.View.FirstRegisterOf(p.m.Topic), l.p.N.View.Index())
	settled := func(err error) {
		if l.registers.release(p.m.Topic, err) {
			l.p.resumes.wake.Set()
		}
		p.settled()
	}
	routed := l.routeTo(p, settled)
	if !routed {
		settled(nil)
	}
	return routed
}

// routeTo does what route does, but does not check the registers of retained messages. settled,
// if not nil, is called when every target has answered.
func (l *router) routeTo(p *publish, settled func(error)) bool {
	n := l.p.N
	p.starved = false
	t, ok := n.View.Resolve(p.m.Topic)
	if !ok {
		return false
	}
	full := !n.MayStore(p.m, t) || l.refusing.Load()
	if full && !l.mayRepeat(p) {
		return l.noSpace(p, settled)
	}
	if l.overtakes(t, p) { // before members are picked, which uses up their turns
		return false
	}
	t = l.inOrder(n.View.Picked(t, p.m), p.m.Topic)
	n.NoteTargets(p.m, t)
	var targets []*shoalpb.Target
	if p.received {
		targets = outboxTargets(t)
		needed := targets
		if p.m.Retain {
			needed = append(slices.Clone(targets), &shoalpb.Target{Group: n.View.RegisterOf(p.m.Topic)})
		}
		if l.p.IsFull(l.shard(), needed) {
			return false
		}
	}
	if settled, ok = l.pick(t, settled); !ok {
		return false
	}
	w := &parts{l: &l.connection, done: p.done, settled: settled}
	w.left.Store(1)
	if p.received {
		l.routeReceived(p, t, targets, w, full)
	} else {
		l.routePublish(p, t, w)
	}
	w.part(nil)
	return true
}

// pick counts the picks of a message until settled is called. There is one for each Shared Subscription that
// matches, so they may be a thousand times as large as the message, which is all that the client's limits count. It
// returns false if the message has to wait for others.
func (l *router) pick(t *directory.Targets, settled func(error)) (func(error), bool) {
	size := int64(0)
	for i := range t.Shards {
		size += int64(outbox.PickBytes(t.Shards[i].Picks))
	}
	for i := range t.Nodes {
		if t.Nodes[i].Node != l.p.N.Peers.Node() {
			size += int64(outbox.PickBytes(t.Nodes[i].Picks))
		}
	}
	if size == 0 {
		return settled, true
	}
	if l.picked.Load() >= pickedBytes {
		return nil, false
	}
	l.picked.Add(size)
	return func(err error) {
		l.picked.Add(-size)
		if settled != nil {
			settled(err)
		}
	}, true
}

// mayRepeat reports whether p goes to the publisher's shard although there is no disk space. The shard
// knows whether it has accepted the message before, and refuses it if not. MQTT 3 clients cannot be told
// that, so their messages wait.
func (l *router) mayRepeat(p *publish) bool { return p.received && p.dup && l.tell == nil }

// noSpace ends a publish for which there is no disk space. If the client cannot be told of
// that (MQTT 3), it returns false instead, and the publish waits. An acknowledgement would lose the
// message, and after a disconnect the client would send it again for ever. The connection stays
// open, so that a client that publishes can still empty its own queue.
func (l *router) noSpace(p *publish, settled func(error)) bool {
	if l.isClosed() {
		l.refusing.Store(true)
	} else if p.starved = l.tell != nil; p.starved {
		return false
	}
	w := &parts{l: &l.connection, done: p.done, settled: settled}
	w.left.Store(1)
	w.part(session.ErrNoSpace)
	return true
}

// pass does what session.Link.Pass says.
func (l *router) pass(m *shoalpb.Message, later bool, token session.Token) session.Passed {
	n := l.p.N
	t, ok := n.View.Resolve(m.Topic)
	if !ok || len(t.Shards)+len(t.Shares) > 0 {
		return session.PassedNot
	}
	here, away := false, -1
	for i := range t.Nodes {
		switch {
		case t.Nodes[i].Node == n.Peers.Node():
			here = true
		case away >= 0 || t.Nodes[i].QoS == 0 || !later:
			return session.PassedNot
		default:
			away = i
		}
	}
	n.NoteTargets(m, t)
	if here {
		n.Deliver(m, nil)
	}
	if away < 0 {
		return session.PassedOn
	}
	l.p.Forward(t.Nodes[away].Node, t.Nodes[away].Boot).Pass(m, &l.connection, token)
	return session.PassedLater
}

// overtakes reports whether p may go through the log of a shard while an earlier message of its topic is on the way
// beside that log. Then the shard's first subscriber with QoS 1 or 2 has just come.
func (l *router) overtakes(t *directory.Targets, p *publish) bool {
	earlier := func(group uint32) bool { // in the order in which a message passes both
		return p.received && l.queues.isBeside(group, p.m.Topic) || l.p.Feed(group).HasEarlier(p.m)
	}
	for _, s := range t.Shards {
		if s.QoS > 0 && earlier(s.Group) {
			return true
		}
	}
	return anyMember(t, earlier)
}

// anyMember reports whether is holds for a shard that has a member with QoS 1 or 2 of a Shared Subscription in t.
func anyMember(t *directory.Targets, is func(group uint32) bool) bool {
	for i := range t.Shares {
		for k := range t.Shares[i].Candidates {
			if c := &t.Shares[i].Candidates[k]; c.Node == "" && c.QoS > 0 && is(c.Group) {
				return true
			}
		}
	}
	return false
}

// inOrder returns the targets of a message. Shards with only QoS 0 subscriptions get it beside their log, with two
// exceptions. Earlier messages of the topic may still be on their way through the log, if the last subscriber with a
// higher QoS has just gone. Or a member with a higher QoS may be picked there for the next message.
func (l *router) inOrder(t *directory.Targets, topic string) *directory.Targets {
	shared := t.Shards
	for i, s := range shared {
		if s.QoS > 0 || !l.queues.isOpen(s.Group, topic) && !anyMember(t, func(group uint32) bool { return group == s.Group }) {
			continue
		}
		if &t.Shards[0] == &shared[0] {
			t = &directory.Targets{Shards: slices.Clone(shared), Nodes: t.Nodes, Shares: t.Shares}
		}
		t.Shards[i].QoS = 1
	}
	return t
}

func (l *router) routePublish(p *publish, t *directory.Targets, w *parts) {
	for _, s := range t.Shards {
		if s.QoS == 0 {
			l.p.Feed(s.Group).Volatile(p.m, s.Picks, w.volatile(p.m))
			continue
		}
		c := &outbound.Command{Message: p.m}
		if s.Picks != nil {
			c.Message, c.Data = nil, outbound.EncodeCommand(&shoalpb.Command{Append: &shoalpb.Append{Message: p.m, Picks: s.Picks}})
		}
		open := l.queues.begin(s.Group, p.m.Topic, false)
		w.left.Add(1)
		c.Done = func(n uint64, a *shoalpb.Answer, err error) {
			open.over()
			w.answered(n, a, err)
		}
		l.enqueue(s.Group, c)
	}
	for _, t := range t.Nodes {
		switch {
		case t.Node == l.p.N.Peers.Node():
			l.p.N.Deliver(p.m, t.Picks)
		case t.QoS == 0:
			l.p.Forward(t.Node, t.Boot).Volatile(p.m, t.Picks, w.volatile(p.m))
		default:
			w.left.Add(1)
			l.p.Forward(t.Node, t.Boot).Enqueue(p.m, t.Picks, w.part)
		}
	}
	if p.m.Retain {
		l.send(l.p.N.View.RegisterOf(p.m.Topic), &outbound.Command{Data: outbound.EncodeCommand(&shoalpb.Command{Retain: &shoalpb.Retain{Message: p.m}})}, w)
	}
}

// routeReceived sends the message and all its targets to the publisher's own shard, whose
// outbox sends the message to the targets. full: there is no disk space for a message that the shard does
// not have yet.
func (l *router) routeReceived(p *publish, t *directory.Targets, targets []*shoalpb.Target, w *parts, full bool) {
	r := &shoalpb.Received{
		Client: l.client, Conn: l.conn, Id: uint32(p.id), Hash: leader.MessageHash(p.m), Dup: p.dup, Message: p.m,
		Targets: targets, Picks: receivedPicks(t), NoSpace: full && l.p.N.View.Format() >= stream.FormatRegisters,
	}
	l.whole.records().over(p.id) // an earlier message that was refused
	var open []openTopic
	for _, to := range targets {
		if to.Group > 0 {
			open = append(open, l.queues.begin(to.Group, p.m.Topic, false))
		}
	}
	l.whole.records().opened(p.id, open)
	var beside []openTopic
	for _, s := range t.Shards {
		if s.QoS == 0 {
			beside = append(beside, l.queues.begin(s.Group, p.m.Topic, true))
		}
	}
	answered := func(a *shoalpb.Answer, err error) error {
		if refused := outbound.AnswerError(a); err != nil || refused != nil && refused != session.ErrRetainFull {
			l.whole.records().over(p.id) // nobody gets the message
		}
		if err == nil && r.NoSpace && a.GetCode() == shoalpb.Code_CODE_QUOTA {
			err = session.ErrNoSpace
		}
		if err == nil {
			l.passVolatiles(p, t, w, a)
		}
		for _, o := range beside {
			o.over()
		}
		return err
	}
	if !p.m.Retain {
		w.left.Add(1)
		l.enqueue(l.shard(), &outbound.Command{Data: outbound.EncodeCommand(&shoalpb.Command{Received: r}), Done: func(n uint64, a *shoalpb.Answer, err error) {
			w.answered(n, a, answered(a, err))
		}})
		return
	}
	r.Retain = l.p.N.View.RegisterOf(p.m.Topic)
	recordings := l.whole.records()
	x := recordings.begin(r, w.part)
	w.left.Add(1)
	l.enqueue(l.shard(), &outbound.Command{Data: outbound.EncodeCommand(&shoalpb.Command{Received: r}), Done: func(_ uint64, a *shoalpb.Answer, err error) {
		recordings.answered(p.id, x, a, answered(a, err))
	}})
}

// passVolatiles sends a QoS 2 message, of which the publisher's shard has answered a, to the shards with QoS 0
// subscriptions. Only they get it from here, so a retained message is then no longer on its way from this process: the
// leader of the publisher's shard waits for the other targets (see leader.Registers).
func (l *router) passVolatiles(p *publish, t *directory.Targets, w *parts, a *shoalpb.Answer) {
	var away atomic.Int32
	away.Store(1)
	sent := func() {
		if away.Add(-1) == 0 && p.m.Retain {
			p.settled()
		}
	}
	defer sent()
	if a != nil && (a.Code != shoalpb.Code_CODE_PENDING || p.dup) {
		return // a repeat, or refused: the subscribers have got it before
	}
	for _, s := range t.Shards {
		if s.QoS > 0 {
			continue
		}
		done := w.volatile(p.m)
		if part := done; part != nil {
			away.Add(1)
			done = func(err error) {
				part(err)
				sent()
			}
		}
		l.p.Feed(s.Group).Volatile(p.m, s.Picks, done)
	}
}

// receivedPicks returns the picks of the targets that the outbox reaches.
func receivedPicks(t *directory.Targets) (picks []*shoalpb.TargetPick) {
	for _, p := range routing.TargetPicks(t) {
		if p.Target.Group == 0 || routing.QoSOf(t, p.Target.Group) > 0 {
			picks = append(picks, p)
		}
	}
	return picks
}

// outboxTargets returns the targets that the outbox reaches, for a durable publisher's QoS 2
// message.
func outboxTargets(t *directory.Targets) []*shoalpb.Target {
	targets := make([]*shoalpb.Target, 0, len(t.Shards)+len(t.Nodes))
	for _, s := range t.Shards {
		if s.QoS > 0 {
			targets = append(targets, &shoalpb.Target{Group: s.Group})
		}
	}
	for _, n := range t.Nodes {
		targets = append(targets, &shoalpb.Target{Node: n.Node, Boot: n.Boot})
	}
	return targets
}

// send sends one part of a publish.
func (l *router) send(group uint32, c *outbound.Command, w *parts) {
	w.left.Add(1)
	c.Done = w.answered
	l.enqueue(group, c)
}

// enqueue queues a command behind the link's earlier publishes to group.
func (l *router) enqueue(group uint32, c *outbound.Command) {
	c.Owned, c.Keep, c.Late = true, true, l.lose
	l.p.Source(group).Enqueue(&l.queues.to(group).CommandQueue, c)
}
