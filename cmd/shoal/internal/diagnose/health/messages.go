package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// manyMessages is how many messages of one session make a warning of what a client may have meant: so many lost in a
// minute, or waiting behind one that does not move.
const manyMessages = 1000

// bySize is a Severity in lossCauses: a notice, or a warning if a session loses manyMessages a minute.
const bySize Severity = "by size"

// lossCauses explains why messages are lost, apart from limits. What somebody has asked for is only a notice.
var lossCauses = map[string]struct {
	severity    Severity
	why, action string
}{
	"not_authorized":    {Warning, "the access rules deny the delivery", "Allow the client to read these topics (`shoal rule check`, or your HTTP back end if it decides about topics), or narrow its subscriptions."},
	"packet_too_large":  {Warning, "they exceed the client's Maximum Packet Size", "Raise the Maximum Packet Size in the client, or publish smaller messages."},
	"no_member":         {Warning, "a Shared Subscription had no member to take them", "Keep a member with a persistent session subscribed, and check its access rules."},
	"refused_by_target": {Warning, "a node or shard had no room for them", "Look for full queues and disks, and check max-retained-messages."},
	"missing":           {Warning, "no replica could read them, and an operator has skipped them", "Check the disks, and what else writes to the data directories."},
	"history_overtaken": {Warning, "a history had removed them before they were read", "Let the reader connect sooner or read faster, or raise the history's limits (`shoal history change`)."},
	"cut":               {Notice, "an operator has cut the queue, or erased them", "The log of the node that was asked says who it was."},
	"expired":           {Notice, "the Message Expiry Interval passed", "If they are needed, let the client connect sooner, or lengthen the interval: at the publisher, or in message-expiry."},
	"session_ended":     {bySize, "the session expired, was deleted, or was replaced by Clean Start", "Nothing, if an operator has removed the session or its connector. Otherwise, if they are needed, connect without Clean Start and with a longer Session Expiry Interval."},
	RefusedByClient:     {bySize, "the client answered them with an error", "Look for the cause in the client. What it refuses is not sent again, so let it disconnect while it cannot work."},
}

// RefusedByClient is the cause of messages that a client has answered with an error.
const RefusedByClient = "refused_by_client"

func isLimit(cause string) bool { return strings.HasPrefix(cause, "max-") || cause == filesLimit }

// replicaLosses are the losses of one cause that one replica or node knows.
type replicaLosses struct {
	list     []Loss
	messages uint64
	time     time.Time // to which the ages refer
}

// recentLosses returns the selected losses by cause and by who has counted them. A replica that has restarted or lags
// knows only a part, so the one that knows most counts.
func (f *Facts) recentLosses(selects func(Loss) bool) map[string]map[Party]replicaLosses {
	clocks := map[string]time.Duration{}
	for _, n := range f.Nodes {
		for _, s := range n.Shards {
			clocks[s.Shard] = max(clocks[s.Shard], s.Clock)
		}
	}
	best := map[string]map[Party]replicaLosses{}
	for _, n := range f.Nodes {
		add := func(place Party, losses []Loss, lag time.Duration) {
			own := map[string]replicaLosses{}
			for _, l := range losses {
				if l.LastAgo+lag >= Window || !selects(l) { // a replica may be applying an old part of the log
					continue
				}
				x := replicaLosses{append(own[l.Cause].list, l), own[l.Cause].messages + l.Messages, n.Time.Add(-lag)}
				if own[l.Cause] = x; best[l.Cause] == nil {
					best[l.Cause] = map[Party]replicaLosses{}
				}
				if x.messages > best[l.Cause][place].messages {
					best[l.Cause][place] = x
				}
			}
		}
		add(node(n.Node), n.Rejections, 0)
		for _, s := range n.Shards {
			add(Party{"shard", s.Shard}, s.Losses, clocks[s.Shard]-s.Clock)
		}
	}
	return best
}

func lostMessages(f *Facts) (list []Problem) {
	byCause := f.recentLosses(func(l Loss) bool { return !isLimit(l.Cause) || !f.isStalled(l.Client) })
	for _, cause := range sortedKeys(byCause) {
		list = append(list, lossProblem(cause, byCause[cause]))
	}
	return list
}

func lossProblem(cause string, byPlace map[Party]replicaLosses) Problem {
	known := lossCauses[cause]
	p := Problem{subject: cause, Severity: known.severity, Action: cmp.Or(known.action, "`shoal cluster drops` counts the losses.")}
	var named []Loss
	var unnamed []Party
	var messages uint64
	for _, place := range slices.SortedFunc(maps.Keys(byPlace), func(a, b Party) int { return cmp.Compare(a.String(), b.String()) }) {
		x := byPlace[place]
		messages += x.messages
		for _, l := range x.list {
			if p.began(x.time.Add(-l.FirstAgo)); l.Client != "" {
				named = append(named, l)
			} else {
				unnamed = append(unnamed, place)
			}
		}
	}
	slices.SortStableFunc(named, func(a, b Loss) int {
		return cmp.Or(cmp.Compare(b.PerMinute, a.PerMinute), cmp.Compare(b.Messages, a.Messages))
	})
	if p.Severity == bySize {
		if p.Severity = Notice; len(named) > 0 && named[0].PerMinute >= manyMessages {
			p.Severity = Warning
		}
	}
	for _, l := range named {
		p.hits(owner(l.Client))
	}
	p.Affected = append(p.Affected, unnamed...)
	whom, why := "for "+p.whom(), cmp.Or(known.why, cause)
	if len(named) == 0 {
		whom = "in " + p.whom()
	} else if len(unnamed) > 0 {
		whom = fmt.Sprintf("for %v and others", p.Affected[0])
	}
	if cause == "session_ended" && len(named) > 0 && strings.HasPrefix(named[0].Client, "$leftover/") {
		why, p.Action = "their Shared Subscription had no members any more, or the session was deleted", lossCauses["no_member"].action
	}
	if cause == "session_ended" && len(named) > 0 && owner(named[0].Client).Kind == "connector" {
		why = "the connector or the session was deleted"
	}
	if isLimit(cause) {
		why, p.Action = "the queue was full ("+cause+")", queueAction(p.Affected[0], cause)
	}
	p.Summary = fmt.Sprintf("%s lost %s: %s.", count(messages, "message"), whom, why)
	return p
}

// isRoutine reports whether dropping for a reason is a part of normal operation. NodeFacts.Rejections has the refusals,
// and NodeFacts.Tenants the tenants at a limit.
func isRoutine(reason string) bool {
	return slices.Contains([]string{"connection_closed", "connection_ended", "session_detached", "expired", "passed_on", "not_authorized", "tenant_limit", RefusedByClient}, reason)
}

// nodeFailures makes one problem of the failures that nodes have counted, and describes their reasons.
func nodeFailures(f *Facts, of func(*NodeFacts) []Loss) (p Problem, messages uint64, reasons []string) {
	for _, n := range f.Nodes {
		for _, l := range of(n) {
			messages, reasons = messages+l.Messages, append(reasons, l.Cause)
			p.began(n.Time.Add(-l.FirstAgo))
			p.hits(node(n.Node))
		}
	}
	slices.Sort(reasons)
	return p, messages, slices.Compact(reasons)
}

func droppedMessages(f *Facts) []Problem {
	p, messages, reasons := nodeFailures(f, func(n *NodeFacts) []Loss { return n.Dropped })
	if messages == 0 {
		return nil
	}
	var losers []Party
	for _, n := range f.Nodes {
		for _, client := range n.Losers {
			losers = append(losers, owner(client))
		}
	}
	p.Affected = append(losers, p.Affected...)
	p.Summary = fmt.Sprintf("%s dropped on the way to subscribers (%s).", count(messages, "message"), strings.Join(reasons, ", "))
	p.Action = "`shoal cluster drops` has the reasons. A subscriber that must get everything needs QoS 1 and a persistent session."
	if slices.Equal(reasons, []string{"leader_moved"}) { // QoS 0 allows it, and planned moves cause it
		p.Severity = Notice
	}
	return []Problem{p}
}

func refusedPublishes(f *Facts) []Problem {
	p, messages, reasons := nodeFailures(f, func(n *NodeFacts) []Loss { return n.Refused })
	if messages == 0 {
		return nil
	}
	p.Summary = fmt.Sprintf("%s refused or not retained because of a limit (%s).", count(messages, "message"), strings.Join(reasons, ", "))
	p.Action = "`shoal trace` shows the publishers. Raise max-payload-bytes for too_large and the limits of retained messages for retain_full; for no_space, free disk space, or the queue that publishers_stopped names."
	return []Problem{p}
}

// clientProblem makes one problem of the clients that nodes name. The worst comes first, and all has their sums and its example.
func clientProblem(f *Facts, of func(*NodeFacts) Clients) (p Problem, all Clients) {
	var named []string
	messages, examples := map[string]uint64{}, map[string]string{}
	for _, n := range f.Nodes {
		c := of(n)
		named = append(named, c.Named...)
		for i, n := range c.NamedMessages {
			messages[c.Named[i]] += n
		}
		if len(c.Named) > 0 {
			examples[c.Named[0]] = cmp.Or(examples[c.Named[0]], c.Example)
		}
		p.began(c.Since)
		p.MoreAffected += c.Count - len(c.Named)
		all = Clients{Count: all.Count + c.Count, Messages: all.Messages + c.Messages, Example: cmp.Or(all.Example, c.Example)}
	}
	slices.SortStableFunc(named, func(a, b string) int { return cmp.Compare(messages[b], messages[a]) })
	for _, client := range named {
		p.hits(owner(client))
	}
	if len(named) > 0 {
		all.Example = cmp.Or(examples[named[0]], all.Example)
	}
	return p, all
}

func deniedPublishes(f *Facts) []Problem {
	p, all := clientProblem(f, func(n *NodeFacts) Clients { return n.Denied })
	if all.Count == 0 {
		return nil
	}
	p.Summary = fmt.Sprintf("%s from %s denied, for example %s.", count(all.Messages, "message"), p.whom(), all.Example)
	p.Action = "Correct the client or the access rules. `shoal client list --denied` lists the clients, and `shoal rule check` names the rule. " +
		"If your HTTP back end decides about topics, `shoal explain` names its answer."
	return []Problem{p}
}

// IsOngoing reports whether a series of events still goes on. A device that sends rarely is given two of its intervals.
func IsOngoing(first, last time.Time, events uint64, now time.Time) bool {
	return now.Sub(last) < max(Window, 2*last.Sub(first)/time.Duration(max(events, 2)-1))
}
