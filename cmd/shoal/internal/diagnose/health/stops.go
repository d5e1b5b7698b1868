package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// This file reports the queues that stop their publishers, or will.

const (
	// lastingWait is how long publishers must have waited for a queue with the policy block. Shorter waits are its purpose.
	lastingWait = 5 * time.Second
	// longAbsence is how long a client must be offline before a stop that is days away needs action. Restarts take less.
	longAbsence = time.Hour
)

// Wait says that publishers of a node wait for a subscriber's full queue.
type Wait struct {
	Subscriber string
	For        time.Duration
	// Refusable is a publisher with MQTT 5 whose messages for other queues wait too.
	Refusable string `json:",omitempty"`
}

func stoppedPublishers(f *Facts) []Problem {
	var p Problem
	var all []Queue
	led, _ := f.leaders()
	for _, s := range led {
		all, p.MoreAffected = append(all, s.Stopping.Named...), p.MoreAffected+s.Stopping.Count-len(s.Stopping.Named)
	}
	if len(all) == 0 {
		return blockedPublishers(f)
	}
	slices.SortStableFunc(all, func(a, b Queue) int { return cmp.Compare(b.Size, a.Size) })
	for _, q := range all {
		p.hits(owner(q.Client))
	}
	q, whose := all[0], "Its publishers"
	if q.StopsOwnUser {
		whose = "Its publishers of the same user"
	}
	p.Summary = fmt.Sprintf("The queue has no room for %s (%s). %s %s, and has %s queued. %s wait.",
		p.whom(), q.Limit, p.firstOf(), q.presence(), count(q.Messages, "message"), whose)
	p.Action = freeingAction(&p, q) + refusingAdvice(f, &p)
	return []Problem{p}
}

// blockedPublishers finds the queues with the policy block that no shard reports as full: those of clean sessions.
func blockedPublishers(f *Facts) []Problem {
	p := Problem{Severity: Warning}
	isFull := map[string]bool{}
	led, _ := f.leaders()
	for _, s := range led {
		for _, q := range s.Full.Named {
			isFull[q.Client] = true
		}
	}
	for _, n := range f.Nodes {
		for _, w := range n.Waits {
			if w.For >= lastingWait && !isFull[w.Subscriber] {
				p.hits(owner(w.Subscriber))
				p.began(f.Time.Add(-w.For))
			}
		}
	}
	if len(p.Affected) == 0 {
		return nil
	}
	p.Summary = fmt.Sprintf("Publishers wait for the full queue of %s.", p.whom())
	p.Action = fmt.Sprintf("Let the client read. To free its publishers now, delete its session with its messages: `shoal session delete %s`.", nameOrPlaceholder(p.Affected[0].Name)) +
		refusingAdvice(f, &p)
	return []Problem{p}
}

// refusingAdvice names the limit for a publisher that waits for a queue of p and has messages for other queues, "" if there is none.
func refusingAdvice(f *Facts, p *Problem) string {
	for _, n := range f.Nodes {
		for _, w := range n.Waits {
			if w.Refusable != "" && (p.MoreAffected > 0 || slices.Contains(p.Affected, owner(w.Subscriber))) {
				return fmt.Sprintf(" The messages of %q for other queues wait too. If it checks Reason Codes, give its user the limit `when-stopped: refuse`.", w.Refusable)
			}
		}
	}
	return ""
}

// isWaitedFor reports whether publishers wait for the full queue of a client or connector now.
func (f *Facts) isWaitedFor(who Party) bool {
	return slices.ContainsFunc(f.Nodes, func(n *NodeFacts) bool {
		return slices.ContainsFunc(n.Waits, func(w Wait) bool { return owner(w.Subscriber) == who })
	})
}

func (q *Queue) presence() string {
	if owner(q.Client).Kind == "connector" {
		return "is behind"
	}
	if q.Away == 0 {
		return "is connected"
	}
	return "has been offline for " + Span(q.Away)
}

// freeingAction names the command that frees the publishers of the queues of p, of which q is the first.
func freeingAction(p *Problem, q Queue) string {
	room := "enlarge the smallest disk or raise " + diskLimit
	if q.Limit != diskLimit && !strings.Contains(q.Limit, " of history ") {
		room = "raise memory-limit or " + totalLimit
	}
	switch first := p.Affected[0]; {
	case first.Kind == "connector":
		return fmt.Sprintf("Find out why the connector falls behind (`shoal connector show %s`), or %s. To free its publishers now, let it drop its oldest messages: "+
			"`shoal connector edit %[1]s --set queue-overflow=drop-oldest`, or set that in its file.", first.Name, room)
	case len(distinct(p.Affected))+p.MoreAffected > maxAffected && !q.StopsOwnUser:
		return "Let the clients read, or " + room + ". To free their publishers now: `shoal session limit --all --queue-overflow drop-oldest`. " +
			"Then every offline session may lose its oldest messages, also one that stops nobody. To spare other users, write --user NAME for --all."
	case q.Away > 0:
		return fmt.Sprintf("Let the client read, or %s. To free its publishers now, let it drop its oldest messages: `shoal session limit %s --queue-overflow drop-oldest`. "+
			"If it is gone for good, delete its session with its messages: `shoal session delete %[2]s`.", room, nameOrPlaceholder(first.Name))
	default:
		return fmt.Sprintf("Let the client read, or %s. If it is gone for good, delete its session with its messages: `shoal session delete %s`.", room, nameOrPlaceholder(first.Name))
	}
}

// isStopping reports whether publishers_stopped names a client.
func (f *Facts) isStopping(client string) bool {
	led, _ := f.leaders()
	return slices.ContainsFunc(led, func(s *ShardFacts) bool {
		return slices.ContainsFunc(s.Stopping.Named, func(q Queue) bool { return q.Client == client })
	})
}

// describeComingStop completes the problem of a filling queue whose publishers will be stopped.
func describeComingStop(p *Problem, q Queue) {
	p.Summary += fmt.Sprintf(" %s %s. Its publishers will then wait.", p.firstOf(), q.presence())
	p.Action = freeingAction(p, q)
	if q.IsFarAhead && q.Away < longAbsence {
		p.Severity = Notice
	}
}

func inheritedQueues(f *Facts) []Problem {
	var p Problem
	led, _ := f.leaders()
	for _, s := range led {
		for _, q := range s.Inherited.Named {
			p.hits(owner(q.Client))
		}
		p.MoreAffected += s.Inherited.Count - len(s.Inherited.Named)
	}
	if len(p.Affected) == 0 {
		return nil
	}
	p.Summary = fmt.Sprintf("The queue of %s drops its oldest messages when it has no room, and stops no publisher. "+
		"It was full when auto became the default of queue-overflow, or its user is removed or may not read it.", p.whom())
	p.Action = fmt.Sprintf("Let the client empty it, delete its session, or decide: `shoal session limit %s --queue-overflow auto` stops its publishers instead, and `--queue-overflow drop-oldest` keeps this.",
		nameOrPlaceholder(p.Affected[0].Name))
	if first := p.Affected[0]; first.Kind == "connector" {
		p.Action = fmt.Sprintf("Let the connector catch up, or decide: `shoal connector edit %s --set queue-overflow=auto` stops its publishers instead.", first.Name)
	}
	return []Problem{p}
}

// nameOrPlaceholder returns a client's name for a command that an operator may paste into a shell. A name that needs quotes is left out.
func nameOrPlaceholder(name string) string {
	if value.ShellWord(name) == name {
		return name
	}
	return "CLIENT"
}
