package shard

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/retainedsend"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestRetainedSendGoesOnBesideLongTopics: while a client waits for the retained messages of #, somebody publishes retained
// messages with a long topic, or a long Client Identifier, between the reading of each page and its commit. The
// retained send goes on: only that topic has to be read again.
func TestRetainedSendGoesOnBesideLongTopics(t *testing.T) {
	for name, hot := range map[string]*shoalpb.Message{
		"topic":     value("z/"+strings.Repeat("x", 2000), "new", "q"),
		"publisher": value("z", "new", strings.Repeat("q", 1000)),
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, New(testConfig()))
			f.format = logformat.FormatTaken
			v := &valueFixture{fixture: f, rows: memRows{}}
			v.conn = f.open("s")
			f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
				Client: "s", Conn: v.conn, Subscriptions: []*shoalpb.Subscription{{Filter: "#", Qos: 1}}, Replay: []uint32{AllRegisters},
			}})
			for i := range 3 {
				asked := f.index
				f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: hot}})
				if i == 1 {
					v.restore()
				}
				f.propose(&shoalpb.Proposal{Page: &shoalpb.Page{
					Client: "s", Replay: 1, Group: AllRegisters, After: sendRows(f.m.sessions.byClient["s"])[0].After, ReadIndex: asked,
					NextGroup: AllRegisters, NextAfter: fmt.Sprint("a", i), Messages: []*shoalpb.Message{value(fmt.Sprint("a", i), fmt.Sprint("old", i), "p")},
				}})
			}
			v.expect("new* old0* new old1* new old2*")
			v.page(f.index-1, AllRegisters, 0, hot) // the client has it
			v.expect("new* old0* new old1* new old2*")
		})
	}
}

// TestRetainedSendGoesOnBesideManyOthers: a user has more sessions whose retained sends wait for their clients than there is room
// for what these remember. Others get their retained messages, also while new ones come.
func TestRetainedSendGoesOnBesideManyOthers(t *testing.T) {
	config := testConfig()
	config.limits.HeldBytes = retainedsend.LiveTopicsDivisor * retainedsend.MinLiveTopicsBytes
	f := newFixture(t, New(config))
	f.format = logformat.FormatTaken
	subscribe := func(user uint64, client, filter string) {
		conn := f.openOf(user, client, 0).Open.Conn
		f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
			Client: client, Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: filter, Qos: 1}}, Replay: []uint32{AllRegisters},
		}})
	}
	for i := range 2 * retainedsend.MinLiveTopicsBytes / retainedsend.SessionLiveTopicsBytes {
		subscribe(1, fmt.Sprint("g", i), "g/#")
	}
	for i := range 6 { // that is less than retainedsend.SessionLiveTopicsBytes for each session
		f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: value(fmt.Sprint("g/", i), "x", "p")}})
	}
	subscribe(2, "s", "h/#")
	for i := range 10 {
		r, _ := f.m.NextPageOf("s")
		for k := range 10 {
			f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: value(fmt.Sprint("h/z", k), "x", "p")}})
		}
		name := fmt.Sprint("h/a", i)
		f.propose(&shoalpb.Proposal{Page: &shoalpb.Page{
			Client: "s", Replay: r.ID, Group: r.Group, After: r.After, ReadIndex: r.Index, NextGroup: AllRegisters, NextAfter: name,
			Messages: []*shoalpb.Message{value(name, "old", "p")},
		}})
		if now, _ := f.m.NextPageOf("s"); now.After != name {
			t.Fatalf("page %d is refused; replays remember %d bytes", i, f.m.quotas.Total().Noted)
		}
	}
}
