// Package losses adds up the lost messages of the whole cluster. The list of drops, the traffic figures and shoal top
// all read it, so they agree.
//
// Each loss is counted in exactly one Source: a shard, which stores its counters, or a running node. A Ledger on each
// node follows the counters of all sources. When it first sees a source, it asks for its past, so a node that has just
// started knows as much as the others.
//
// A node that crashes cannot count the messages that were only in its memory. A CrashRecord therefore saves their
// number while the node runs, and reports it after the crash.
package losses

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// Window is how long a Ledger remembers when messages were lost.
	Window = time.Hour
	// resolution is the span within which the events of a counter are merged, which bounds their number.
	resolution = 5 * time.Second
)

// IsLoss reports whether the reason of a dropped copy means that the message is lost.
func IsLoss(reason string) bool { return reason != "passed_on" }

// Source has the counters of one place.
type Source struct {
	// Where is "client", "cluster" or the name of a shard, whose leader is Node.
	Node, Where string
	// Run differs for each process of a node. It is 0 for a shard, and if the node is too old to tell.
	Run int64 `json:",omitempty"`
	// Counts are by reason.
	Counts map[string]uint64 `json:",omitempty"`
	// Past is the recent part of Counts, if that was asked for.
	Past []PastLoss `json:",omitempty"`
}

// PastLoss says how long ago messages were lost.
type PastLoss struct {
	Ago      time.Duration
	Reason   string
	Messages uint64
}

// Event says that messages were lost between From and Time.
type Event struct {
	From, Time time.Time
	Node       string
	Messages   uint64
}

// Until returns how many of the messages were lost up to a time, assuming a steady rate.
func (e Event) Until(t time.Time) uint64 {
	switch {
	case !t.Before(e.Time):
		return e.Messages
	case !t.After(e.From):
		return 0
	}
	return uint64(float64(e.Messages) * t.Sub(e.From).Seconds() / e.Time.Sub(e.From).Seconds())
}

// Total is one counter of a Source.
type Total struct {
	Node, Where, Reason string
	Messages, LastHour  uint64
}

// Ledger follows the losses of the cluster. Safe for concurrent use.
type Ledger struct {
	// Read returns the sources that answer, and the shards that do not.
	Read func(ctx context.Context, withPast bool) (sources []Source, missing []string, err error)

	mu       sync.Mutex // guards accounts
	accounts map[sourceKey]*account
}

// sourceKey has no node for a shard, whose counters move with its leader.
type sourceKey struct{ node, where string }

func (s *Source) isShard() bool { return strings.HasPrefix(s.Where, "shard-") }

func (s *Source) key() sourceKey {
	if s.isShard() {
		return sourceKey{where: s.Where}
	}
	return sourceKey{s.Node, s.Where}
}

// account is what a Ledger knows of a Source. Its maps are by reason.
type account struct {
	node   string
	run    int64
	seen   time.Time
	counts map[string]uint64
	events map[string][]Event
}

// Refresh reads the counters, and returns those that are not 0. A source that does not answer is there with what it
// said last, for one Window.
func (l *Ledger) Refresh(ctx context.Context) (totals []Total, missing []string, err error) {
	sources, missing, err := l.Read(ctx, false)
	if err == nil && slices.ContainsFunc(sources, l.needsPast) {
		sources, missing, err = l.Read(ctx, true)
	}
	if err != nil {
		return nil, nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	for i := range sources {
		l.observe(&sources[i], now)
	}
	maps.DeleteFunc(l.accounts, func(_ sourceKey, a *account) bool { return now.Sub(a.seen) > Window })
	for key, a := range l.accounts {
		for reason, count := range a.counts {
			a.events[reason] = slices.DeleteFunc(a.events[reason], func(e Event) bool { return now.Sub(e.Time) > Window })
			t := Total{Node: a.node, Where: key.where, Reason: reason}
			for _, e := range a.events[reason] {
				t.LastHour += e.Messages
			}
			if t.Messages = max(count, t.LastHour); t.Messages > 0 { // an earlier process may have lost some
				totals = append(totals, t)
			}
		}
	}
	slices.SortFunc(totals, func(a, b Total) int {
		return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Where, b.Where), cmp.Compare(a.Reason, b.Reason))
	})
	return totals, missing, nil
}

func (l *Ledger) needsPast(s Source) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(s.Counts) > 0 && l.accounts[s.key()] == nil
}

// observe records by how much the counters of a source have grown. mu is held.
func (l *Ledger) observe(s *Source, now time.Time) {
	a := l.accounts[s.key()]
	switch {
	case a == nil:
		a = &account{node: s.Node, counts: map[string]uint64{}, events: map[string][]Event{}}
		maps.Copy(a.counts, s.Counts)
		for _, p := range s.Past {
			at := now.Add(-max(p.Ago, 0))
			a.add(p.Reason, p.Messages, at, at)
		}
		if l.accounts == nil {
			l.accounts = map[sourceKey]*account{}
		}
		l.accounts[s.key()] = a
	case a.hasRestarted(s):
		for reason := range a.counts {
			a.counts[reason] = 0
		}
	}
	from := a.seen
	a.node, a.run, a.seen = s.Node, s.Run, now
	for reason, count := range s.Counts {
		if known := a.counts[reason]; count > known { // a lower count is a late answer, or that of a former leader
			a.add(reason, count-known, from, now)
			a.counts[reason] = count
		}
	}
}

// hasRestarted reports whether the counters of s began again at 0.
func (a *account) hasRestarted(s *Source) bool {
	if s.isShard() || a.run != 0 && s.Run != 0 {
		return a.run != s.Run
	}
	for reason, count := range a.counts {
		if s.Counts[reason] < count {
			return true
		}
	}
	return false
}

func (a *account) add(reason string, messages uint64, from, at time.Time) {
	list := a.events[reason]
	if last := len(list) - 1; last >= 0 && at.Sub(list[last].From) < resolution {
		list[last].Messages += messages
		list[last].Time = at
		return
	}
	a.events[reason] = append(list, Event{from, at, a.node, messages})
}

// PastOf returns the Past for a source of this process.
func (l *Ledger) PastOf(s Source) (past []PastLoss) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := cmp.Or(l.accounts[s.key()], &account{})
	for reason, count := range s.Counts {
		for _, e := range a.events[reason] {
			past = append(past, PastLoss{time.Since(e.Time), reason, e.Messages})
		}
		if known := a.counts[reason]; count > known {
			past = append(past, PastLoss{0, reason, count - known})
		}
	}
	return past
}

// Events returns the losses that Refresh has found, the oldest first: those of one node, or all for "".
func (l *Ledger) Events(node string) (list []Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, a := range l.accounts {
		for reason, events := range a.events {
			if IsLoss(reason) {
				list = append(list, events...)
			}
		}
	}
	list = slices.DeleteFunc(list, func(e Event) bool { return node != "" && e.Node != node || time.Since(e.Time) > Window })
	slices.SortFunc(list, func(a, b Event) int { return a.Time.Compare(b.Time) })
	return list
}
