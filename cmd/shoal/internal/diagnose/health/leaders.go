package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// This file finds a leader whose commits are slow although the disks are not, as behind a link that is too slow for its traffic.

const (
	// A leader is listed from slowCommit on, and needs action from verySlowCommit on.
	slowCommit, verySlowCommit = 100 * time.Millisecond, 250 * time.Millisecond
	// diskFlushes is how many flushes a commit may take before something else is to blame. It can wait for one that is under way,
	// at the leader and at a follower.
	diskFlushes = 5
	// slowPeriods is for how many periods between checks the commits must be slow, so that one stall does not count.
	slowPeriods = 3
)

// Work has sums since the start of a node.
type Work struct {
	// Commits are those of the shards that it has led, and Flushes those of its raft log.
	Commits, Flushes     uint64
	CommitTime, DiskTime time.Duration
	// SentBytes went to other nodes.
	SentBytes uint64
}

// Replication describes the last slowPeriods of a node.
type Replication struct {
	// Commit is the mean time of a commit in the best period. It is 0 unless commits were under way for half of each one.
	Commit time.Duration `json:",omitempty"`
	// Flush is the mean time of a flush.
	Flush              time.Duration `json:",omitempty"`
	SentBytesPerSecond uint64        `json:",omitempty"`
}

// WorkTrend follows the Work of a node. The zero value is ready. It is not safe for concurrent use.
type WorkTrend struct{ samples []workSample }

type workSample struct {
	Work
	at time.Time
}

// Observe takes the present sums, and returns NodeFacts.Replication.
func (t *WorkTrend) Observe(w Work, now time.Time) (r Replication) {
	if n := len(t.samples); n == 0 || now.Sub(t.samples[n-1].at) >= diskSampleGap {
		t.samples = append(t.samples[max(n-slowPeriods, 0):], workSample{w, now})
	}
	first, last := t.samples[0], t.samples[len(t.samples)-1]
	r.Flush = mean(last.DiskTime-first.DiskTime, last.Flushes-first.Flushes)
	if len(t.samples) <= slowPeriods {
		return r
	}
	var commits []time.Duration
	for i, to := range t.samples[1:] {
		from := t.samples[i]
		spent := to.CommitTime - from.CommitTime
		if 2*spent < to.at.Sub(from.at) {
			return r
		}
		commits = append(commits, mean(spent, to.Commits-from.Commits))
	}
	r.Commit, r.SentBytesPerSecond = slices.Min(commits), uint64(float64(last.SentBytes-first.SentBytes)/last.at.Sub(first.at).Seconds())
	return r
}

func mean(sum time.Duration, count uint64) time.Duration { return sum / time.Duration(max(count, 1)) }

func slowLeaders(f *Facts) (list []Problem) {
	var flush time.Duration
	for _, n := range f.Nodes {
		flush = max(flush, n.Replication.Flush)
	}
	slow := slices.DeleteFunc(slices.Clone(f.Nodes), func(n *NodeFacts) bool { return n.Replication.Commit < max(slowCommit, diskFlushes*flush) })
	if len(slow) == 0 || len(f.Nodes) < 2 {
		return nil
	}
	slices.SortStableFunc(slow, func(a, b *NodeFacts) int { return cmp.Compare(b.Replication.Commit, a.Replication.Commit) })
	var p Problem
	for _, n := range slow {
		p.hits(node(n.Node))
	}
	name, worst := slow[0].Node, slow[0].Replication
	p.Summary = fmt.Sprintf("Publishers wait for %s: a commit of the shards that %s leads takes %v, which the disks do not explain. "+
		"It sends %.1f Mbit/s to other nodes. A slow network link is the likely cause, or else a lack of CPU time.",
		p.whom(), name, worst.Commit.Round(10*time.Millisecond), float64(worst.SentBytesPerSecond)*8/1e6)
	// Other leaders help only if they are quick, and have a quorum without the slow node.
	if p.Action = "Check the bandwidth and the round trip between the nodes, and their CPU load."; len(slow) == 1 && len(f.Nodes) > 2 && len(f.Absent) == 0 {
		p.Action = fmt.Sprintf("Run `shoal cluster drain %[1]s`, which moves its leaderships and clients to other nodes. "+
			"Then check its link and its CPU load, and run `shoal cluster undrain %[1]s`.", name)
	}
	if worst.Commit < verySlowCommit {
		p.Severity = Notice
	}
	return []Problem{p}
}
