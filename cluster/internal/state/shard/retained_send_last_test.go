package shard

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// lastValues is a session that is owed retained messages while others publish new ones, one after another. A message
// reaches its register before or after the session, and pages are read as the leader does it.
type lastValues struct {
	*rapid.T
	*fixture
	conn      uint64
	eff       Effects
	registers map[string]*shoalpb.Message
	half      func()            // what is left to do for the latest message
	last      map[string]string // what the client got last of each topic
	excused   map[string]bool   // topics of which the queue dropped a message that no retained send could bring any more
	text      int
}

func (v *lastValues) flush() {
	if v.half != nil {
		v.half()
	}
	v.half = nil
}

func (v *lastValues) publish() {
	v.flush()
	v.text++
	m := value(
		rapid.SampledFrom([]string{"a", "b/1", "b/2", "b/3" + strings.Repeat("x", 2000), "c/1/" + strings.Repeat("y", 300), "d"}).Draw(v.T, "topic"),
		fmt.Sprint(v.text), rapid.SampledFrom([]string{"p", "q", strings.Repeat("r", 900)}).Draw(v.T, "publisher"))
	if rapid.IntRange(0, 7).Draw(v.T, "clears") == 0 {
		m.Payload = nil
	}
	retain := func() {
		if v.registers[m.Topic] = m; len(m.Payload) == 0 {
			delete(v.registers, m.Topic)
		}
	}
	deliver := func() { v.do(&shoalpb.Command{Append: &shoalpb.Append{Message: m}}); v.lost() }
	if v.half = deliver; rapid.Bool().Draw(v.T, "session first") {
		v.half = retain
		deliver()
		return
	}
	retain()
}

// lost notes what the queue has dropped.
func (v *lastValues) lost() {
	for _, l := range v.eff.Lost {
		waits := v.m.sends.Awaits(v.m.sessions.byClient["s"].sends(), l.Message.Topic)
		v.excused[l.Message.Topic] = v.excused[l.Message.Topic] || !waits || len(l.Message.Payload) == 0 // no page says what is not retained any more
	}
	v.eff.Reset()
}

// client gets what it may, and acknowledges it.
func (v *lastValues) client() {
	ack := &shoalpb.Ack{Client: "s", Conn: v.conn}
	v.m.Entries("s", v.conn, 0, 1000, 0, func(d mqtt.Delivery, _ Stored) bool {
		ack.Seqs = append(ack.Seqs, d.Seq)
		v.last[d.Message.Topic] = string(d.Message.Payload)
		return true
	})
	if len(ack.Seqs) > 0 {
		v.do(&shoalpb.Command{Ack: ack})
	}
}

// readPage reads up to most messages for a retained send, as its leader does.
func readPage(m *Machine, r PageRequest, registers map[string]*shoalpb.Message, most int) *shoalpb.Page {
	p := &shoalpb.Page{Client: r.Client, Replay: r.ID, Group: r.Group, After: r.After, Force: r.Force}
	if r.After == "" || r.Live {
		p.ReadIndex = r.Index
	}
	if r.Group == OwedTopics {
		p.Topics = m.Owed(r.Client, r.ID, most)
		for _, name := range p.Topics {
			if registers[name] != nil {
				p.Messages = append(p.Messages, registers[name])
			}
		}
		return p
	}
	for _, name := range slices.SortedFunc(maps.Keys(registers), topic.CompareNames) {
		if !topic.MatchOne(r.Filter, name) || r.After != "" && topic.CompareNames(name, r.After) <= 0 {
			continue
		}
		if len(p.Messages) == most {
			p.NextGroup, p.NextAfter = AllRegisters, p.Messages[most-1].Topic
			break
		}
		p.Messages = append(p.Messages, registers[name])
	}
	return p
}

// page brings a page while others publish. It returns false if no retained send can go on.
func (v *lastValues) page(busy bool) bool {
	pause := func() {
		for n := rapid.IntRange(0, 3).Draw(v.T, "meanwhile"); busy && n > 0; n-- {
			v.publish()
		}
	}
	r, ok := v.m.NextPageOf("s")
	if !ok || r.Messages == 0 {
		return false
	}
	pause()
	v.flush()
	p := readPage(v.m, r, v.registers, min(r.Messages, rapid.IntRange(1, 4).Draw(v.T, "page")))
	pause()
	v.flush()
	pause()
	v.propose(&shoalpb.Proposal{Page: p})
	v.lost()
	return true
}

// TestLastValues: when all is quiet, the client has the retained message of each topic, however slowly it reads.
func TestLastValues(outer *testing.T) {
	excused := 0
	rapid.Check(outer, func(t *rapid.T) {
		config := testConfig()
		config.limits.HeldBytes = 1 << 20
		v := &lastValues{T: t, registers: map[string]*shoalpb.Message{}, last: map[string]string{}, excused: map[string]bool{}}
		v.fixture = newFixture(outer, New(config))
		v.fixture.eff = &v.eff
		for range rapid.IntRange(0, 6).Draw(t, "before") {
			v.publish()
		}
		v.flush()
		v.conn = v.open("s")
		v.setLimits("s", &shoalpb.QueueLimits{
			Messages: rapid.SampledFrom([]uint64{3, 70, 1000}).Draw(t, "queue"), Bytes: 1 << 30, Policy: shoalpb.QueuePolicy(rapid.IntRange(0, 1).Draw(t, "policy")),
		})
		filters := rapid.SampledFrom([][]string{{"#"}, {"#", "b/+"}, {"+/#", "b/1", "b/#", "a"}}).Draw(t, "filters")
		for _, filter := range filters {
			v.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
				Client: "s", Conn: v.conn, Subscriptions: []*shoalpb.Subscription{{Filter: filter, Qos: 1}}, Replay: []uint32{AllRegisters},
			}})
		}
		for range rapid.IntRange(0, 30).Draw(t, "steps") {
			switch rapid.IntRange(0, 4).Draw(t, "step") {
			case 0:
				v.client()
			case 1, 2:
				v.publish()
			case 3:
				v.page(true)
			case 4: // so that the next ones are not sent, and can be pushed out
				for range rapid.SampledFrom([]int{0, 8, 64}).Draw(t, "others") {
					v.append("b/others", 0)
					v.lost()
				}
			}
		}
		v.flush()
		for n := 0; v.m.Stats().RetainedSends > 0; n++ {
			v.client()
			if v.page(false); n > 1000 {
				t.Fatal("the replay does not end")
			}
		}
		for v.m.Stats().Queued > 0 {
			v.client()
		}
		for name, m := range v.registers {
			if v.excused[name] {
				excused++
			} else if got := v.last[name]; got != string(m.Payload) {
				t.Fatalf("%.10s: the client has %q, retained is %q", name, got, m.Payload)
			}
		}
		for name, got := range v.last {
			if name != "b/others" && v.registers[name] == nil && got != "" && !v.excused[name] {
				t.Fatalf("%.10s: the client has %q, retained is nothing", name, got)
			}
		}
	})
	outer.Log(excused, "topics were excused")
}

// TestRetainedSendWhileQueueStaysFull: more messages come than a client reads, so its queue is full all the time. It gets each
// topic that does not change once, while that lasts. Afterwards it has the last value of the others, and no value twice.
func TestRetainedSendWhileQueueStaysFull(t *testing.T) {
	for _, hot := range []string{"a/%d", "m/050/%d", "m/05%d", "z/%d"} {
		for policy := range shoalpb.QueuePolicy_name {
			name := fmt.Sprint(hot, " ", shoalpb.QueuePolicy(policy))
			f := newFixture(t, New(testConfig()))
			registers, got := map[string]*shoalpb.Message{}, map[string][]string{}
			for i := range 100 {
				m := value(fmt.Sprintf("m/%03d", i), "old", "q")
				registers[m.Topic] = m
			}
			conn, s := f.open("s"), f.m.sessions.byClient["s"]
			f.setLimits("s", &shoalpb.QueueLimits{Messages: 100, Bytes: 1 << 20, Policy: shoalpb.QueuePolicy(policy)})
			f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
				Client: "s", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: "#", Qos: 1}}, Replay: []uint32{AllRegisters},
			}})
			text := 0
			step := func(publishes int) {
				var p *shoalpb.Page
				if r, ok := f.m.NextPageOf("s"); ok && r.Messages > 0 {
					p = readPage(f.m, r, registers, r.Messages)
				}
				for i := 0; i < publishes && (!s.queue.Blocks() || s.queue.Len() < 100); i++ {
					text++
					m := value(fmt.Sprintf(hot, text%5), fmt.Sprint(text), "p")
					registers[m.Topic] = m
					f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: m}})
				}
				if p != nil {
					f.propose(&shoalpb.Proposal{Page: p})
				}
				ack := &shoalpb.Ack{Client: "s", Conn: conn}
				f.m.Entries("s", conn, 0, 20, 0, func(d mqtt.Delivery, _ Stored) bool {
					ack.Seqs = append(ack.Seqs, d.Seq)
					got[d.Message.Topic] = append(got[d.Message.Topic], string(d.Message.Payload))
					return true
				})
				f.do(&shoalpb.Command{Ack: ack})
			}
			for range 50 {
				step(120)
			}
			missing := 0
			for topic, m := range registers {
				missing += boolToInt(string(m.Payload) == "old" && len(got[topic]) != 1)
			}
			if missing > 0 {
				t.Errorf("%s: %d topics that do not change have not come once", name, missing)
			}
			owed := f.m.Owed("s", 1, 100)
			for range 20 {
				step(0)
			}
			for topic, list := range got {
				if len(slices.Compact(slices.Sorted(slices.Values(list)))) < len(list) {
					t.Errorf("%s: a value of %s came twice: %v", name, topic, list)
				}
				if last := string(registers[topic].Payload); slices.Contains(owed, topic) && list[len(list)-1] != last {
					t.Errorf("%s: the client has %s of %s, retained is %s", name, list[len(list)-1], topic, last)
				}
			}
			if len(got) != len(registers) || f.m.Stats().RetainedSends > 0 {
				t.Errorf("%s: %d of %d topics have come, %d replays are left", name, len(got), len(registers), f.m.Stats().RetainedSends)
			}
		}
	}
}
