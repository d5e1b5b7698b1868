package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/session"
)

// The keys of the limits that all queues share.
const (
	totalLimit = "max-total-queued-messages"
	diskLimit  = "max-backlog-bytes"
	filesLimit = "memory-limit"
)

// queueAction says what to do about a queue that reaches a limit.
func queueAction(who Party, limit string) string {
	_, history, isOfHistory := strings.Cut(limit, " of history ") // as the shard's leader names it
	switch {
	case isOfHistory:
		return fmt.Sprintf("Let the reader catch up, or give the history more room (`shoal history show %s`).", history)
	case limit == diskLimit:
		return "Let the long queues be read (`shoal top`), cut them (`shoal queue cut`), enlarge the smallest disk, or raise " + limit + " if it is set."
	case limit == filesLimit:
		return "Let the long queues be read (`shoal top`), cut them (`shoal queue cut`), or raise " + limit + ". It bounds the number of files, so a larger disk does not help."
	case limit == totalLimit:
		return "Let the clients with long queues read (`shoal top`), delete their sessions, or raise memory-limit or " + limit + "."
	case who.Kind == "connector":
		return fmt.Sprintf("Find out why the connector falls behind (`shoal connector show %s`), or raise its %s.", who.Name, limit)
	}
	return "Let the client connect and read, delete its session (`shoal session delete`), or raise " + limit + ". An offline session gets a new limit from `shoal session limit`. If that has not been used for it, `shoal apply` can change its stored limits too."
}

// lowLimitAction is for a session that has kept the limit of its last connect.
func lowLimitAction(q Queue) string {
	given, value := fmt.Sprint(q.Settings), fmt.Sprint(q.Settings)
	if q.Settings == 0 {
		given, value = "no limit", "auto"
	}
	return fmt.Sprintf("The offline session of %q still has the %s %d, while the settings now give %s: run `shoal session limit CLIENT --%s %s`, or use --user or --all.",
		q.Client, q.Limit, q.Has, given, q.Limit, value)
}

// queueProblem makes one problem of the queues in a list of each shard. describe gets the most urgent one.
func queueProblem(f *Facts, of func(*ShardFacts) Queues, describe func(whose string, first Queue) string) []Problem {
	var p Problem
	var all []Queue
	led, _ := f.leaders()
	for _, s := range led {
		q := of(s)
		all = append(all, q.Named...)
		p.MoreAffected += q.Count - len(q.Named)
	}
	if all = slices.DeleteFunc(all, func(q Queue) bool { return f.isStalled(q.Client) && !q.WillStop || f.isStopping(q.Client) }); len(all) == 0 {
		return nil
	}
	slices.SortStableFunc(all, func(a, b Queue) int { return cmp.Compare(a.Left, b.Left) })
	for _, q := range all {
		p.hits(owner(q.Client))
	}
	p.Summary, p.Action = describe(p.whom(), all[0]), queueAction(p.Affected[0], all[0].Limit)
	if i := slices.IndexFunc(all, func(q Queue) bool { return q.Has > 0 }); i >= 0 {
		p.Action = lowLimitAction(all[i])
	}
	if all[0].WillStop {
		describeComingStop(&p, all[0])
	}
	if slices.ContainsFunc(all, func(q Queue) bool { return !q.IsFarAhead || q.Away >= longAbsence }) {
		p.Severity = Warning
	}
	if all[0].Limit == totalLimit { // a shard names only its longest queue
		p.Action += " All queues share this limit, so more clients than these may be affected."
	}
	return []Problem{p}
}

func fullQueues(f *Facts) []Problem {
	list := queueProblem(f, func(s *ShardFacts) Queues { return s.Full }, func(whose string, q Queue) string {
		return fmt.Sprintf("The queue is full for %s (%s).", whose, q.Limit)
	})
	for i := range list {
		p := &list[i]
		if k := slices.IndexFunc(p.Affected, f.isWaitedFor); k >= 0 {
			p.Summary += fmt.Sprintf(" Publishers wait for %v.", p.Affected[k])
			p.Action += refusingAdvice(f, p)
		} else {
			p.Summary += " Further messages cause losses, or their publishers wait."
		}
	}
	return list
}

func fillingQueues(f *Facts) []Problem {
	// The measurement is some seconds older than the losses.
	notLosing := func(s *ShardFacts) Queues {
		named := slices.DeleteFunc(slices.Clone(s.Filling.Named), func(q Queue) bool {
			return slices.ContainsFunc(s.Losses, func(l Loss) bool { return l.Client == q.Client && (isLimit(l.Cause) || l.Cause == "history_overtaken") })
		})
		return Queues{named, s.Filling.Count - len(s.Filling.Named) + len(named)}
	}
	filling := queueProblem(f, notLosing, func(whose string, q Queue) string {
		return fmt.Sprintf("Messages pile up for %s. A queue will be full in about %s (%s).", whose, Span(q.Left), q.Limit)
	})
	outdated := queueProblem(f, func(s *ShardFacts) Queues { return s.Outdated }, func(whose string, q Queue) string {
		return fmt.Sprintf("The queue is at least half full for %s, and has a lower %s than the settings.", whose, q.Limit)
	})
	return append(filling, outdated...)
}

func heldQueues(f *Facts) []Problem {
	p, all := clientProblem(f, func(n *NodeFacts) Clients { return n.Held })
	if all.Count == 0 {
		return nil
	}
	p.Summary = fmt.Sprintf("The access rules keep %s from reading what is queued. The messages wait.", p.whom())
	p.Action = "Allow the client to subscribe (`shoal rule check`, `shoal rule add`, or your HTTP back end if it decides about topics), or delete its session."
	return []Problem{p}
}

func (f *Facts) longestBacklog() *Backlog {
	var longest Backlog
	consider := func(b Backlog) {
		if b.Queued > longest.Queued {
			if b.Client == longest.Client {
				b.FullInSeconds = longest.FullInSeconds
			}
			longest = b
		}
	}
	led, _ := f.leaders()
	for _, s := range led {
		consider(s.Longest)
	}
	for _, n := range f.Nodes {
		for _, c := range n.Connectors { // the shard leaves out a queue that is all in flight
			consider(Backlog{Client: session.ConnectorPrefix + c.Name, Queued: c.Queued, Limit: c.MaxQueued})
		}
	}
	if longest.Queued == 0 {
		return nil
	}
	if f.isStopping(longest.Client) {
		longest.FullInSeconds = 0
	}
	if who := owner(longest.Client); who.Kind == "connector" {
		longest.Connector = who.Name
	}
	return &longest
}
