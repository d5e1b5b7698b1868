package shard

import (
	"fmt"
	"maps"
	"math/rand"
	"slices"
	"testing"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// slowSend is a client whose queue overflows now and then, while it waits for the retained messages of #. It returns
// after how many pages the retained send ended, how many messages of topics that do not change came, and of how many others
// the last one.
func slowSend(t *testing.T, format uint32, policy shoalpb.QueuePolicy, most, burst, reads int, hot string) (pages, still, last int) {
	f := newFixture(t, New(testConfig()))
	f.format = format
	rnd := rand.New(rand.NewSource(1))
	registers, got := map[string]string{}, map[string]string{}
	for i := range 100 {
		registers[fmt.Sprintf("m/%03d", i)] = "old"
	}
	conn := f.open("s")
	f.setLimits("s", &shoalpb.QueueLimits{Messages: uint64(most), Bytes: 1 << 20, Policy: policy})
	f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
		Client: "s", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: "#", Qos: 1}}, Replay: []uint32{AllRegisters},
	}})
	text := 0
	publish := func() {
		text++
		m := value(fmt.Sprintf(hot, rnd.Intn(5)), fmt.Sprint(text), "p")
		registers[m.Topic] = fmt.Sprint(text)
		f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: m}})
	}
	client := func(most int) {
		ack := &shoalpb.Ack{Client: "s", Conn: conn}
		f.m.Entries("s", conn, 0, most, 0, func(d mqtt.Delivery, _ Stored) bool {
			ack.Seqs = append(ack.Seqs, d.Seq)
			got[d.Message.Topic] = string(d.Message.Payload)
			return true
		})
		if len(ack.Seqs) > 0 {
			f.do(&shoalpb.Command{Ack: ack})
		}
	}
	for pages < 300 && f.m.Stats().RetainedSends > 0 {
		r, ok := f.m.NextPageOf("s")
		var p *shoalpb.Page
		if ok && r.Messages > 0 {
			pages++
			p = &shoalpb.Page{Client: "s", Replay: r.ID, Group: r.Group, After: r.After}
			if r.After == "" || r.Live {
				p.ReadIndex = r.Index
			}
			for _, name := range slices.SortedFunc(maps.Keys(registers), topic.CompareNames) {
				if !topic.MatchOne(r.Filter, name) || r.After != "" && topic.CompareNames(name, r.After) <= 0 {
					continue
				}
				if len(p.Messages) == r.Messages {
					p.NextGroup, p.NextAfter = AllRegisters, p.Messages[len(p.Messages)-1].Topic
					break
				}
				p.Messages = append(p.Messages, value(name, registers[name], "p"))
			}
		}
		for range burst {
			publish()
		}
		for range 3 {
			client(reads)
		}
		if p != nil {
			f.propose(&shoalpb.Proposal{Page: p})
		} else if pages++; pages > 299 {
			break
		}
	}
	for range 100 {
		client(100)
	}
	for name, text := range registers {
		if got[name] == text && text == "old" {
			still++
		} else if got[name] == text {
			last++
		}
	}
	return pages, still, last
}

// TestRetainedSendBesideFullQueue: a client reads steadily, but its queue overflows while each page is read. It gets the
// topics that do not change nevertheless.
func TestRetainedSendBesideFullQueue(t *testing.T) {
	for _, hot := range []string{"a/%d", "m/050/%d", "z/%d"} {
		for _, policy := range []shoalpb.QueuePolicy{shoalpb.QueuePolicy_QUEUE_POLICY_DEFAULT, shoalpb.QueuePolicy_QUEUE_POLICY_DROP_NEW, shoalpb.QueuePolicy_QUEUE_POLICY_REJECT} {
			for _, x := range [][3]int{{10, 8, 10}, {10, 11, 10}, {10, 20, 10}, {100, 101, 100}, {100, 110, 40}} {
				if policy == shoalpb.QueuePolicy_QUEUE_POLICY_DEFAULT && x[0] == 100 {
					continue // the retained send goes on until the queue overflows no more
				}
				pages, still, last := slowSend(t, logformat.FormatTaken, policy, x[0], x[1], x[2], hot)
				if still < 100 {
					t.Errorf("%s, %v, %v: after %d pages the client has %d topics that do not change, and %d others", hot, policy, x, pages, still, last)
				}
			}
		}
	}
}
