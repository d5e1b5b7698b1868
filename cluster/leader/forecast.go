package leader

import (
	"context"
	"time"

	"github.com/shoalmq/shoal/cluster/shard"
	"github.com/shoalmq/shoal/cluster/task"
)

// forecast says which limit is reached first, and when. For the limit of all queues, client has the longest queue.
type forecast struct {
	client string
	limit  shard.QueueLimit
	left   time.Duration
}

// runForecast measures how fast the queues of the shard grow, and warns the operator before one is full.
func (l *Lead) runForecast(ctx context.Context) {
	var t trends
	var warned time.Time
	task.Every(ctx, forecastInterval, func() {
		now := time.Now()
		f := t.next(l.measureQueues(ctx), now)
		l.forecast.Store(f)
		if f != nil && f.left < fullWarningLeadTime && now.Sub(warned) >= warnInterval {
			warned = now
			l.shard.replica.Log().Warn("a queue will be full soon", "client", f.client, "limit", string(f.limit), "left", f.left.Round(time.Second), "remedy", remedy(f.limit))
		}
	})
}

// queueLevels is one measurement of a shard: its queues with a backlog, the entries of all queues, and how many more
// these may get.
type queueLevels struct {
	queues     []shard.QueueLevel
	used, left uint64
}

// measureQueues reads the sessions in steps, because messages for the shard wait meanwhile.
func (l *Lead) measureQueues(ctx context.Context) (x queueLevels) {
	var own shard.QueueUsage
	var part uint64
	l.shard.replica.Read(func(m *Machine) { own, part = m.QueueUsage(), m.Limits().Queued })
	for after, more := "", own.Used > 0 && !own.Moving; more; {
		l.shard.replica.Read(func(m *Machine) {
			after, more = m.QueueLevels(after, func(q shard.QueueLevel) { x.queues = append(x.queues, q) })
		})
	}
	most := own.Budget
	if total := l.shard.config.maxQueued(); len(x.queues) > 0 && total > 0 && l.shard.hasFlow() {
		most = maxBudget(total, part, l.usage.others(ctx, l.shard.replica.ID()).known())
	}
	x.used, x.left = own.Used, own.Left(most)
	return x
}

// trends follows how fast a shard's queues grow. The zero value has seen no measurement.
type trends struct {
	at     time.Time
	all    trend
	queues map[string]queueTrend
}

type queueTrend struct{ messages, bytes trend }

// trend is the growth of one number.
type trend struct {
	value     float64
	perSecond float64 // an average in which recent measurements weigh most
	grown     int     // how often the value has grown since it last fell
}

// next returns the trend after value was measured, seconds after the last time.
func (t trend) next(value, seconds float64) trend {
	rate := (value - t.value) / seconds
	switch {
	case rate < 0:
		return trend{value: value}
	case t.grown > 0:
		rate = t.perSecond + (rate-t.perSecond)/4
	}
	if value > t.value {
		t.grown++
	}
	return trend{value, rate, t.grown}
}

// next adds a measurement, and returns the limit that will be reached first; nil if there is none. A single burst does
// not count as a trend. A queue that is full already gets no forecast, because it would hide those of the others.
func (t *trends) next(x queueLevels, now time.Time) (first *forecast) {
	const horizon = 30 * 24 * time.Hour
	consider := func(client string, limit shard.QueueLimit, g trend, room float64) {
		if g.grown < 2 || room <= 0 || room >= g.perSecond*horizon.Seconds() {
			return
		}
		if left := time.Duration(room / g.perSecond * float64(time.Second)); first == nil || left < first.left {
			first = &forecast{client, limit, left}
		}
	}
	seconds := now.Sub(t.at).Seconds()
	queues := make(map[string]queueTrend, len(x.queues))
	var longest shard.QueueLevel
	for _, q := range x.queues {
		if q.Messages > longest.Messages {
			longest = q
		}
		messages, bytes := float64(q.Messages), float64(q.Bytes)
		g, known := t.queues[q.Client]
		if !known {
			g.messages.value, g.bytes.value = messages, bytes
		}
		g = queueTrend{g.messages.next(messages, seconds), g.bytes.next(bytes, seconds)}
		queues[q.Client] = g
		if q.Messages < q.MaxMessages && q.Bytes+q.Bytes/q.Messages <= q.MaxBytes {
			consider(q.Client, shard.LimitMessages, g.messages, float64(q.MaxMessages-q.Messages))
			consider(q.Client, shard.LimitBytes, g.bytes, float64(q.MaxBytes-q.Bytes))
		}
	}
	if len(t.queues) == 0 || len(queues) == 0 {
		t.all = trend{value: float64(x.used)}
	}
	t.at, t.queues, t.all = now, queues, t.all.next(float64(x.used), seconds)
	consider(longest.Client, shard.LimitTotal, t.all, float64(x.left))
	return first
}
