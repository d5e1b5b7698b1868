package directory

import (
	"testing"

	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestRaiseVersionPassesADeadNode: the version rises, and old rows are migrated, although a member has never announced that it
// can follow. That node is refused unless it is upgraded, and the version never falls.
func TestRaiseVersionPassesADeadNode(t *testing.T) {
	const old, now = logformat.FormatLosses, logformat.LastFormat
	m := New()
	apply := func(p *shoalpb.Proposal) (refused string) {
		t.Helper()
		results, err := m.Apply(m.Applied()+1, &shoalpb.Entry{Format: now, Proposals: []*shoalpb.Proposal{p}}, nil)
		if err != nil {
			t.Fatal(err)
		}
		return results[0].Err
	}
	start := func(node string, boot uint64, version uint32) string {
		return apply(&shoalpb.Proposal{NodeUp: &shoalpb.NodeUp{Node: &shoalpb.NodeInfo{Node: node, Disk: "d", Boot: boot, Version: version}}})
	}
	raise := func(version uint32) string {
		return apply(&shoalpb.Proposal{RaiseVersion: &shoalpb.RaiseVersion{Version: version}})
	}
	if raise(now) == "" {
		t.Error("a cluster that does not exist has a version")
	}
	apply(&shoalpb.Proposal{Birth: &shoalpb.Birth{ClusterId: "c", Shards: 1, Version: old, Members: []*shoalpb.NodeDisk{{Node: "x", Disk: "d"}, {Node: "y", Disk: "d"}}}})
	start("y", 1, old)
	stored := &shoalpb.StoredConnector{Name: "a", Definition: []byte("A")}
	apply(&shoalpb.Proposal{ChangeUsers: &shoalpb.ChangeUsers{Id: 1, Base: m.Users().Revision(), Changes: connectorChanges(old, stored)}})
	if start("x", 1, now); m.Version() != old {
		t.Fatalf("the version is %d, although a member is older", m.Version())
	}
	if raise(now); m.Version() != now || len(*m.Users().connectors) != 1 {
		t.Errorf("the version is %d, and %d connectors have records", m.Version(), len(*m.Users().connectors))
	}
	if raise(old); start("y", 2, old) == "" || start("y", 2, now) != "" || m.Version() != now {
		t.Errorf("the old node is not refused, or the upgraded one is; the version is %d", m.Version())
	}
}
