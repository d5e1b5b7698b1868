package api

import (
	"net/http"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
)

// The requests and answers about rules.
type (
	Rule           = users.Rule
	RuleList       = users.RuleList
	RuleFile       = users.RuleFile
	RulesChange    = users.RulesChange
	NewRule        = users.NewRule
	RuleRemoval    = users.RuleRemoval
	AccessQuestion = users.AccessQuestion
	AccessAnswer   = users.AccessAnswer
)

func readRules(r *request) (RuleList, error) {
	if r.query.User == "" && r.query.Group == "" && len(r.URL.Query()) > 0 {
		return RuleList{}, &Refusal{http.StatusBadRequest, users.ErrEmptyOwner.Error()}
	}
	return withUsers(r, Users.Rules, r.query)
}

func checkAccess(r *request, q AccessQuestion) (AccessAnswer, error) {
	return withUsers(r, Users.CheckAccess, q)
}

// maxAuditedRules is how many rules of a list one line of the audit log shows.
const maxAuditedRules = 100

func auditedRules(rules ...Rule) (texts []string) {
	for _, r := range rules[:min(len(rules), maxAuditedRules)] {
		texts = append(texts, access.Logged(r.String()))
	}
	return texts
}

func auditedRuleList(l *RuleList, user, group string, more ...any) []any {
	return append([]any{"user", access.Logged(user), "group", access.Logged(group), "count", len(l.Rules), "revision", l.Revision}, more...)
}

func auditedRulesChange(c RulesChange, l RuleList) []any {
	return auditedRuleList(&l, c.User, c.Group, "default", l.Default, "rules", auditedRules(l.Rules...))
}

func auditedNewRule(n NewRule, l RuleList) []any {
	return auditedRuleList(&l, n.User, n.Group, "position", n.Position, "rules", auditedRules(n.Rule))
}

func auditedRuleRemoval(r RuleRemoval, l RuleList) []any {
	return auditedRuleList(&l, r.User, r.Group, "position", r.Position)
}
