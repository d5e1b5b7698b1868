package shard

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"testing"

	"google.golang.org/protobuf/proto"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// spillingConnector is the model of a connector whose queue and rejected messages have tails.
type spillingConnector struct {
	seededSpill
	conn uint64
	// queue has the numbers of its messages. position is the last entry that it has finished.
	queue    []int
	position uint64
	aside    map[uint64]int // by ID
	lastID   uint64
}

func newSpillingConnector(f seededSpill) *spillingConnector {
	c := &spillingConnector{seededSpill: f, aside: map[uint64]int{}}
	f.do(&shoalpb.Command{Connector: &shoalpb.ConnectorCommand{
		Client: testConnector, Action: shoalpb.ConnectorCommand_ACTION_CREATE, Incarnation: 1, Filters: []string{"t"},
	}})
	c.connect()
	return c
}

func (c *spillingConnector) connect() {
	c.conn = c.do(&shoalpb.Command{Open: &shoalpb.Open{Client: testConnector, ExpiryS: neverExpires, Window: 1}}).Open.Conn
}

func (c *spillingConnector) change(action shoalpb.ConnectorCommand_Action, entries ...*shoalpb.ConnectorEntry) *shoalpb.Answer {
	return c.do(&shoalpb.Command{Connector: &shoalpb.ConnectorCommand{Client: testConnector, Conn: c.conn, Incarnation: 1, Action: action, Entries: entries}})
}

func (c *spillingConnector) info() *shoalpb.ConnectorInfo { return c.m.Connectors(c.m.Clock())[0] }

func (c *spillingConnector) add(count int) {
	for range count {
		x := c.next("t")
		x.Append.Message.ExpiryMs = proto.Uint64(1)
		c.do(x)
		c.queue = append(c.queue, c.last)
	}
}

func numberedEntry(seq uint64, n int) *shoalpb.ConnectorEntry {
	return &shoalpb.ConnectorEntry{Seq: seq, Message: &shoalpb.Message{Topic: "t", Qos: 1, Payload: fmt.Append(nil, n)}}
}

func (c *spillingConnector) write(rejects bool) {
	for _, d := range c.sendable(testConnector, c.conn, 0) {
		n := numberIn(d.Message)
		if c.position++; d.Seq != c.position || n != c.queue[0] {
			c.t.Fatalf("entry %d has message %d, want entry %d with %d", d.Seq, n, c.position, c.queue[0])
		}
		if c.queue = c.queue[1:]; rejects {
			c.lastID++
			c.aside[c.lastID] = n
			c.change(shoalpb.ConnectorCommand_ACTION_SET_ASIDE, numberedEntry(d.Seq, n))
		} else {
			c.do(&shoalpb.Command{Ack: &shoalpb.Ack{Client: testConnector, Conn: c.conn, Seqs: []uint64{d.Seq}}})
		}
	}
}

// takeBack selects some IDs, which may be gone, not yet given, or repeated.
func (c *spillingConnector) takeBack(action shoalpb.ConnectorCommand_Action) {
	var entries []*shoalpb.ConnectorEntry
	for id, left := c.Uint64N(c.lastID+2), c.IntN(10); left > 0; id, left = id+c.Uint64N(5)/2, left-1 {
		entries = append(entries, numberedEntry(id, c.aside[id]))
		if n, ok := c.aside[id]; ok && action == shoalpb.ConnectorCommand_ACTION_RETRY {
			c.queue = append(c.queue, n)
		}
		delete(c.aside, id)
	}
	c.change(action, entries...)
}

func (c *spillingConnector) check() {
	i, got := c.info(), map[uint64]int{}
	c.m.Queued(i.State.SetAside, 0, math.MaxInt, 0, func(d mqtt.Delivery, at Stored) {
		if d.Message == nil {
			d.Message, _ = c.rows.message(c.t, at.Body)
		}
		got[d.Seq] = numberIn(d.Message)
	})
	inMemory := len(got)
	t, _ := c.m.Tail(i.State.SetAside)
	for offset := t.Seek(t.Cursor); offset < t.End; offset = t.Seek(offset + 1) {
		if r, _, _ := spool.Decode(c.rows.records(c.t, c.m, t.ID, offset, offset+1)); !IsRemoved(t.Marks, offset) {
			got[i.LastSetAside+1+offset-t.End] = numberIn(r.Message)
		}
	}
	if !maps.Equal(got, c.aside) || int(i.SetAside) != len(got) || i.LastSetAside != c.lastID || int(i.Session.Queued) != len(c.queue) || inMemory > 2 {
		c.t.Fatalf("%v has %d in memory, and\n%v, want\n%v and %d queued", i, inMemory, got, c.aside, len(c.queue))
	}
}

// TestConnectorWithTails: entries come once and in order, and rejected messages keep their IDs.
func TestConnectorWithTails(t *testing.T) {
	eachSeed(t, func(f seededSpill) {
		c := newSpillingConnector(f)
		c.add(80)
		for range 80 {
			switch n := f.IntN(20); {
			case n < 2:
				c.add(f.IntN(10))
			case n < 7:
				c.write(n > 2)
			case n < 13:
				c.takeBack(shoalpb.ConnectorCommand_ACTION_RETRY + shoalpb.ConnectorCommand_Action(n%2))
			case n < 18:
				f.refillOne()
			case n == 18:
				f.wait(5)
				f.restart()
				c.connect()
			default:
				for data := f.skipPart(c.info().State.SetAside); len(data) > 0; {
					r, rest, _ := spool.Decode(data)
					maps.DeleteFunc(c.aside, func(_ uint64, n int) bool { return n == numberIn(r.Message) })
					data = rest
				}
			}
			c.check()
		}
		for rest := f.IntN(2) * 100; len(c.queue) > rest; f.refill() {
			c.write(false)
		}
		c.change(shoalpb.ConnectorCommand_ACTION_REMOVE)
	})
}

func TestRejectedMessagesGiveUpTheirDisk(t *testing.T) {
	c := newSpillingConnector(seededSpill{newSpillFixture(t, tinyTails, 8000), rand.New(rand.NewPCG(1, 0))})
	for range 1000 {
		c.add(1)
		c.write(true)
	}
	full := c.info()
	if full.SetAsideDropped == 0 || full.SetAside+full.SetAsideDropped != 1000 {
		t.Fatal("with a full budget:", full)
	}
	c.add(250)
	for _, h := range holdingsOf(c.m) {
		if h.Client != testConnector {
			c.evict(h.Client, 1000)
		}
	}
	if i := c.info(); i.Session.Queued != 250 || i.SetAside >= full.SetAside || i.SetAside+i.SetAsideDropped != 1000 {
		t.Fatal("after good messages:", i)
	}
	if a := c.change(shoalpb.ConnectorCommand_ACTION_RETRY, numberedEntry(1, 1)); a.GetCode() != shoalpb.Code_CODE_QUOTA {
		t.Error("a retry into a full budget:", a)
	}
	c.wait(700)
	for len(c.sendable(testConnector, c.conn, 0)) > 0 {
		c.write(false)
	}
	if i := c.info(); i.OldestMs != 700 || i.Session.Queued != i.Session.TailMessages {
		t.Error("with an empty head:", i)
	}
}
