package explain

import (
	"testing"

	"github.com/shoalmq/shoal/broker/topic"
)

func TestFitCommands(t *testing.T) {
	const more = " For more, ask the operator."
	for _, c := range []struct{ text, forOperator, forTenant string }{
		{"Use another topic.", "Use another topic.", "Use another topic."},
		{
			"Raise the limit: for an offline session, with `shoal session limit`. Or add disks.",
			"Raise the limit: for an offline session, with `shoal session limit --tenant acme`. Or add disks.",
			"Raise the limit. Or add disks." + more,
		},
		{
			"Raise limits.users.u. Let it reconnect (`shoal client kick`): a connection keeps its limits.",
			"Raise limits.users.u. Let it reconnect (`shoal client kick --tenant acme`): a connection keeps its limits.",
			"Raise limits.users.u. Let it reconnect: a connection keeps its limits." + more,
		},
		{
			"`shoal ban list` shows it, and `shoal ban remove` ends it.",
			"`shoal ban list` shows it, and `shoal ban remove --tenant acme` ends it.",
			"Ask the operator.",
		},
		{"`shoal ban remove --address 192.0.2.7` ends the ban.", "`shoal ban remove --address 192.0.2.7` ends the ban.", "Ask the operator."},
	} {
		for askedByTenant, want := range map[bool]string{false: c.forOperator, true: c.forTenant} {
			f := facts{Facts: &Facts{Tenant: &topic.Namespace{Tenant: "acme"}, AskedByTenant: askedByTenant}}
			if got := f.fitCommands(c.text); got != want {
				t.Errorf("got  %s\nwant %s", got, want)
			}
		}
	}
}
