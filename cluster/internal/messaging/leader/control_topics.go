package leader

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/task"
)

// This file finds the stored messages whose topics have a control character, because many subscribers cannot get past one.

const (
	// controlInterval is the time between two searches, which visit all sessions.
	controlInterval = 10 * time.Second
	// A search reads up to maxControlReads messages from the state file, controlReadPage at a time.
	maxControlReads = 4096
	controlReadPage = 16
)

// ControlTopics has the topics of retained messages, and the clients whose next message has such a topic. It is immutable.
type ControlTopics struct {
	Retained, Queues Names
}

// Names has the lowest of Count names.
type Names struct {
	Named []string
	Count int
}

func (n *Names) add(name string) {
	n.Count++
	if i, _ := slices.BinarySearch(n.Named, name); i < maxOutlookQueues {
		n.Named = slices.Insert(n.Named, i, strings.Clone(name))[:min(n.Count, maxOutlookQueues)]
	}
}

func (l *Lead) runControlTopics(ctx context.Context) {
	var known map[uint64]bool
	for ; ctx.Err() == nil; task.Pause(ctx, controlInterval) {
		var found ControlTopics
		found, known = l.findControlTopics(known)
		l.controlTopics.Store(&found)
	}
}

// findControlTopics takes and returns what is known of the messages that are not in memory, by their numbers.
func (l *Lead) findControlTopics(known map[uint64]bool) (found ControlTopics, hasControl map[uint64]bool) {
	hasControl, unknown := map[uint64]bool{}, map[uint64][]string{}
	l.shard.replica.Read(func(m *Machine) {
		for name := range m.Retained().WithControl() {
			found.Retained.add(name)
		}
		m.NextMessages(func(client, name string, body uint64) {
			has, isKnown := known[body]
			switch {
			case name != "":
				has = topic.HasControl(name)
			case isKnown:
				hasControl[body] = has
			case len(unknown) < maxControlReads || unknown[body] != nil:
				unknown[body] = append(unknown[body], client)
			}
			if has {
				found.Queues.add(client)
			}
		})
	})
	for page := range slices.Chunk(slices.Sorted(maps.Keys(unknown)), controlReadPage) {
		for body, m := range l.shard.loadMessages(page) {
			if hasControl[body] = topic.HasControl(m.Topic); hasControl[body] {
				for _, client := range unknown[body] {
					found.Queues.add(client)
				}
			}
		}
	}
	return found, hasControl
}
