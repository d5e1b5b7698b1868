package leader

import (
	"slices"
	"time"

	"github.com/shoalmq/shoal/cluster/shard"
)

const (
	// outlookHorizon is how soon a queue must be full to be in an Outlook.
	outlookHorizon = time.Hour
	// maxOutlookQueues bounds each list of an Outlook.
	maxOutlookQueues = 16
)

// Outlook is the latest measurement of a shard's queues. It is immutable.
type Outlook struct {
	Longest shard.QueueLevel
	// Full have no room for another message. Filling will have none within an hour.
	Full, Filling Queues
}

// Queues names the most urgent of Count queues.
type Queues struct {
	Named []QueueForecast
	Count int
}

// QueueForecast says which limit a queue reaches first, and when. For the limit of all queues, Client has the longest one.
type QueueForecast struct {
	Client string
	Limit  shard.QueueLimit
	Left   time.Duration
}

func (q *Queues) add(f QueueForecast) {
	q.Count++
	i := len(q.Named)
	for i > 0 && f.Left < q.Named[i-1].Left {
		i--
	}
	q.Named = slices.Insert(q.Named, i, f)[:min(q.Count, maxOutlookQueues)]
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
