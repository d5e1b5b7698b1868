package leader

import (
	"math"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// outlookHorizon is how soon a queue must be full to be in an Outlook. It takes longer to get more disk.
	outlookHorizon     = time.Hour
	diskOutlookHorizon = 24 * time.Hour
	// maxOutlookQueues bounds each list of an Outlook.
	maxOutlookQueues = 16
)

// Outlook is the latest measurement of a shard's queues. It is immutable.
type Outlook struct {
	Longest shard.QueueLevel
	// LongestLeft is the time until that queue is full, 0 unless it fills up.
	LongestLeft time.Duration
	// Full have no room for another message. Filling will have none within an hour, or on disk within a day.
	Full, Filling session.QueueForecasts
	// ComingStops has the named ones of Filling that will stop their publishers, by client. They are listed a week ahead.
	ComingStops map[string]ComingStop
	// Inherited have drop-oldest in place of auto.
	Inherited session.QueueForecasts
	// HalfFull have used half of a limit of their own, and are not full.
	HalfFull session.QueueForecasts
	// Stalled stand still although their clients are there. Unread are long, and their clients are away.
	Stalled, Unread session.Standstills
	Control         ControlTopics
}

func isUrgent(q session.QueueForecast) bool {
	return q.Left > 0 && (q.Left < outlookHorizon || isOnDisk(q) && q.Left < diskOutlookHorizon)
}

func isOnDisk(q session.QueueForecast) bool {
	return q.Limit == shoalpb.LimitDisk || q.Limit == shoalpb.LimitFiles
}

func addForecast(q *session.QueueForecasts, f session.QueueForecast) {
	q.Count++
	i := len(q.Named)
	for i > 0 && f.Left < q.Named[i-1].Left {
		i--
	}
	q.Named = slices.Insert(q.Named, i, f)[:min(q.Count, maxOutlookQueues)]
}

// addTimeLeft tells when the queue of a session will be full.
func (l *Lead) addTimeLeft(m *Machine, i *shoalpb.SessionInfo) {
	if f := l.forecast.Load(); f != nil && i.Queued+i.Unread.GetMessages() > 0 {
		left, known := f.fullIn[i.Client]
		if !known {
			left, known = f.idleFullIn[m.IdleKindOf(i.Client)]
		}
		if known {
			i.FullInS = new(uint64(math.Ceil(left.Seconds())))
		}
	}
}

// DiskShare returns how many bytes the files of a shard's tails may take. ok is false unless this node leads the shard.
func (l *Leads) DiskShare(group uint32) (bytes uint64, ok bool) {
	if lead := l.serving(group); lead != nil {
		if share := lead.diskOutlook.Load(); share != nil {
			return share.Allowed, true
		}
	}
	return 0, false
}

// Outlook returns that of a shard. It is empty unless this node leads the shard.
func (l *Leads) Outlook(group uint32) Outlook {
	if lead := l.serving(group); lead != nil {
		if f := lead.forecast.Load(); f != nil {
			return f.Outlook
		}
	}
	return Outlook{}
}
