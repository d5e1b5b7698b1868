//test:package slow

package peerquery

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/shoalmq/shoal/broker/acl"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/explain"
)

// TestRulesOfAwayClient: of a client that is away only its user and its address are known. If the
// rules ask for more, such as the groups of its token, nothing is said about them.
func TestRulesOfAwayClient(t *testing.T) {
	for rules, known := range map[string]bool{
		"rules: [{allow: [subscribe], topics: [\"#\"], users: [ann]}]":        true,
		"rules: [{allow: [subscribe], topics: [\"#\"], groups: [staff]}]":     false,
		"rules: [{allow: [subscribe], topics: [\"#\"], listeners: [mqtts]}]":  false,
		"rules: [{allow: [subscribe], topics: [\"#\"], claims: {site: a}}]":   false,
		"rules: [{allow: [subscribe], topics: [\"%{site}/#\"]}]":              false,
		"rules: [{allow: [subscribe], topics: [\"#\"], certificates: [ann]}]": false,
	} {
		path := filepath.Join(t.TempDir(), "rules")
		if err := os.WriteFile(path, []byte(rules), 0o600); err != nil {
			t.Fatal(err)
		}
		set := acl.NewSet(path, acl.ParseYAML, slog.New(slog.DiscardHandler))
		if err := set.Load(); err != nil {
			t.Fatal(err)
		}
		gone := event.Event{Kind: event.Disconnect, Client: "c", User: "ann"}
		gone.Time = gone.Time.Add(1)
		r := (&Node{Rules: set}).rulesOf(&explain.Facts{Client: "c", Topic: "a/b", Nodes: []explain.Node{{Events: []event.Event{gone}}}}, noTenants{})
		if r.Known != known || known != (r.Receive != nil) {
			t.Errorf("%s: known %t, receive %+v", rules, r.Known, r.Receive)
		}
	}
}

type noTenants struct{}

func (noTenants) NamespaceOfClient(string) (*topic.Namespace, bool) { return nil, true }
func (noTenants) TenantOfTopic(string) *directory.Tenant            { return nil }
