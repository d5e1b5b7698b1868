package order

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
)

// world is one connection on node a, with all that lies between it and the subscribers. It uses the package as broker and
// link do. Each path is a queue, whose first element arrives when the test says so.
type world struct {
	tracker   Tracker
	registers Registers[struct{}]
	line      Line[*message]
	facts     Facts
	fullDisks fullDisks

	// The state of broker and link.
	wasDirect, usesLink      bool // the connection's last message went past the link, or through it
	behindOwners, behindWill bool
	awaitsSpace              bool
	unsettled                int

	queues    []*queue
	published []*message
	got       []delivery

	// A script prints what happens, and has to complete the exchanges of QoS 2 itself.
	out *strings.Builder
	now time.Duration
}

type fullDisks []uint32

func (d *fullDisks) IsFull(group uint32) bool { return slices.Contains(*d, group) }

// message is a published message with its match. pick is the candidate that gets it, if a Shared Subscription matches.
type message struct {
	Message
	targets *directory.Targets
	pick    int

	missing  int // answers until it is settled
	inOutbox int // targets that lack it
	lastWait string
}

func (m *message) Describe() Message { return m.Message }

// place is a shard (1, 2), a node (a, b, c), or one of the constants.
type place byte

const (
	register place = 'r'
	ownShard place = 'o'
)

func shardAt(group uint32) place { return place('0' + group) }

func (p place) String() string {
	switch {
	case p == register:
		return "register"
	case p == ownShard:
		return "own"
	case p <= '9':
		return "shard-" + string(p)
	}
	return "node-" + string(p)
}

type delivery struct {
	to place
	m  *message
}

// queue is a stream: "log", "feed", "forward" or "outbox".
type queue struct {
	kind   string
	to     place
	list   []element
	passed uint64
}

type element struct {
	m      *message // nil for a question
	answer func()   // may be nil
}

func newWorld() *world {
	w := &world{}
	w.facts = Facts{Node: "a", Disks: &w.fullDisks}
	return w
}

func (w *world) printf(format string, args ...any) {
	if w.out != nil {
		fmt.Fprintf(w.out, "\t"+format+"\n", args...)
	}
}

func (w *world) queue(kind string, to place) *queue {
	i := slices.IndexFunc(w.queues, func(q *queue) bool { return q.to == to && q.kind == kind })
	if i < 0 {
		i, w.queues = len(w.queues), append(w.queues, &queue{kind: kind, to: to})
	}
	return w.queues[i]
}

func (w *world) send(kind string, to place, m *message, answer func()) {
	q := w.queue(kind, to)
	q.list = append(q.list, element{m, answer})
}

func (q *queue) end() uint64 { return q.passed + uint64(len(q.list)) }

// arrive lets the first element of a queue arrive, and be answered.
func (w *world) arrive(q *queue) {
	e := q.list[0]
	q.list, q.passed = q.list[1:], q.passed+1
	if q.to != ownShard {
		w.deliver(q.to, e.m)
	}
	if e.answer != nil {
		e.answer()
	}
	w.resume()
}

func (w *world) deliver(to place, m *message) {
	w.got = append(w.got, delivery{to, m})
	if w.out != nil {
		w.printf("%v gets %d", to, m.ID)
	}
}

// publish handles a PUBLISH. m has the kind Acked, DurableQoS2 or QoS0.
func (w *world) publish(m *message) {
	w.published = append(w.published, m)
	m.ID = uint16(len(w.published))
	if m.Kind == QoS0 && !m.Retain {
		w.usesLink = w.usesLink && (w.unsettled > 0 || w.tracker.Exchanges() > 0)
	} else {
		if w.usesLink = true; w.wasDirect {
			w.facts.Direct++
		}
	}
	w.wasDirect = !w.usesLink
	if m.Kind == QoS0 && m.Retain {
		w.submit(&message{Message: Message{Topic: m.Topic, Kind: RegisterOnly, Retain: true, ID: m.ID}})
	}
	switch {
	case m.Kind == QoS0 && w.behindWill:
		m.Kind = BehindWill
		w.submit(m)
	case w.wasDirect:
		w.sendDirect(m)
	case m.Kind == QoS0 && w.awaitsSpace:
		w.overtake(m)
	case m.Kind == Acked && w.shortcut(m):
	default:
		m.PassesOwners = m.Kind == QoS0 && w.behindOwners && w.line.MayPassOwners(m.Topic)
		w.submit(m)
	}
}

func (w *world) submit(m *message) {
	w.unsettled++
	w.line = append(w.line, m)
	w.resume()
	if m.lastWait == "" && slices.Contains(w.line, m) && w.out != nil {
		w.printf("%s waits in the line", m.name())
	}
}

func (m *message) name() string {
	if m.Kind == RegisterOnly {
		return fmt.Sprint(m.ID, " for the register")
	}
	return fmt.Sprint(m.ID)
}

func (w *world) shortcut(m *message) bool {
	local, remote, ok := Shortcut(m.targets, "a")
	if !ok || m.Retain || len(w.line) > 0 || w.behindOwners || w.tracker.IsInOutbox(m.Topic) || w.registers.Note(m.Topic) != nil {
		return false
	}
	w.printf("%d takes the shortcut", m.ID)
	if local {
		w.deliver('a', m)
	}
	if remote >= 0 {
		w.unsettled++
		w.facts.Shortcuts++
		w.send("forward", place(m.targets.Nodes[remote].Node[0]), m, func() { w.unsettled-- })
	}
	return true
}

func (w *world) sendDirect(m *message) {
	w.printf("%d is direct", m.ID)
	t := m.picked()
	for _, s := range t.Shards {
		w.send("feed", shardAt(s.Group), m, nil)
	}
	for _, n := range t.Nodes {
		if n.Node == "a" {
			w.deliver('a', m)
		} else {
			w.send("forward", place(n.Node[0]), m, nil)
		}
	}
}

func (w *world) overtake(m *message) {
	if w.tracker.HasFollowers() {
		w.printf("%d is dropped", m.ID)
		return
	}
	w.sendDirect(m)
	w.facts.Direct++
}

// drain ends the wait for former owners and their Will.
func (w *world) drain() {
	w.behindOwners, w.behindWill = false, false
	for _, m := range w.line.TakeBehindWill() {
		m.Kind = QoS0
		w.sendDirect(m)
		w.facts.Direct++
		w.unsettled--
	}
	for _, m := range w.line {
		if m.Kind == BehindWill {
			m.Kind = QoS0
		}
	}
	w.resume()
}

// resume routes messages until one has to wait.
func (w *world) resume() {
	for {
		m, ok := w.line.TakeNext(w.behindOwners)
		if !ok {
			return
		}
		w.awaitsSpace = m.Kind < QoS0 && slices.ContainsFunc(m.targets.Shards, func(s directory.ShardTarget) bool {
			return s.QoS > 0 && w.fullDisks.IsFull(s.Group)
		})
		if w.awaitsSpace {
			w.waitForSpace(m)
			return
		}
		if !w.route(m) {
			w.line = slices.Insert(w.line, 0, m)
			for _, m := range w.line.TakeReplaced() {
				w.printf("%s is replaced", m.name())
				w.unsettled--
			}
			return
		}
	}
}

func (w *world) waitForSpace(m *message) {
	w.line = slices.Insert(w.line, 0, m)
	w.noteWait(m, "disk space")
	ahead, _ := w.line.TakeRegisterOnly()
	for _, m := range ahead {
		w.route(m)
	}
	for _, m := range w.line.TakeQoS0() {
		w.overtake(m)
		w.unsettled--
	}
}

func (w *world) noteWait(m *message, what string) {
	if w.out != nil && m.lastWait != what {
		m.lastWait = what
		w.printf("%s waits: %s", m.name(), what)
	}
}

// picked is routing.View.Picked.
func (m *message) picked() *directory.Targets {
	t := m.targets
	if len(t.Shares) == 0 {
		return t
	}
	t = &directory.Targets{Shards: slices.Clone(t.Shards), Nodes: slices.Clone(t.Nodes), Shares: t.Shares}
	c := t.Shares[0].Candidates[m.pick]
	if i := slices.IndexFunc(t.Shards, func(s directory.ShardTarget) bool { return s.Group == c.Group }); i >= 0 {
		t.Shards[i].QoS = max(t.Shards[i].QoS, c.QoS)
	} else if c.Node == "" {
		t.Shards = append(t.Shards, directory.ShardTarget{Group: c.Group, QoS: c.QoS})
	} else if i := slices.IndexFunc(t.Nodes, func(n directory.NodeTarget) bool { return n.Node == c.Node }); i >= 0 {
		t.Nodes[i].QoS = max(t.Nodes[i].QoS, c.QoS)
	} else {
		t.Nodes = append(t.Nodes, directory.NodeTarget{Node: c.Node, QoS: c.QoS})
	}
	return t
}

func (w *world) route(m *message) bool {
	if m.claimsRegister() && !w.registers.Claim(m.Topic, m.Kind == DurableQoS2) {
		w.noteWait(m, "the other path to the register")
		return false
	}
	if m.Kind == RegisterOnly {
		w.printf("%s takes Log", m.name())
		w.send("log", register, m, w.part(m))
		return true
	}
	var buffer Buffer
	plan := w.tracker.Plan(m.Message, m.targets, &w.facts, &buffer)
	for _, wait := range plan.Waits {
		if w.isOver(wait, m) {
			continue
		}
		if m.claimsRegister() {
			w.registers.Release(m.Topic, nil)
		}
		if w.out != nil {
			w.noteWait(m, describeWait(wait, m.targets))
		}
		return false
	}
	t := m.picked()
	if t != m.targets {
		plan = w.tracker.AddPicks(plan, t, &w.facts)
	}
	w.tracker.Start(&plan, t)
	if w.out != nil {
		w.printf("%d takes %s", m.ID, describePaths(plan, t))
	}
	routed := w.part(m)
	if m.Kind == DurableQoS2 {
		w.sendToOwnShard(m, &plan, t)
	} else {
		w.sendToTargets(m, &plan, t)
	}
	routed()
	return true
}

func (m *message) claimsRegister() bool { return m.Retain && m.Kind != QoS0 }

// part returns the function for an answer without which m is not settled.
func (w *world) part(m *message) (answer func()) {
	m.missing++
	return func() {
		if m.missing--; m.missing > 0 {
			return
		}
		if w.unsettled--; m.claimsRegister() {
			w.registers.Release(m.Topic, nil)
		}
	}
}

// partIfRetained is part for a path that is answered only for retained messages of QoS 1 and 2.
func (w *world) partIfRetained(m *message) (answer func()) {
	if !m.claimsRegister() {
		return nil
	}
	return w.part(m)
}

func (w *world) isOver(wait Wait, m *message) bool {
	var q *queue
	switch wait.Reason {
	case AwaitFeedTopic:
		return !slices.ContainsFunc(w.queue("feed", shardAt(uint32(wait.Target))).list, func(e element) bool {
			return e.m.Kind != QoS0 && e.m.Topic == m.Topic
		})
	case AwaitFeed:
		q = w.queue("feed", shardAt(uint32(wait.Target)))
	case AwaitForward:
		q = w.queue("forward", place(m.targets.Nodes[wait.Target].Node[0]))
	case AwaitOutbox:
		if w.out != nil {
			w.askOutbox(m.Topic)
		}
		return false
	default:
		return false
	}
	if w.tracker.Position(wait, m.targets, q.end()) > q.passed {
		return false
	}
	w.tracker.Passed(wait, m.targets)
	return true
}

func (w *world) askOutbox(topic string) {
	for _, id := range w.tracker.Questions(topic, w.now, 10*time.Millisecond) {
		w.printf("the own shard is asked about %d", id)
		w.send("log", ownShard, nil, func() { w.tracker.Answered(id, w.published[id-1].inOutbox > 0) })
	}
}

func (w *world) sendToTargets(m *message, plan *Plan, t *directory.Targets) {
	for i, path := range plan.Shards {
		if to := shardAt(t.Shards[i].Group); path == Feed {
			w.send("feed", to, m, w.partIfRetained(m))
		} else {
			ticket, answer := plan.Ticket(t, i), w.part(m)
			w.send("log", to, m, func() { w.tracker.Arrived(ticket); answer() })
		}
	}
	for i, path := range plan.Nodes {
		switch to := place(t.Nodes[i].Node[0]); path {
		case Local:
			w.deliver(to, m)
		case Forward:
			w.send("forward", to, m, w.part(m))
		default:
			w.send("forward", to, m, w.partIfRetained(m))
		}
	}
	if m.claimsRegister() {
		w.send("log", register, m, w.part(m))
	}
}

func (w *world) sendToOwnShard(m *message, plan *Plan, t *directory.Targets) {
	var viaOutbox []place
	var later []Ticket
	for i, path := range plan.Shards {
		if path == Outbox {
			viaOutbox = append(viaOutbox, shardAt(t.Shards[i].Group))
		} else {
			later = append(later, plan.Ticket(t, i))
		}
	}
	for _, n := range t.Nodes {
		viaOutbox = append(viaOutbox, place(n.Node[0]))
	}
	if m.Retain {
		viaOutbox = append(viaOutbox, register)
	}
	m.inOutbox = 1 + len(viaOutbox)
	recorded, pubrec := w.part(m), w.partIfRetained(m)
	arrived := func() {
		if m.inOutbox--; m.inOutbox == 0 && pubrec != nil {
			pubrec()
		}
		if m.inOutbox == 0 && w.out == nil {
			w.tracker.Completed(m.ID)
		}
	}
	w.send("log", ownShard, m, func() {
		for _, to := range viaOutbox {
			w.send("outbox", to, m, arrived)
		}
		for _, ticket := range later {
			w.send("feed", shardAt(ticket.group), m, w.partIfRetained(m))
			w.tracker.Arrived(ticket)
		}
		arrived()
		recorded()
	})
}

func describePaths(plan Plan, t *directory.Targets) string {
	names := [...]string{Log: "Log", Follow: "Follow", Outbox: "Outbox", FeedLater: "FeedLater", Feed: "Feed", Forward: "Forward", ForwardOnce: "ForwardOnce", Local: "Local"}
	var list []string
	for i, path := range plan.Shards {
		list = append(list, fmt.Sprint(names[path], " to ", shardAt(t.Shards[i].Group)))
	}
	for i, path := range plan.Nodes {
		list = append(list, fmt.Sprint(names[path], " to ", place(t.Nodes[i].Node[0])))
	}
	if len(list) == 0 {
		return "no path to a subscriber"
	}
	return strings.Join(list, ", ")
}

func describeWait(w Wait, t *directory.Targets) string {
	name := [...]string{
		AwaitLog: "AwaitLog", AwaitFollowers: "AwaitFollowers", AwaitFeedLater: "AwaitFeedLater", AwaitOutbox: "AwaitOutbox",
		AwaitFeedTopic: "AwaitFeedTopic", AwaitFeed: "AwaitFeed", AwaitForward: "AwaitForward",
	}[w.Reason]
	switch w.Reason {
	case AwaitOutbox:
		return name
	case AwaitForward:
		return name + " " + place(t.Nodes[w.Target].Node[0]).String()
	}
	return name + " " + shardAt(uint32(w.Target)).String()
}
