package report

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/shoalmq/shoal/cluster/control"
	"github.com/shoalmq/shoal/cluster/raftgroup"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Loss says whether a node can be stopped now, in words for an operator.
type Loss struct {
	Node string `json:"node"`
	// Can: the other nodes can do its work, and the cluster is in good order.
	Can bool `json:"can"`
	// Reasons say why not. They are empty if Can is true.
	Reasons []string `json:"reasons"`
	// Effects say what happens if the node stops.
	Effects []string `json:"effects"`
}

// clientsConnected is the figure of Member.Figures that counts clients.
const clientsConnected = "clients/connected"

// newLoss finds out whether a node can be stopped now. own and said are what this node and those
// that answer say. It asks the leaders of all groups.
func newLoss(ctx context.Context, node string, own Status, said map[string]Status, leaders *control.Groups) (Loss, error) {
	o := overviewOf(own, said)
	l := Loss{Node: node, Reasons: []string{}, Effects: []string{}}
	if o.Member(node) == nil {
		var names []string
		for _, m := range o.Members {
			names = append(names, m.Node)
		}
		return l, fmt.Errorf("node %q: %w: it has %s", node, ErrNoNode, strings.Join(names, ", "))
	}
	if len(o.Members) == 1 {
		l.Reasons = append(l.Reasons, "it is the only node")
		return l, nil
	}
	l.judge(&o, said, lookAtGroups(ctx, leaders, len(o.Shards)))
	return l, nil
}

// judge fills in the answer.
func (l *Loss) judge(o *Overview, said map[string]Status, all []groupNow) {
	l.others(o, said, all)
	alone := l.groups(all, o)
	l.moves(o)
	l.Can = len(l.Reasons) == 0
	l.effects(o, alone)
}

// groupNow is the state of a group, or the reason why it is unknown.
type groupNow struct {
	name   string
	status *raftgroup.GroupStatus
	err    error
}

// isShort reports whether a group may have no majority of voters that are up if a node stops. Otherwise nodes
// that are down are no reason against it: their replicas were made again, or enough others are left.
func (g groupNow) isShort(stopping string, o *Overview) bool {
	if g.err != nil {
		return true
	}
	voters, left := 0, 0
	for _, x := range g.status.Members {
		if !x.Voter {
			continue
		}
		voters++
		if m := o.Member(raftgroup.NodeOf(x.Server)); m != nil && m.Node != stopping && m.State != "down" {
			left++
		}
	}
	return 2*left <= voters
}

// lookAtGroups asks the leaders of the directory and of all shards.
func lookAtGroups(parent context.Context, leaders *control.Groups, shards int) []groupNow {
	ctx, cancel := context.WithTimeout(parent, lookTimeout)
	defer cancel()
	all := make([]groupNow, shards+1)
	places := make(chan struct{}, askTogether)
	var wg sync.WaitGroup
	for id := range all {
		places <- struct{}{}
		wg.Go(func() {
			defer func() { <-places }()
			all[id].name = raftgroup.Name(uint32(id))
			r, err := leaders.AskReconfigure(ctx, uint32(id), shoalpb.ReconfigureRequest_CHANGE_LOOK, "")
			if all[id].err = err; err == nil {
				all[id].status = raftgroup.GroupStatusOf(r)
			}
		})
	}
	wg.Wait()
	return all
}

func (l *Loss) no(format string, args ...any) {
	l.Reasons = append(l.Reasons, fmt.Sprintf(format, args...))
}

// others checks the nodes that would have to do the work.
func (l *Loss) others(o *Overview, said map[string]Status, all []groupNow) {
	for _, m := range o.Members {
		if m.Node == l.Node {
			continue
		}
		switch {
		case m.State == "down":
			if slices.ContainsFunc(all, func(g groupNow) bool { return g.isShort(l.Node, o) }) {
				l.no("node %s is down: start it first, or remove it for good", m.Node)
			}
		case m.State != "up":
			l.no("node %s does not answer", m.Node)
		case !m.Ready:
			l.no("node %s is not ready: %s", m.Node, m.Reason)
		}
		for _, slow := range said[m.Node].Slow {
			if strings.HasPrefix(slow, "the disk of "+m.Node+" ") {
				l.no("%s", slow)
			}
		}
	}
	if len(takers(o, l.Node)) == 0 {
		l.no("no other node would take its clients")
	}
}

// takers returns the nodes that take the clients of a node that stops.
func takers(o *Overview, node string) (names []string) {
	for _, m := range o.Members {
		if m.Node != node && m.State == "up" && m.Ready && m.Wish == "" {
			names = append(names, m.Node)
		}
	}
	return names
}

// groups checks that each group keeps a majority of replicas that are alive and caught up. alone
// reports whether a group would then need each of its other replicas.
func (l *Loss) groups(all []groupNow, o *Overview) (alone bool) {
	var lost, unknown []string
	behind := make(map[string][]string) // groups by node
	for _, g := range all {
		if g.err != nil {
			unknown = append(unknown, g.name)
			continue
		}
		voters, healthy := g.status.Rest(l.Node)
		if healthy < voters/2+1 {
			lost = append(lost, g.name)
		}
		alone = alone || healthy == voters/2+1
		for _, server := range g.status.Ill() {
			node := raftgroup.NodeOf(server)
			if m := o.Member(node); node != l.Node && m != nil && m.State == "up" {
				behind[node] = append(behind[node], g.name)
			}
		}
	}
	if len(unknown) > 0 {
		l.no("no leader answers for %s", some(unknown))
	}
	if len(lost) > 0 {
		l.no("without it there is no majority of healthy replicas of %s", some(lost))
	}
	for _, m := range o.Members {
		if groups := behind[m.Node]; len(groups) > 0 {
			l.no("node %s has not caught up yet with %s", m.Node, some(groups))
		}
	}
	return alone
}

// moves checks that no replica is being moved.
func (l *Loss) moves(o *Overview) {
	var moving []string
	for _, s := range o.Shards {
		if slices.ContainsFunc(s.Replicas, func(r Replica) bool { return r.Change != "" }) {
			moving = append(moving, s.Shard)
		}
	}
	if len(moving) > 0 {
		l.no("replicas are being moved: %s", some(moving))
	}
}

// effects says what happens if the node stops.
func (l *Loss) effects(o *Overview, alone bool) {
	say := func(format string, args ...any) { l.Effects = append(l.Effects, fmt.Sprintf(format, args...)) }
	m := o.Member(l.Node)
	if m.State == "down" {
		say("it is down already")
	}
	if m.Leads > 0 {
		say("other nodes take over the %s that it leads", count(m.Leads, "shard"))
	}
	if clients := int(m.Figures[clientsConnected]); clients > 0 {
		to := "which no other node takes"
		if names := takers(o, l.Node); len(names) > 0 {
			to = "which can connect to " + either(names)
		}
		say("it disconnects %s, %s", count(clients, "client"), to)
	}
	if l.Can && alone {
		say("until it is back, the cluster needs all other nodes: do not stop a second one")
	}
}

// either returns "a", "a or b", or "a, b or c".
func either(names []string) string {
	last := len(names) - 1
	if last == 0 {
		return names[0]
	}
	return strings.Join(names[:last], ", ") + " or " + names[last]
}

func count(n int, of string) string {
	if n == 1 {
		return "1 " + of
	}
	return fmt.Sprintf("%d %ss", n, of)
}

// some names a few groups, and says how many others there are.
func some(names []string) string {
	const most = 4
	if len(names) <= most+1 {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d others", strings.Join(names[:most], ", "), len(names)-most)
}
