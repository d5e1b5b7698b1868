package users

import (
	"context"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/acl"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/task"
)

// Gap says that rules do not hold at a listener, although an operator would expect it.
type Gap struct {
	Listener string
	// Summary and Action are sentences. Listeners with the same rule file have the same.
	Summary, Action string
}

// Gaps returns those of this node.
func (s *Service) Gaps() []Gap { return s.gapsAt(s.Logins.Cluster.Users()) }

func defaultOf(all *directory.Users) string { return all.Group("").Rules.GetByDefault() }

// Restricts reports whether the cluster's rules deny anything to a client that has no rules of its own.
func (s *Service) Restricts() bool { return restrictsAll(s.Logins.Cluster.Users()) }

func restrictsAll(all *directory.Users) bool {
	if defaultOf(all) == "deny" || defaultOf(all) == "" && all.AllowsTopics() {
		return true
	}
	common, err := decodeRules(all.Group("").Rules)
	return err != nil || slices.ContainsFunc(common, func(r acl.Spec) bool { return len(r.Deny) > 0 })
}

func (s *Service) gapsAt(all *directory.Users) (gaps []Gap) {
	common, _ := decodeRules(all.Group("").Rules) // an unreadable list admits nobody
	allowAll := slices.IndexFunc(common, allowsAllTopics)
	restricts := restrictsAll(all)
	for _, l := range s.Listeners {
		switch {
		case !l.UsesCluster && l.RuleFile == "" && restricts:
			gaps = append(gaps, Gap{l.Name,
				fmt.Sprintf("Listener %s has no access rules: those of the cluster do not apply there, so its clients may use every topic.", l.Name),
				`Add "- cluster: {}" to its authentication, or give it acl-rules.`})
		case !l.UsesCluster || l.RuleFile == "":
		case defaultOf(all) == "allow" && l.Rules.FileDeniesByDefault():
			gaps = append(gaps, Gap{l.Name,
				fmt.Sprintf("The rule file %s no longer protects the topics that it does not name: the cluster's default, allow, replaces its own.", l.RuleFile),
				"Run shoal rule default auto."})
		case allowAll >= 0:
			gaps = append(gaps, Gap{l.Name,
				fmt.Sprintf("The rule file %s no longer protects its topics: the cluster's rule %d for everybody allows #, and comes first.", l.RuleFile, allowAll+1),
				fmt.Sprintf("Run shoal rule remove %d, or move that rule into the file.", allowAll+1)})
		}
	}
	return gaps
}

// allowsAllTopics reports whether a rule allows an action on every topic, without a condition.
func allowsAllTopics(r acl.Spec) bool {
	return slices.Contains(r.Topics, "#") && reflect.DeepEqual(r, acl.Spec{Allow: r.Allow, Topics: r.Topics})
}

// gapCheckInterval is how soon LogGaps notices a gap that a changed file has opened.
const gapCheckInterval = 30 * time.Second

// LogGaps warns of each gap when it opens, until ctx ends.
func (s *Service) LogGaps(ctx context.Context, log *slog.Logger) {
	var logged []Gap
	for ctx.Err() == nil {
		changed := s.Logins.Cluster.UsersChanged()
		gaps := s.Gaps()
		for _, g := range gaps {
			if !slices.Contains(logged, g) {
				log.Warn("access rules are bypassed", "listener", g.Listener, "reason", g.Summary, "remedy", g.Action)
			}
		}
		logged = gaps
		select {
		case <-changed:
		case <-task.NextBeat(gapCheckInterval):
		case <-ctx.Done():
		}
	}
}
