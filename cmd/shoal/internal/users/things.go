package users

import (
	"fmt"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/plan"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file describes users and lists of rules for the planner, which compares them for applies, imports and edits of rules.

// userThing returns nil for nil. It leaves out the secrets, which definitions do not have.
func userThing(u *shoalpb.User) *plan.Thing {
	if u == nil {
		return nil
	}
	var expires, disabled, revision string
	if u.ExpiresMs != 0 {
		expires = fromMs(u.ExpiresMs).Format(time.RFC3339Nano)
	}
	if u.Disabled {
		disabled = "true"
	}
	if u.DisabledByApply || u.PinnedByApply { // an operator may make such a lock their own
		revision = fmt.Sprint(u.DisabledByApply, u.PinnedByApply)
	}
	return &plan.Thing{ManagedBy: u.ManagedBy, Revision: revision, Fields: []plan.Field{
		{Name: "tenant", Value: u.Tenant}, {Name: "description", Value: u.Description}, {Name: "groups", Value: plan.List(u.Groups)}, {Name: "client-id", Value: u.ClientId},
		{Name: "expires", Value: expires}, {Name: "disabled", Value: disabled}, {Name: "role", Value: u.Role},
		{Name: "certificate", Value: u.Certificate}, {Name: "rules", Value: string(u.Rules.GetRules())},
	}}
}

// importedThing is userThing for an import, which can replace secrets.
func importedThing(u *shoalpb.User) *plan.Thing {
	t := userThing(u)
	t.Fields = append(t.Fields, plan.Field{Name: "secrets", Value: strings.Join(hashesOf(u), "\n"), IsSecret: true})
	return t
}

// listThing returns nil for nil.
func listThing(l *shoalpb.RuleList) *plan.Thing {
	if l == nil {
		return nil
	}
	return &plan.Thing{ManagedBy: l.ManagedBy, Fields: []plan.Field{{Name: "rules", Value: string(l.Rules)}, {Name: "default", Value: l.ByDefault}}}
}

// managedList gives a list, which may be nil, its manager. A managed list is stored even without rules.
func managedList(l *shoalpb.RuleList, by string) *shoalpb.RuleList {
	if by == "" {
		return l
	}
	if l == nil {
		l = &shoalpb.RuleList{}
	}
	l.ManagedBy = by
	return l
}
