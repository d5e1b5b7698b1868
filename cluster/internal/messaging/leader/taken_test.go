package leader

import (
	"testing"

	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestEmptyRequestIsAnswered: a node that waits until the leader has passed on a message asks with an empty request.
func TestEmptyRequestIsAnswered(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		feed, err := x.leads.OpenFeed(clustertest.Context(t), 1)
		if err != nil {
			t.Fatal(err)
		}
		defer feed.Close()
		for _, r := range []*shoalpb.FeedRequest{{Group: 1, Volatiles: []*shoalpb.Message{{Topic: "t", Qos: 1}}}, {Group: 1}} {
			if err := feed.Send(r); err != nil {
				t.Fatal(err)
			}
		}
		if w, err := feed.Recv(); err != nil || w.Taken != 1 {
			t.Errorf("the answer is %v %v", w, err)
		}
	})
}

// TestNewFeedEndsFormer: a node has given up a stream that was stuck, and has opened another one. What still comes on the
// first one is older than what came on the second, so it is not passed on.
func TestNewFeedEndsFormer(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		request := func() *shoalpb.FeedRequest {
			return &shoalpb.FeedRequest{Group: 1, Node: "b", Boot: 1, Volatiles: []*shoalpb.Message{{Topic: "t", Qos: 1, Retain: true}}}
		}
		former, over := clustertest.Serve(t, x.leads.ServeFeed, request())
		for (<-former.Replies).Taken == 0 {
		}
		next, _ := clustertest.Serve(t, x.leads.ServeFeed, request())
		for (<-next.Replies).Taken == 0 {
		}
		former.Requests <- request()
		for {
			select {
			case r := <-former.Replies:
				if r.Taken > 1 {
					t.Fatal("the former stream is still served")
				}
			case <-over:
				return
			}
		}
	})
}
