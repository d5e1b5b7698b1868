package leader

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file tells operators which queues stop their publishers, and which will.

const (
	// stopHorizon is how soon a queue must stop its publishers to be in an Outlook. It covers a holiday.
	stopHorizon = 7 * 24 * time.Hour
	// stopShownFor keeps a stop in view that comes and goes, as that of a slow reader does.
	stopShownFor = 3 * time.Second
)

// stoppingQueues are the queues of a shard that stopped publishers at a time, the longest first. It is immutable.
type stoppingQueues struct {
	queues []shard.StoppingQueue
	at     time.Time
}

func (l *Lead) noteStopping(queues []shard.StoppingQueue) {
	if len(queues) > 0 {
		slices.SortStableFunc(queues, func(a, b shard.StoppingQueue) int { return cmp.Compare(b.Size(), a.Size()) })
		l.stopping.Store(&stoppingQueues{queues, time.Now()})
	}
}

// Stopping returns the queues of a shard that stop publishers, or did a moment ago, the longest first. They are read only. There
// are none unless this node leads the shard.
func (l *Leads) Stopping(group uint32) []shard.StoppingQueue {
	if lead := l.serving(group); lead != nil {
		if x := lead.stopping.Load(); x != nil && time.Since(x.at) < stopShownFor {
			return x.queues
		}
	}
	return nil
}

// AllStopping joins Stopping of all shards that this node leads.
func (l *Leads) AllStopping() (queues []shard.StoppingQueue) {
	for group := range uint32(l.view.Shards()) {
		queues = append(queues, l.Stopping(group+1)...)
	}
	return queues
}

// stopsPublishers reports whether a queue with the policy auto will have no room for a reason that it shares with others.
func (f *forecast) stopsPublishers(q session.QueueForecast) bool {
	_, isAuto := f.autoAway[q.Client]
	return isAuto && (isOnDisk(q) || q.Limit == shoalpb.LimitTotal || strings.HasPrefix(string(q.Limit), string(historyDisk)))
}

// describeStops fills Outlook.ComingStops.
func (f *forecast) describeStops() {
	for _, q := range f.Filling.Named {
		if f.stopsPublishers(q) {
			if f.ComingStops == nil {
				f.ComingStops = map[string]ComingStop{}
			}
			f.ComingStops[q.Client] = ComingStop{Away: f.autoAway[q.Client], IsFarAhead: !isUrgent(q)}
		}
	}
	f.autoAway = nil
}

// ComingStop describes a filling queue that will stop its publishers.
type ComingStop struct {
	// Away is how long its client has been offline, 0 if it is connected.
	Away time.Duration
	// IsFarAhead: any other queue would not be listed yet.
	IsFarAhead bool
}
