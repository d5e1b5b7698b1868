package control

import (
	"cmp"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cluster/logformat"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestAnnounce: which processes the directory's leader accepts, and what it says to others.
func TestAnnounce(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, false, "a", "b", "c", "d")
		x.die("c")
		x.Up("c", "new", 2)
		x.die("d")
		x.set("d", true, true)
		x.place("a b c")
		x.Commit(&shoalpb.Proposal{RemoveNode: &shoalpb.RemoveNode{Node: "d", Disk: "d"}})
		x.Up("b", "d", 5)
		for _, tc := range []struct {
			name string
			info *shoalpb.NodeInfo
			req  *shoalpb.AnnounceRequest
			want *shoalpb.AnnounceReply // Error is its beginning
		}{
			{name: "the next process", info: clustertest.Info("a", "d", 2)},
			{name: "the same process again", info: clustertest.Info("a", "d", 2)},
			{name: "a server that has no copy of the directory yet", info: clustertest.Info("e", "d", 1),
				want: &shoalpb.AnnounceReply{Error: "this server is being added to the directory", Wait: true}},
			{name: "of another cluster", info: clustertest.Info("a", "d", 3), req: &shoalpb.AnnounceRequest{ClusterId: "x"},
				want: &shoalpb.AnnounceReply{Error: "this node belongs to cluster x, but the others belong to cluster c"}},
			{name: "a question for the boot", info: clustertest.Info("b", "d", 1), req: &shoalpb.AnnounceRequest{Look: true},
				want: &shoalpb.AnnounceReply{KnownBoot: 5, Version: logformat.LastFormat}},
			{name: "a question for the boot of an unknown disk", info: clustertest.Info("b", "x", 1), req: &shoalpb.AnnounceRequest{Look: true},
				want: &shoalpb.AnnounceReply{Version: logformat.LastFormat}},
			{name: "a disk restored from a copy", info: clustertest.Info("b", "d", 4),
				want: &shoalpb.AnnounceReply{Error: "disk d of node b is rolled back: boot 5 was seen, this is 4", BadDisk: true}},
			{name: "a disk that was replaced", info: clustertest.Info("c", "d", 9),
				want: &shoalpb.AnnounceReply{Error: "disk d of node c was replaced by disk new and has no place in the cluster any more"}},
			{name: "a node that was removed", info: clustertest.Info("d", "d", 9),
				want: &shoalpb.AnnounceReply{Error: "node d was removed from the cluster with disk d: with an empty data directory it may join as a new one", Removed: true}},
			{name: "a new disk of a node that was removed", info: clustertest.Info("d", "new", 1),
				want: &shoalpb.AnnounceReply{Error: "boot 1 of node d is fenced", MinBoot: 2}},
			{name: "a node that is up with another disk", info: clustertest.Info("b", "other", 9),
				want: &shoalpb.AnnounceReply{Error: "node b is up with another disk, d", Wait: true}},
			{name: "noise", req: &shoalpb.AnnounceRequest{Info: []byte{0xff}}, want: &shoalpb.AnnounceReply{Error: "unreadable node info: "}},
		} {
			req, want := tc.req, tc.want
			if req == nil {
				req = &shoalpb.AnnounceRequest{}
			}
			if want == nil {
				want = &shoalpb.AnnounceReply{}
			}
			if tc.info != nil {
				req.Info, _ = tc.info.MarshalVT()
			}
			req.ClusterId = cmp.Or(req.ClusterId, clustertest.ClusterID)
			got := x.control.AcceptAnnounce(t.Context(), req)
			if !strings.HasPrefix(got.Error, want.Error) || (got.Error == "") != (want.Error == "") {
				t.Errorf("%s: %q, want %q", tc.name, got.Error, want.Error)
			}
			if got.Error = want.Error; !proto.Equal(got, want) {
				t.Errorf("%s: %v, want %v", tc.name, got, want)
			}
		}
		if n, _ := x.node("a"); n.Info.Boot != 2 || !n.Up {
			t.Errorf("a is %+v", n)
		}
	})
}

// TestAnnounceBeforeThereIsACluster: nobody is refused for good, because the cluster is about
// to be created.
func TestAnnounceBeforeThereIsACluster(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, false)
		info, _ := clustertest.Info("b", "d", 1).MarshalVT()
		if r := x.control.AcceptAnnounce(t.Context(), &shoalpb.AnnounceRequest{Info: info, ClusterId: clustertest.ClusterID}); !r.NotLeader || r.Error != "" {
			t.Errorf("got %v", r)
		}
	})
}
