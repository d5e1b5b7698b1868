package api

import (
	"net/http"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

func readRules(r *request) (types.RuleList, error) {
	if r.query.User == "" && r.query.Group == "" && len(r.URL.Query()) > 0 {
		return types.RuleList{}, &Refusal{http.StatusBadRequest, types.ErrEmptyOwner.Error()}
	}
	return withUsers(r, Users.Rules, r.query)
}

func checkAccess(r *request, q types.AccessQuestion) (types.AccessAnswer, error) {
	return withUsers(r, Users.CheckAccess, q)
}

// maxAuditedRules is how many rules of a list one line of the audit log shows.
const maxAuditedRules = 100

func auditedRules(rules ...types.Rule) (texts []string) {
	for _, r := range rules[:min(len(rules), maxAuditedRules)] {
		texts = append(texts, access.Logged(r.String()))
	}
	return texts
}

func auditedRuleList(l *types.RuleList, user, group string, more ...any) []any {
	return append([]any{"user", access.Logged(user), "group", access.Logged(group), "count", len(l.Rules), "revision", l.Revision}, more...)
}

func auditedRulesChange(c types.RulesChange, l types.RuleList) []any {
	return auditedRuleList(&l, c.User, c.Group, "default", l.Default, "rules", auditedRules(l.Rules...))
}

func auditedNewRule(n types.NewRule, l types.RuleList) []any {
	return auditedRuleList(&l, n.User, n.Group, "position", n.Position, "rules", auditedRules(n.Rule))
}

func auditedRuleRemoval(r types.RuleRemoval, l types.RuleList) []any {
	return auditedRuleList(&l, r.User, r.Group, "position", r.Position)
}
