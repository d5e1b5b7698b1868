package health

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	// maxClockOffset is that of the alert ShoalClockWrong.
	maxClockOffset = 2 * time.Second
	// maxWriteTime is longer than the pauses of a busy disk.
	maxWriteTime = 5 * time.Second
)

func noMajority(f *Facts) []Problem {
	if f.hasMajority() {
		return nil
	}
	summary := "No node that answers has contact with a majority of the cluster, so none of them serves clients"
	if len(f.Nodes) > 0 && f.Nodes[0].NotReady != "" {
		summary += fmt.Sprintf(". Node %s says: %s", f.Nodes[0].Node, f.Nodes[0].NotReady)
	}
	return []Problem{{
		Summary: summary + ".", Affected: []Party{{Kind: "cluster"}},
		Action: "Start the missing nodes with their data directories, repair the network, or do what the nodes' logs ask for. If most nodes are lost for good, or do not start after a restore from volume snapshots, see `shoal cluster recover --help`." + f.scaleAdvice(),
	}}
}

func shardsWithoutLeader(f *Facts) []Problem {
	_, shards := f.leaders()
	if len(shards) == 0 || !f.hasMajority() {
		return nil
	}
	p := Problem{Action: "An election takes seconds. If this lasts, start the nodes that `shoal cluster shards` lists for these shards." + f.scaleAdvice()}
	for _, name := range shards {
		p.hits(Party{"shard", name})
	}
	p.Summary = fmt.Sprintf("No leader answers for %s. The sessions there wait, and their queues cannot be checked.", p.whom())
	return []Problem{p}
}

func lostNodes(f *Facts) (list []Problem) {
	for _, a := range f.Absent {
		state := "does not answer"
		if a.IsDown {
			state = "is down"
		}
		action := fmt.Sprintf("Start it, or check its network. If it is lost for good, add another node, and then run `shoal cluster remove %s`.", a.Node)
		if slices.ContainsFunc(f.Nodes, func(n *NodeFacts) bool { return slices.Contains(n.NarrowLinks, a.Node) }) {
			action = "It runs, but its links lose large packets: check the MTU of its network."
		}
		list = append(list, Problem{
			subject: a.Node, Affected: []Party{node(a.Node)}, Since: f.Time.Add(-a.DownFor), Summary: fmt.Sprintf("Node %s %s.", a.Node, state),
			Action: action + " `shoal cluster members` says how many more nodes may fail." + f.scaleAdvice(),
		})
	}
	return list
}

// scaleAdvice names the way back if the members are named like the pods of a StatefulSet, and the last ones are absent.
func (f *Facts) scaleAdvice() string {
	if len(f.Nodes) == 0 {
		return ""
	}
	first, members := f.Nodes[0].Node, len(f.Nodes)+len(f.Absent)
	set := first[:max(0, strings.LastIndex(first, "-"))]
	isLast := func(a Absent) bool { return a.Node == fmt.Sprint(set, "-", members-1) }
	if !slices.ContainsFunc(f.Absent, isLast) || slices.ContainsFunc(f.Nodes, func(n *NodeFacts) bool { return n.Node == fmt.Sprint(set, "-", members) }) {
		return ""
	}
	return fmt.Sprintf(" On Kubernetes, if the number of pods was lowered, run `kubectl scale statefulset %s --replicas=%d`, and set replicaCount to %[2]d too.", set, members)
}

func copiedNode(n *NodeFacts) *Problem {
	if len(n.Duplicates) == 0 {
		return nil
	}
	return &Problem{
		Summary: fmt.Sprintf("Another process, at %s, tries to be node %s. It is refused.", strings.Join(n.Duplicates, " and at "), n.Node),
		Action:  "If that machine is a copy, switch it off. To make it a node of its own, give it its own node-id and an empty data directory.",
	}
}

func divergedNode(n *NodeFacts) *Problem {
	if len(n.Diverged) == 0 {
		return nil
	}
	return &Problem{
		Summary: fmt.Sprintf("Node %s has another history of %s than the other replicas, as after a restore from snapshots of different times. That copy is not used.", n.Node, strings.Join(n.Diverged, ", ")),
		Action: "Start the nodes that are down. Once every shard has a quorum without this node, it stops, and moves its files aside at its next start. " +
			"If two nodes need each other, run `shoal backup`, and restore the file into a new cluster.",
	}
}

func nodesNotReady(f *Facts) []Problem {
	return eachNode(func(n *NodeFacts) *Problem {
		if n.NotReady == "" || !f.hasMajority() {
			return nil
		}
		return &Problem{
			Summary: fmt.Sprintf("Node %s takes no clients: %s.", n.Node, n.NotReady),
			Action:  "Wait if it is starting or stopping. Otherwise read its log, and check its memory, disk and network.",
		}
	})(f)
}

const diskAction = "Enlarge the volume, or empty the long queues that `shoal top` shows."

func fullDisk(n *NodeFacts) *Problem {
	if !n.Disk.IsFull {
		return nil
	}
	return &Problem{
		Summary: fmt.Sprintf("The disk of node %s has no space for new messages: %d MiB are free (min-free-bytes). "+
			"While that holds for most replicas of a shard, its publishers wait.", n.Node, n.Disk.FreeBytes>>20),
		Action: diskAction,
	}
}

func shrunkDisk(n *NodeFacts) *Problem {
	if !n.Disk.HasShrunk || n.Disk.IsFull {
		return nil
	}
	return &Problem{
		Summary: fmt.Sprintf("Something other than messages has taken much of the disk of node %s at some time in the last five minutes. "+
			"%d MiB are free now. If a shortage lasts that long, queues and histories get less room on all nodes.", n.Node, n.Disk.FreeBytes>>20),
		Action: "Find out what else writes to that file system, and free the space or enlarge the volume.",
	}
}

func hangingDisk(n *NodeFacts) *Problem {
	if n.Disk.BusyFor < maxWriteTime {
		return nil
	}
	return &Problem{
		Since: n.Time.Add(-n.Disk.BusyFor), Summary: fmt.Sprintf("The disk of node %s does not complete a write.", n.Node),
		Action: "Check its storage. Other volumes there may be as slow.",
	}
}

func fillingDisk(n *NodeFacts) *Problem {
	if n.Disk.IsFull || n.Disk.FullIn == 0 {
		return nil
	}
	return &Problem{Summary: fmt.Sprintf("The disk of node %s will be full in about %s.", n.Node, Span(n.Disk.FullIn)), Action: diskAction}
}

// wrongClocks finds the nodes whose clocks differ from those of at least half of all nodes.
func wrongClocks(f *Facts) []Problem {
	return eachNode(func(n *NodeFacts) *Problem {
		var offsets []time.Duration
		for _, other := range f.Nodes {
			if d := other.ClockOffsets[n.Node].Abs(); d > maxClockOffset {
				offsets = append(offsets, d)
			}
		}
		if 2*len(offsets) < len(f.Nodes) {
			return nil
		}
		return &Problem{
			Summary: fmt.Sprintf("The clock of node %s differs from other nodes by %s.", n.Node, Span(slices.Min(offsets).Round(time.Second))),
			Action:  "Synchronise the clock of its machine. The node checks tokens and certificates with it.",
		}
	})(f)
}
