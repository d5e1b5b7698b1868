package shard

import (
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cluster/internal/state/missed"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file remembers the topics of the messages that outboxes drop for a process in its grace. That is not replicated: each
// replica that applies the entries learns it, and one that was restored meanwhile says that it does not know.

// skippedTopics is that record.
type skippedTopics struct {
	byNode map[string]*missed.Set
	// restoredFence is the fence number of the state from which this replica began.
	restoredFence uint64
}

// forgetSkipped must be called before a fence is applied. A node's record lasts until its next absence, or the end of its process.
func (m *machine) forgetSkipped(nodes []*shoalpb.NodeBoot) {
	for _, n := range nodes {
		_, kept := m.streams.Origin(n.Node)
		if lowest := m.streams.MinBoot(n.Node); !kept && n.Boot > lowest || n.Origin == 0 && n.Boot >= lowest {
			delete(m.skipped.byNode, n.Node)
		}
	}
}

// noteSkipped records that a fenced process does not get a message.
func (m *machine) noteSkipped(node string, b *body.Body, message *shoalpb.Message) {
	qos, retain, _ := messageInfo(b, message)
	if origin, _ := m.streams.Origin(node); origin == 0 || qos == 0 && !retain {
		return
	}
	set := m.skipped.byNode[node]
	if set == nil {
		if m.skipped.byNode == nil {
			m.skipped.byNode = map[string]*missed.Set{}
		}
		set = &missed.Set{}
		m.skipped.byNode[strings.Clone(node)] = set
	}
	if message == nil {
		message = b.Message
	}
	if message == nil { // it was evicted from memory
		set.AddUnknown()
		return
	}
	set.Add(message.Topic, retain)
}

// presentTarget returns t, but with the present boot if its process has come back since the message was matched. It may have
// asked already what it has missed.
func (m *machine) presentTarget(t *shoalpb.Target) *shoalpb.Target {
	if !m.rules.FollowsClaims || !m.processes.isDead(t) {
		return t
	}
	if origin, kept := m.streams.Origin(t.Node); origin == 0 || kept || t.Boot < origin {
		return t
	}
	return &shoalpb.Target{Node: t.Node, Boot: m.streams.MinBoot(t.Node)}
}

// Skipped answers a process that has come back from a fence.
func (m *machine) Skipped(r *shoalpb.AbsenceRequest) *shoalpb.AbsenceReply {
	switch {
	case m.FenceNumber() < r.Until || slices.ContainsFunc(m.processes.unswept, func(p *process) bool { return p.node == r.Node }):
		return &shoalpb.AbsenceReply{Pending: true}
	case m.skipped.restoredFence >= r.Since || m.streams.MinBoot(r.Node) != r.Boot:
		return &shoalpb.AbsenceReply{}
	}
	return &shoalpb.AbsenceReply{Skipped: m.skipped.byNode[r.Node].Names()}
}
