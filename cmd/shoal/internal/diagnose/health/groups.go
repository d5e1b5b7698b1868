package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// This file finds the messages of Shared Subscriptions that must wait, or that keep moving.

// manyMembers is how many members must end at one message. Two may just have been stopped together.
const manyMembers = 3

// GroupFacts is what a node knows of Shared Subscriptions.
type GroupFacts struct {
	// Untaken has the leftover sessions that no connected member may take. Sent has the offline members that were sent messages
	// with QoS 2. The Example of both is a Shared Subscription.
	Untaken    Clients      `json:",omitzero"`
	Sent       Clients      `json:",omitzero"`
	Unanswered []Unanswered `json:",omitempty"`
}

// Unanswered is a message that was the oldest in flight when the connections of Clients ended. Sum is a checksum of its payload.
type Unanswered struct {
	Share, Topic string
	Sum          uint32
	Clients      []string
	LastAgo      time.Duration
}

// AddUnanswered adds a message, unless there are many already.
func (g *GroupFacts) AddUnanswered(u Unanswered) {
	if len(g.Unanswered) == maxAffected {
		return
	}
	u.Share, u.Topic, u.Clients = Clip(u.Share), Clip(u.Topic), slices.Clone(u.Clients)
	for i, client := range u.Clients {
		u.Clients[i] = Clip(client)
	}
	g.Unanswered = append(g.Unanswered, u)
}

func waitingGroups(f *Facts) (list []Problem) {
	if p, all := clientProblem(f, func(n *NodeFacts) Clients { return n.Groups.Untaken }); all.Count > 0 {
		p.subject = "untaken"
		p.Summary = fmt.Sprintf("No member with QoS 1 or 2 is connected to take %s that other members have left or may not read, for example in %q.", count(all.Messages, "message"), all.Example)
		p.Action = "Subscribe to the group with QoS 1 or 2, or delete the leftover session (`shoal session delete`)."
		list = append(list, p)
	}
	if p, all := clientProblem(f, func(n *NodeFacts) Clients { return n.Groups.Sent }); all.Count > 0 {
		p.subject = "sent"
		p.Summary = fmt.Sprintf("Offline members hold %s of QoS 2, which no other member may get: %s, for example in %q.", count(all.Messages, "message"), p.whom(), all.Example)
		p.Action = "Connect with the same Client Identifier. Deleting the session (`shoal session delete`) loses them."
		list = append(list, p)
	}
	return list
}

func circlingMessages(f *Facts) []Problem {
	var all []Unanswered
	for _, n := range f.Nodes {
		for _, u := range n.Groups.Unanswered {
			i := slices.IndexFunc(all, func(x Unanswered) bool { return x.Sum == u.Sum && x.Topic == u.Topic && x.Share == u.Share })
			if i < 0 {
				all = append(all, u)
				continue
			}
			all[i].Clients = slices.Compact(slices.Sorted(slices.Values(slices.Concat(all[i].Clients, u.Clients))))
			all[i].LastAgo = min(all[i].LastAgo, u.LastAgo)
		}
	}
	if all = slices.DeleteFunc(all, func(u Unanswered) bool { return len(u.Clients) < manyMembers || u.LastAgo >= Window }); len(all) == 0 {
		return nil
	}
	worst := slices.MaxFunc(all, func(a, b Unanswered) int { return cmp.Compare(len(a.Clients), len(b.Clients)) })
	var p Problem
	for _, client := range worst.Clients {
		p.hits(owner(client))
	}
	p.Summary = fmt.Sprintf("A message on the topic %q keeps moving in %q. The connections of %s have ended without acknowledging it.", worst.Topic, worst.Share, p.whom())
	p.Action = "Check whether the application crashes on it. It has to acknowledge a message that it cannot handle."
	return []Problem{p}
}
