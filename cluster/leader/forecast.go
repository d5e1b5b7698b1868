package leader

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/cluster/shard"
	"github.com/shoalmq/shoal/cluster/stream"
	"github.com/shoalmq/shoal/cluster/task"
)

// forecaster tells the operator when a queue of the shard will be full.
type forecaster struct {
	*core
	census *census
	latest atomic.Pointer[forecast] // nil if no queue grows
}

// forecast says which limit is reached first, and when. For the limit of all queues, client has the longest queue.
type forecast struct {
	client string
	limit  shard.QueueLimit
	left   time.Duration
}

func (l *forecaster) runForecast(ctx context.Context) {
	var t trends
	var warned time.Time
	task.Every(ctx, forecastEvery, func() {
		now := time.Now()
		f := t.next(l.measure(ctx), now)
		l.latest.Store(f)
		if f != nil && f.left < fullWarning && now.Sub(warned) >= warnEvery {
			warned = now
			l.g.Log().Warn("a queue will be full soon", "client", f.client, "limit", string(f.limit), "left", f.left.Round(time.Second), "remedy", remedy(f.limit))
		}
	})
}

// levels is one measurement of a shard: its queues with a backlog, the entries of all queues, and how many more
// these may get.
type levels struct {
	queues     []shard.QueueLevel
	used, left uint64
}

// measure reads the sessions in steps, because messages for the shard wait meanwhile.
func (l *forecaster) measure(ctx context.Context) (x levels) {
	var own shard.QueueUsage
	var part uint64
	l.g.Read(func(m *Machine) { own, part = m.QueueUsage(), m.Limits().Queued })
	for after, more := "", own.Used > 0 && !own.Moving; more; {
		l.g.Read(func(m *Machine) {
			after, more = m.QueueLevels(after, func(q shard.QueueLevel) { x.queues = append(x.queues, q) })
		})
	}
	most := own.Budget
	if total := l.c.maxQueued(); len(x.queues) > 0 && total > 0 && l.view.Format() >= stream.FormatFlow {
		most = mostBudget(total, part, l.census.without(ctx, l.g.ID()).known())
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

// next takes a measurement, and returns the limit that is reached first; nil if there is none. A single burst is no
// trend, and what is full already has no forecast: it would hide those of the others.
func (t *trends) next(x levels, now time.Time) (first *forecast) {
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
