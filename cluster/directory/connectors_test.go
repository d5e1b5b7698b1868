package directory

import (
	"fmt"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestConnectorsMigrate: connectors stay in the groups that release 0.4.0 reads until the last node is upgraded. Then they
// get records, in memory and in the file. A change in the old form may come after that.
func TestConnectorsMigrate(t *testing.T) {
	m, f := New(), newFile()
	apply := func(p *shoalpb.Proposal) {
		t.Helper()
		results, err := m.Apply(m.Applied()+1, &shoalpb.Entry{Format: logformat.FormatLosses, Proposals: []*shoalpb.Proposal{p}}, nil)
		if err != nil || results[0].Err != "" {
			t.Fatal(results, err)
		}
	}
	start := func(node string, boot uint64, version uint32) {
		apply(&shoalpb.Proposal{NodeUp: &shoalpb.NodeUp{Node: &shoalpb.NodeInfo{Node: node, Disk: "d", Boot: boot, Version: version}}})
	}
	store := func(format uint32, c *shoalpb.StoredConnector) {
		revision := m.Users().Revision()
		apply(&shoalpb.Proposal{ChangeUsers: &shoalpb.ChangeUsers{Id: revision + 1, Base: revision, Changes: connectorChanges(format, c)}})
	}
	expect := func(groups int, want ...string) {
		t.Helper()
		if err := f.checkpoint(m.Freeze(), func(f func()) { f() }); err != nil {
			t.Fatal(err)
		}
		again := f.restored(t)
		if again.Digest() != m.Digest() || again.Users().Bytes() != m.Users().Bytes() {
			t.Error("the file has another state")
		}
		for _, u := range []*Users{m.Users(), again.Users()} {
			var got []string
			for _, c := range u.Connectors() {
				got = append(got, fmt.Sprintf("%s %s %s%s", c.Name, c.Definition, c.Secrets, c.EncryptedSecrets))
			}
			if !slices.Equal(got, want) || u.groups.Len() != groups || groups > 0 && len(*u.connectors) > 0 {
				t.Fatalf("%q in %d groups and %d records, want %q in %d groups", got, u.groups.Len(), len(*u.connectors), want, groups)
			}
		}
	}
	apply(&shoalpb.Proposal{Birth: &shoalpb.Birth{
		ClusterId: "c", Shards: 1, Version: logformat.FormatLosses, Members: []*shoalpb.NodeDisk{{Node: "x", Disk: "d"}, {Node: "y", Disk: "d"}},
	}})
	start("x", 1, logformat.FormatRoom)
	start("y", 1, logformat.FormatLosses)
	store(logformat.FormatLosses, &shoalpb.StoredConnector{Name: "b", Definition: []byte("B")})
	store(logformat.FormatLosses, &shoalpb.StoredConnector{Name: "a", Definition: []byte("A"), Secrets: []byte("plain")})
	expect(4, "a A plain", "b B ")
	if got := m.Users().Group("\x01secrets/b").Rules.GetRules(); string(got) != "{}" {
		t.Errorf("release 0.4.0 finds the secrets %q", got)
	}

	start("y", 2, logformat.FormatRoom)
	expect(0, "a A plain", "b B ")
	store(logformat.FormatRoom, &shoalpb.StoredConnector{Name: "a", Definition: []byte("A"), EncryptedSecrets: []byte("cipher")})
	expect(0, "a A cipher", "b B ")
	store(logformat.FormatLosses, &shoalpb.StoredConnector{Name: "a", Definition: []byte("late"), Secrets: []byte("plain")})
	store(logformat.FormatLosses, &shoalpb.StoredConnector{Name: "b"})
	expect(0, "a late plain")
	store(logformat.FormatRoom, &shoalpb.StoredConnector{Name: "a"})
	expect(0)
}

// connectorChanges returns the changes that store c in a cluster of this format. Format 14 has no encrypted secrets.
func connectorChanges(format uint32, c *shoalpb.StoredConnector) []*shoalpb.UserChange {
	if hasConnectorRecords(format) {
		return []*shoalpb.UserChange{{Connector: c}}
	}
	definition, secrets := &shoalpb.UserChange{Group: OldDefinitionPrefix + c.Name}, &shoalpb.UserChange{Group: OldSecretsPrefix + c.Name}
	if !isRemoved(c) {
		definition.Rules, secrets.Rules = &shoalpb.RuleList{Rules: c.Definition}, &shoalpb.RuleList{Rules: c.Secrets}
		if len(c.Secrets) == 0 {
			secrets.Rules.Rules = []byte(noOldSecrets)
		}
	}
	return []*shoalpb.UserChange{definition, secrets}
}
