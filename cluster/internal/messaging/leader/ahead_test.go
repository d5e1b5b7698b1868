package leader

import (
	"fmt"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestLargeMessagesWait: large messages of a session wait in its shard until the node has sent earlier ones to the client. It
// need not have acknowledged any. Messages up to 2 kB never wait, and nothing waits for a node that does not report.
func TestLargeMessagesWait(t *testing.T) {
	if testing.Short() {
		t.Skip("fills memory")
	}
	for _, test := range []struct {
		name    string
		size    int
		silent  bool // the node does not report
		onDisk  bool // the messages have left memory
		atFirst int  // how many messages the node gets without a report
	}{
		{name: "larger than a part", size: 2 * feedPartBytes, atFirst: feedParts},
		{name: "larger than a part, on disk", size: 2 * feedPartBytes, atFirst: feedParts, onDisk: true},
		{name: "five to a part", size: feedPartBytes / 5, atFirst: 5 * feedParts},
		{name: "small", size: 1800, atFirst: 40},
		{name: "an old node", size: 2 * feedPartBytes, silent: true, atFirst: 40},
	} {
		t.Run(test.name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				x := newRig(t)
				conn := x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60})
				x.subscribe("a", "c", conn, "t")
				const count = 40
				for i := range count {
					m := &shoalpb.Message{Topic: "t", Qos: 1, Payload: make([]byte, test.size)}
					m.Payload[0] = byte(i)
					x.send("a", &shoalpb.Command{Append: &shoalpb.Append{Message: m}})
				}
				if test.onDisk {
					x.spill()
				}
				feed, err := x.leads.OpenFeed(clustertest.Context(t), 1)
				if err != nil {
					t.Fatal(err)
				}
				defer feed.Close()
				s := feed.(*localFeed).feed
				send := func(f *shoalpb.Fetch) {
					f.Client = "c"
					if err := feed.Send(&shoalpb.FeedRequest{Group: 1, Reports: !test.silent, Fetches: []*shoalpb.Fetch{f}}); err != nil {
						t.Fatal(err)
					}
				}
				got, reports := 0, []uint64(nil)
				receive := func() {
					for {
						s.mu.Lock()
						some := s.hasPending()
						s.mu.Unlock()
						if !some {
							return
						}
						w, err := feed.Recv()
						if err != nil {
							t.Fatal(err)
						}
						for _, one := range w.Sessions {
							for _, d := range one.Entries {
								if got++; d.Seq != uint64(got) || int(d.Message.Payload[0]) != got-1 {
									t.Fatalf("entry %d has the number %d and message %d", got, d.Seq, d.Message.Payload[0])
								}
								if d.Report {
									reports = append(reports, d.Seq)
								}
							}
						}
					}
				}
				send(&shoalpb.Fetch{Conn: conn})
				receive()
				if got != test.atFirst {
					t.Fatalf("the node gets %d messages at once, want %d", got, test.atFirst)
				}
				for _, f := range []*shoalpb.Fetch{
					{Conn: conn, After: 1, Replaying: true}, // it only asks again
					{Conn: conn - 1, Sent: 99},              // an older connection
				} {
					if send(f); len(reports) > 0 && got < count {
						if receive(); got != test.atFirst {
							t.Errorf("%v brings %d more messages", f, got-test.atFirst)
						}
					}
				}
				for got < count {
					if len(reports) == 0 {
						t.Fatalf("after %d messages the leader waits for nothing", got)
					}
					before := got
					send(&shoalpb.Fetch{Conn: conn, Sent: reports[0]})
					reports = reports[1:]
					if receive(); got-before != min(test.atFirst/feedParts, count-before) {
						t.Fatalf("%d messages follow a report", got-before)
					}
				}
				send(&shoalpb.Fetch{Conn: conn + 1}) // the next connection begins anew
				if f := s.fetches["c"]; len(f.parts.ends) > 0 || f.After != 0 {
					t.Errorf("the next connection begins with %+v", f)
				}
			})
		})
	}
}

// TestPartThatIsReadAgain: the leader must not wait for a report of an entry that the node did not get.
func TestPartThatIsReadAgain(t *testing.T) {
	s := newNodeFeed()
	s.handleFetch(&shoalpb.Fetch{Client: "c", Conn: 1})
	f := s.fetches["c"]
	for seq := uint64(1); !f.parts.isFull(); seq++ {
		f.parts.add(seq, feedPartBytes/2)
		f.After = seq
	}
	if s.rewind("c", 1, 4); f.parts.isFull() || f.After != 3 || !slices.Equal(f.parts.ends, []uint64{2}) {
		t.Errorf("it goes on after %d and waits for %v", f.After, f.parts.ends)
	}
	if s.rewind("c", 1, 2); len(f.parts.ends) > 0 || fmt.Sprint(s.dirty) != "[c]" {
		t.Errorf("it waits for %v, and reads %v", f.parts.ends, s.dirty)
	}
}
