package report

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/shoalmq/shoal/cluster/internal/node/control"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Loss says whether a node can be stopped now, in words for an operator.
type Loss struct {
	Node string `json:"node"`
	// Can: the node can be stopped now.
	Can bool `json:"can"`
	// Reasons: why it cannot. Empty if it can.
	Reasons []string `json:"reasons"`
	// Effects: what happens if it stops.
	Effects []string `json:"effects"`
}

// clientsConnected is the figure of Member.Figures that counts clients.
const clientsConnected = "clients/connected"

// newLoss finds out whether a node can be stopped now. own is this node's status, and statuses has
// those of the nodes that answered. It asks the leaders of all groups.
func newLoss(ctx context.Context, node string, own Status, statuses map[string]Status, leaders *control.Groups) (Loss, error) {
	o := overviewOf(own, statuses)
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
	l.evaluate(&o, statuses, queryGroups(ctx, leaders, len(o.Shards)))
	return l, nil
}

// evaluate fills in Can, Reasons and Effects.
func (l *Loss) evaluate(o *Overview, statuses map[string]Status, all []groupState) {
	silenceReplacedDisks(all, statuses)
	l.checkOtherNodes(o, statuses, all)
	alone := l.checkGroups(all, o)
	l.checkMoves(o)
	l.Can = len(l.Reasons) == 0
	l.addEffects(o, alone)
}

// silenceReplacedDisks corrects what leaders know of a node that is back with another disk. Its old replicas have answered
// a moment ago, and never will again.
func silenceReplacedDisks(all []groupState, statuses map[string]Status) {
	for _, g := range all {
		if g.err != nil {
			continue
		}
		for i, x := range g.status.Members {
			node := raftgroup.NodeOf(x.Server)
			if disk := statuses[node].Disk; disk != "" && x.Server != node+"/"+disk {
				g.status.Members[i].Silent = math.MaxInt64
			}
		}
	}
}

// groupState is the state of a group, or the reason why it is unknown.
type groupState struct {
	name   string
	status *raftgroup.GroupStatus
	err    error
}

// mayLoseQuorum reports whether a group may lack a majority of voters that are up once a node stops.
// If no group does, nodes that are down are no reason against the stop: their replicas were rebuilt,
// or enough others are left.
func (g groupState) mayLoseQuorum(stopping string, o *Overview) bool {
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

// queryGroups asks the leaders of the directory and of all shards.
func queryGroups(parent context.Context, leaders *control.Groups, shards int) []groupState {
	ctx, cancel := context.WithTimeout(parent, groupQueryTimeout)
	defer cancel()
	all := make([]groupState, shards+1)
	places := make(chan struct{}, maxParallelQueries)
	var wg sync.WaitGroup
	for id := range all {
		places <- struct{}{}
		wg.Go(func() {
			defer func() { <-places }()
			all[id].name = shoalpb.GroupName(uint32(id))
			r, err := leaders.AskReconfigure(ctx, uint32(id), shoalpb.ReconfigureRequest_CHANGE_LOOK, "")
			if all[id].err = err; err == nil {
				all[id].status = raftgroup.GroupStatusOf(r)
			}
		})
	}
	wg.Wait()
	return all
}

func (l *Loss) addReason(format string, args ...any) {
	l.Reasons = append(l.Reasons, fmt.Sprintf(format, args...))
}

// checkOtherNodes checks the nodes that would have to take over the work.
func (l *Loss) checkOtherNodes(o *Overview, statuses map[string]Status, all []groupState) {
	for _, m := range o.Members {
		if m.Node == l.Node {
			continue
		}
		switch {
		case m.State == "down":
			if slices.ContainsFunc(all, func(g groupState) bool { return g.mayLoseQuorum(l.Node, o) }) {
				l.addReason("node %s is down: start it first, or remove it for good", m.Node)
			}
		case m.State != "up":
			l.addReason("node %s does not answer", m.Node)
		case !m.Ready:
			l.addReason("node %s is not ready: %s", m.Node, m.Reason)
		}
		for _, slow := range statuses[m.Node].Slow {
			if strings.HasPrefix(slow, "the disk of "+m.Node+" ") {
				l.addReason("%s", slow)
			}
		}
	}
	if len(failoverNodes(o, l.Node)) == 0 {
		l.addReason("no other node would take its clients")
	}
}

// failoverNodes returns the nodes that take the clients of a node that stops.
func failoverNodes(o *Overview, node string) (names []string) {
	for _, m := range o.Members {
		if m.Node != node && m.State == "up" && m.Ready && m.Wish == "" {
			names = append(names, m.Node)
		}
	}
	return names
}

// checkGroups checks that each group keeps a majority of replicas that are alive and caught up. alone
// reports whether a group would then need each of its other replicas.
func (l *Loss) checkGroups(all []groupState, o *Overview) (alone bool) {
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
		l.addReason("no leader answers for %s", abbreviateList(unknown))
	}
	if len(lost) > 0 {
		l.addReason("without it there is no majority of healthy replicas of %s", abbreviateList(lost))
	}
	for _, m := range o.Members {
		if groups := behind[m.Node]; len(groups) > 0 {
			l.addReason("node %s has not caught up yet with %s", m.Node, abbreviateList(groups))
		}
	}
	return alone
}

// checkMoves checks that no replica is being moved.
func (l *Loss) checkMoves(o *Overview) {
	var moving []string
	for _, s := range o.Shards {
		if slices.ContainsFunc(s.Replicas, func(r Replica) bool { return r.Change != "" }) {
			moving = append(moving, s.Shard)
		}
	}
	if len(moving) > 0 {
		l.addReason("replicas are being moved: %s", abbreviateList(moving))
	}
}

// addEffects lists what happens if the node stops.
func (l *Loss) addEffects(o *Overview, alone bool) {
	say := func(format string, args ...any) { l.Effects = append(l.Effects, fmt.Sprintf(format, args...)) }
	m := o.Member(l.Node)
	if m.State == "down" {
		say("it is down already")
	}
	if m.Leads > 0 {
		say("other nodes take over the %s that it leads", pluralize(m.Leads, "shard"))
	}
	if clients := int(m.Figures[clientsConnected]); clients > 0 {
		to := "which no other node takes"
		if names := failoverNodes(o, l.Node); len(names) > 0 {
			to = "which can connect to " + joinWithOr(names)
		}
		say("it disconnects %s, %s", pluralize(clients, "client"), to)
	}
	if l.Can && alone {
		say("until it is back, the cluster needs all other nodes: do not stop a second one")
	}
}

// joinWithOr returns "a", "a or b", or "a, b or c".
func joinWithOr(names []string) string {
	last := len(names) - 1
	if last == 0 {
		return names[0]
	}
	return strings.Join(names[:last], ", ") + " or " + names[last]
}

func pluralize(n int, of string) string {
	if n == 1 {
		return "1 " + of
	}
	return fmt.Sprintf("%d %ss", n, of)
}

// abbreviateList names a few groups, and says how many others there are.
func abbreviateList(names []string) string {
	const most = 4
	if len(names) <= most+1 {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d others", strings.Join(names[:most], ", "), len(names)-most)
}
