//test:package serial
package order

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/test/skiptest"
	"github.com/shoalmq/shoal/cluster/directory"
)

// situation is a subscriber, and the two variants from which each message takes its match.
type situation struct {
	name         string
	subscriber   place
	matches      [2]string
	owners, will bool
}

var situations = []situation{
	{name: "durable session", subscriber: '1', matches: [2]string{"shard-1:0", "shard-1:1"}},
	{name: "transient session elsewhere", subscriber: 'b', matches: [2]string{"node-b:0", "node-b:1"}},
	{name: "transient session here", subscriber: 'a', matches: [2]string{"node-a:0", "node-a:1 shard-1:1"}},
	{name: "beside a member", subscriber: '1', matches: [2]string{"shard-1:0 member-b:1 member-1:1", "shard-1:0 member-b:1 member-1:1"}},
	{name: "behind a former owner", subscriber: '1', matches: [2]string{"shard-1:0", "shard-1:1"}, owners: true},
	{name: "behind a Will", subscriber: '1', matches: [2]string{"shard-1:0", "shard-1:1"}, owners: true, will: true},
}

// TestAllPairs publishes each sequence of two messages: any kind, with or without RETAIN, on one or two topics, and with a match
// that may change. The streams move in any order meanwhile. The subscriber and the registers must get what a single broker
// would give them, apart from mayOvertake.
func TestAllPairs(t *testing.T) { checkAll(t, 2, situations) }

// TestTriplesToAShard is TestAllPairs for three messages, in the situation with the most paths.
func TestTriplesToAShard(t *testing.T) {
	skiptest.Slow(t)
	checkAll(t, 3, situations[:1])
}

// TestOtherTriples has the other situations.
//
//test:long
func TestOtherTriples(t *testing.T) {
	skiptest.Slow(t)
	checkAll(t, 3, situations[1:])
}

// mayOvertake has the exceptions that DESIGN.md names.
func (s *situation) mayOvertake(w *world, later, earlier *message) bool {
	switch {
	case later.Topic == earlier.Topic:
		return false
	case (later.Kind == DurableQoS2) != (earlier.Kind == DurableQoS2):
		return true
	case (later.needsNoLog() || earlier.needsNoLog()) && later.Kind != QoS0 && earlier.Kind != QoS0:
		return slices.ContainsFunc(w.published, func(m *message) bool { return m.targets.Shards[0].QoS > 0 })
	}
	return s.owners && later.Kind == QoS0
}

// needsNoLog reports whether the feed is enough for the subscriptions of a shard.
func (m *message) needsNoLog() bool {
	return !m.Retain && len(m.targets.Shards) > 0 && m.targets.Shards[0].QoS == 0 && len(m.targets.Shares) == 0
}

func checkAll(t *testing.T, length int, situations []situation) {
	for _, s := range situations {
		t.Run(s.name, func(t *testing.T) {
			matches := [2]*directory.Targets{parseTargets(strings.Fields(s.matches[0])...), parseTargets(strings.Fields(s.matches[1])...)}
			runs, failed := 0, 0
			for c := (choices{}); ; {
				runs++
				if problem := s.check(s.run(&c, matches, length, nil), length); problem != "" {
					var steps []string
					c.next = 0
					s.run(&c, matches, length, &steps)
					t.Errorf("%s:\n%s", problem, strings.Join(steps, "\n"))
					if failed++; failed == 3 {
						return
					}
				}
				if !c.advance() {
					break
				}
			}
			t.Log(runs, "runs")
		})
	}
}

// choices enumerates all ways through a function that calls choose.
type choices struct {
	made []choice
	next int
}

type choice struct{ taken, of int }

func (c *choices) choose(of int) int {
	if c.next == len(c.made) {
		c.made = append(c.made, choice{0, of})
	}
	c.next++
	return c.made[c.next-1].taken
}

// advance prepares the next way, and returns false after the last.
func (c *choices) advance() bool {
	for c.next = 0; len(c.made) > 0; c.made = c.made[:len(c.made)-1] {
		if last := &c.made[len(c.made)-1]; last.taken+1 < last.of {
			last.taken++
			return true
		}
	}
	return false
}

// run plays one way. If steps is not nil, it gets the events in the language of scripts.
func (s *situation) run(c *choices, matches [2]*directory.Targets, length int, steps *[]string) *world {
	w := newWorld()
	w.behindOwners, w.behindWill = s.owners, s.will
	w.queue("outbox", s.subscriber) // these may fill after the slowest stream is chosen
	w.queue("outbox", register)
	w.queue("feed", s.subscriber)
	var busy []*queue
	var slowest *queue
	// While nothing waits, it only matters which messages arrive before the next PUBLISH. So the streams move in one order then.
	first := 0
	for {
		busy = busy[:0]
		for _, q := range w.queues[first:] {
			if len(q.list) > 0 {
				busy = append(busy, q)
			}
		}
		events := len(busy)
		if w.behindOwners {
			events++
		}
		if len(w.published) < length {
			events++
		}
		event := 0
		switch {
		case events == 0:
			return w
		case len(w.published) < length || len(w.line) > 0 || w.behindOwners:
			event = c.choose(events)
		default:
			// Nothing is left to decide. If any order lets a message be overtaken, so does the one in which its stream is the slowest.
			if slowest == nil {
				lagging := slices.DeleteFunc(slices.Clone(w.queues), func(q *queue) bool {
					return len(q.list) == 0 && (len(w.queue("log", ownShard).list) == 0 || q.kind == "log") || q.to != s.subscriber && q.to != register && q.to != ownShard
				})
				slowest = append(lagging, &queue{})[c.choose(max(1, len(lagging)))]
			}
			event = max(0, slices.IndexFunc(busy, func(q *queue) bool { return q != slowest }))
		}
		first = 0
		switch {
		case event < len(busy):
			if len(w.line) == 0 && len(w.published) < length && busy[event].to != ownShard {
				first = slices.Index(w.queues, busy[event])
			}
			if steps != nil {
				*steps = append(*steps, fmt.Sprint("arrive ", busy[event].kind, " ", busy[event].to))
			}
			w.arrive(busy[event])
		case event == len(busy) && w.behindOwners:
			if steps != nil {
				*steps = append(*steps, "drained")
			}
			w.drain()
		default:
			variant := c.choose(2)
			m := &message{targets: matches[variant], pick: variant}
			m.Kind, m.Retain, m.Topic = Kind(c.choose(3)), c.choose(2) == 1, [...]string{"t", "u"}[c.choose(min(2, 1+len(w.published)))]
			if steps != nil {
				*steps = append(*steps, fmt.Sprint("match ", m.Topic, " ", s.matches[variant]), fmt.Sprint("publish ", m.Topic, " ",
					[...]string{Acked: "qos1", DurableQoS2: "qos2", QoS0: "qos0"}[m.Kind], map[bool]string{true: " retain"}[m.Retain], " pick=", variant))
			}
			w.publish(m)
		}
	}
}

// check returns what is wrong with a world that has come to rest, or "".
func (s *situation) check(w *world, length int) string {
	if len(w.line) > 0 {
		return fmt.Sprint("message ", w.line[0].ID, " waits for ever")
	}
	hasMessages := func(s shard) bool { return slices.ContainsFunc(s.lists, func(l topics) bool { return len(l) > 0 }) }
	if w.unsettled+w.tracker.Exchanges()+w.registers.Len() > 0 || slices.ContainsFunc(w.tracker.shards, hasMessages) {
		return "a message still counts as under way"
	}
	copies := make([]int, length)
	for i, d := range w.got {
		if d.to == s.subscriber {
			copies[d.m.ID-1]++
		}
		for _, before := range w.got[:i] {
			if before.to == d.to && before.m.ID > d.m.ID &&
				(d.to == s.subscriber && !s.mayOvertake(w, before.m, d.m) || d.to == register && before.m.Topic == d.m.Topic) {
				return fmt.Sprintf("%v gets %d before %d", d.to, before.m.ID, d.m.ID)
			}
		}
	}
	for i, m := range w.published {
		if copies[i] != 1 {
			return fmt.Sprintf("%v gets %d copies of %d", s.subscriber, copies[i], m.ID)
		}
		isLastRetained := m.Retain && !slices.ContainsFunc(w.published[i+1:], func(later *message) bool { return later.Retain && later.Topic == m.Topic })
		if isLastRetained && !slices.ContainsFunc(w.got, func(d delivery) bool { return d.to == register && d.m.ID == m.ID }) {
			return fmt.Sprint("the register lacks ", m.ID)
		}
	}
	return ""
}
