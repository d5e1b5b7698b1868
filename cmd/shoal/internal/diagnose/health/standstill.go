package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// The time that a queue has stood still outlasts a change of leader, but begins again if the client's node dies or its session
// moves to a new shard. Beside a warning, readers that may only wait for a batch are not listed.

// This file finds the queues that do not move, whatever the cause. Where a cause is known, its kind reports the queue.

// Readers names the worst of Count clients that do not take their messages.
type Readers struct {
	Named []Reader
	Count int
}

// Reader is a client that does not take its messages.
type Reader struct {
	Client string
	// IsClean: its session is. Skips: it has answered later messages than the oldest.
	IsClean, Skips bool `json:",omitempty"`
	// Unsent are those of Messages that cannot be part of a batch for which it waits.
	Messages, Unsent uint64
	// For is how long its oldest message has not moved, or how long it is offline.
	For time.Duration
	// Topic and Age are those of the oldest message, if they are known.
	Topic string        `json:",omitempty"`
	Age   time.Duration `json:",omitempty"`
}

// needsAction reports whether a reader that stands still does more than wait for a batch.
func (r *Reader) needsAction() bool { return r.Skips || r.Unsent >= manyMessages }

// explained returns the clients whose queues wait for a known cause. unnamed counts more of them.
func (f *Facts) explained() (clients map[string]bool, unnamed int) {
	clients = map[string]bool{}
	for _, n := range f.Nodes {
		for _, client := range n.Held.Named {
			clients[client] = true
		}
		unnamed += n.Held.Count - len(n.Held.Named)
		for _, s := range n.Shards {
			for _, m := range s.Files.Missing {
				clients[m.Client] = true
			}
		}
	}
	return clients, unnamed
}

// readerProblem makes one problem of the readers that are not explained, and returns the worst. That is nil if there is none.
func readerProblem(f *Facts, lists []Readers, explained map[string]bool, unnamed int) (p Problem, worst *Reader) {
	var all []Reader
	for _, l := range lists {
		all, p.MoreAffected = append(all, l.Named...), p.MoreAffected+l.Count-len(l.Named)
	}
	all = slices.DeleteFunc(all, func(r Reader) bool { return explained[r.Client] })
	if len(all) == 0 || len(all)+p.MoreAffected <= unnamed {
		return p, nil
	}
	p.MoreAffected = max(p.MoreAffected-unnamed, 0)
	slices.SortStableFunc(all, func(a, b Reader) int { return cmp.Compare(b.Messages, a.Messages) })
	for _, r := range all {
		p.hits(owner(r.Client))
		p.began(f.Time.Add(-r.For))
	}
	return p, &all[0]
}

// needingAction leaves out the readers that may only wait for a batch. Each list has the worst first, so its unnamed ones
// count only if all named ones need action.
func needingAction(lists []Readers) (worst []Readers) {
	for _, l := range lists {
		named := slices.DeleteFunc(slices.Clone(l.Named), func(r Reader) bool { return !r.needsAction() })
		if len(named) < len(l.Named) {
			l = Readers{named, len(named)}
		}
		worst = append(worst, l)
	}
	return worst
}

func stalledQueues(f *Facts) []Problem {
	var lists []Readers
	led, _ := f.leaders()
	for _, s := range led {
		lists = append(lists, s.Stalled)
	}
	for _, n := range f.Nodes {
		lists = append(lists, n.Stalled)
	}
	explained, unnamed := f.explained()
	p, r := readerProblem(f, needingAction(lists), explained, unnamed)
	if r == nil {
		if p, r = readerProblem(f, lists, explained, unnamed); r == nil {
			return nil
		}
		p.Severity = Notice
	}
	oldest, others := "its oldest message", ""
	if r.Topic != "" {
		oldest += fmt.Sprintf(", on the topic %q,", r.Topic)
	}
	if r.Skips {
		others = ", although it has acknowledged later ones"
	}
	p.Summary = fmt.Sprintf("Messages stand still for %s. %s has not acknowledged %s for %s%s. Its queue has %s",
		p.whom(), p.firstOf(), oldest, Span(r.For), others, count(r.Messages, "message"))
	if r.Age > 0 {
		p.Summary += ", up to " + Span(r.Age) + " old"
	}
	p.Summary += "."
	p.Action = "Check the application. If it cannot handle that message (`shoal queue show CLIENT`), give it up with `shoal queue skip CLIENT --oldest`. Both need a persistent session."
	if r.IsClean {
		p.Action = "Check the application: it has to acknowledge every message. Its session is clean, so the queue is lost when it disconnects."
	}
	return []Problem{p}
}

func unreadQueues(f *Facts) []Problem {
	var lists []Readers
	explained, unnamed := f.explained()
	led, _ := f.leaders()
	for _, s := range led {
		lists = append(lists, s.Unread)
		for _, q := range slices.Concat(s.Full.Named, s.Filling.Named, s.Stopping.Named) {
			explained[q.Client] = true
		}
	}
	p, r := readerProblem(f, lists, explained, unnamed)
	if r == nil {
		return nil
	}
	p.Summary = fmt.Sprintf("Messages wait for %s. %s has been offline for %s, and its queue has %s.", p.whom(), p.firstOf(), Span(r.For), count(r.Messages, "message"))
	p.Action = "Start the client. If it is gone for good, delete its session (`shoal session delete`)."
	return []Problem{p}
}

// firstOf begins a sentence about the first party, after one with whom.
func (p *Problem) firstOf() string {
	if p.whom() == p.Affected[0].String() {
		return "It"
	}
	return "The first"
}
