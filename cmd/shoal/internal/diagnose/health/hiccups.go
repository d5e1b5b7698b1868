package health

import (
	"fmt"
	"slices"
	"time"
)

// This file tells of nodes that could not serve for a moment, and of those that a processor limit holds back.

const (
	// A node is listed if it is throttled in someThrottling of all periods. With muchThrottling its clients wait noticeably.
	someThrottling, muchThrottling = 0.25, 0.75
	// throttlePeriod is the usual period of a control group's quota.
	throttlePeriod = 100 * time.Millisecond
)

// Hiccups sums up the times of the last hour in which a node had no lease.
type Hiccups struct {
	Count int
	// FirstAgo is how long ago the first began, and LastAgo the last ended.
	Longest, FirstAgo, LastAgo time.Duration
	// IsLate: the process did not run for much of the longest. HasClosed: it has closed all its clients in one.
	IsLate, HasClosed bool `json:",omitempty"`
	// WasFenced: it has come back to its clients after it was counted as down. Closed counts those that had to reconnect.
	WasFenced bool `json:",omitempty"`
	Closed    int  `json:",omitempty"`
}

// Add adds one that is newer than the others.
func (h *Hiccups) Add(ago, length time.Duration, isLate, hasClosed bool) {
	h.Count, h.FirstAgo, h.LastAgo, h.HasClosed = h.Count+1, max(h.FirstAgo, ago+length), ago, h.HasClosed || hasClosed
	if length > h.Longest {
		h.Longest, h.IsLate = length, isLate
	}
}

// hiccups makes one problem of all. The nodes that did not run are the cause if there are any, so they come first.
func hiccups(f *Facts) []Problem {
	var p Problem
	var all Hiccups
	var late []string
	for _, n := range f.Nodes {
		h := n.Hiccups
		if h.Count == 0 {
			continue
		}
		for _, other := range f.Nodes {
			if other.Hiccups.LastAgo > h.FirstAgo { // these cannot be one pause
				h.Count = max(h.Count, n.Hiccups.Count+other.Hiccups.Count)
			}
		}
		if all.Count == 0 || h.LastAgo < all.LastAgo {
			all.LastAgo = h.LastAgo
		}
		all.Count, all.Longest = max(all.Count, h.Count), max(all.Longest, h.Longest)
		all.HasClosed, all.WasFenced, all.Closed = all.HasClosed || h.HasClosed, all.WasFenced || h.WasFenced, all.Closed+h.Closed
		p.began(n.Time.Add(-h.FirstAgo))
		if !h.IsLate {
			p.hits(node(n.Node))
			continue
		}
		p.Affected, late = slices.Insert(p.Affected, len(late), node(n.Node)), append(late, n.Node)
	}
	if all.Count == 0 {
		return nil
	}
	when, clients := fmt.Sprintf("for %s, until %s ago", Span(all.Longest), Span(all.LastAgo)), "Clients stayed connected."
	if all.Count > 1 {
		when = fmt.Sprintf("%d times in the last hour, for up to %s, last %s ago", all.Count, Span(all.Longest), Span(all.LastAgo))
		if len(p.Affected) > 1 { // their pauses may be the same ones, or others
			when = "at least " + when
		}
	}
	switch {
	case all.HasClosed:
		clients = "Clients had to reconnect."
	case all.Closed > 0:
		clients = fmt.Sprintf("Clients stayed connected, except %d that had to reconnect.", all.Closed)
	}
	if all.WasFenced {
		clients += " Other nodes may have gone on meanwhile, so subscribers with a clean session or QoS 0 may have missed messages."
	}
	cause := "There was no contact with the majority."
	p.Action = "If you did not stop nodes then, check the network between them."
	if len(late) > 0 {
		cause = fmt.Sprintf("The process of node %s was paused, or short of processor time.", late[0])
		p.Action = "Check the processor limit, and whether its machine is overloaded or gets paused, as for a snapshot."
	}
	p.Summary = fmt.Sprintf("Service paused at %s %s. %s %s", p.whom(), when, cause, clients)
	return []Problem{p}
}

func throttledNode(n *NodeFacts) *Problem {
	if n.Throttled < someThrottling {
		return nil
	}
	p := &Problem{
		Summary: fmt.Sprintf("Node %s has run into its processor limit for %.0f %% of the last minute.", n.Node, 100*n.Throttled),
		Action:  "Raise or remove the limit (in Kubernetes, resources.limits.cpu). Its clients wait whenever it is held back.",
	}
	if n.Throttled >= muchThrottling {
		p.Severity = Warning
	}
	return p
}

// ThrottleTrend follows the counters of a processor limit. The zero value is ready. It is not safe for concurrent use.
type ThrottleTrend struct{ samples []throttleSample }

type throttleSample struct {
	at                 time.Time
	periods, throttled uint64
}

// Observe takes how many periods the process has run in, and in how many it was held back. It returns NodeFacts.Throttled.
func (t *ThrottleTrend) Observe(periods, throttled uint64, now time.Time) float64 {
	if n := len(t.samples); n == 0 || now.Sub(t.samples[n-1].at) >= diskSampleGap {
		t.samples = append(t.samples, throttleSample{now, periods, throttled})
	}
	for len(t.samples) > 1 && now.Sub(t.samples[1].at) >= Window {
		t.samples = t.samples[1:]
	}
	first := t.samples[0]
	if periods < first.periods || throttled < first.throttled { // the process is in another group now
		t.samples = nil
		return 0
	}
	// The kernel counts no periods in which the process sleeps, and a start must not look like a whole minute.
	all := max(periods-first.periods, uint64(max(now.Sub(first.at), Window)/throttlePeriod))
	return float64(throttled-first.throttled) / float64(all)
}
