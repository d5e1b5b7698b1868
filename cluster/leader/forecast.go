package leader

import (
	"context"
	"time"

	"github.com/shoalmq/shoal/cluster/shard"
	"github.com/shoalmq/shoal/cluster/task"
)

// forecast is the result of a measurement. first is the limit that is reached next; zero if no queue grows.
type forecast struct {
	Outlook
	first QueueForecast
}

// runForecast measures how fast the queues of the shard grow, and warns the operator before one is full.
func (l *Lead) runForecast(ctx context.Context) {
	var t trends
	var warned time.Time
	task.Every(ctx, forecastInterval, func() {
		now := time.Now()
		f := t.next(l.measureQueues(ctx), now)
		l.forecast.Store(f)
		if q := f.first; q.Left > 0 && q.Left < fullWarningLeadTime && now.Sub(warned) >= warnInterval {
			warned = now
			l.shard.replica.Log().Warn("a queue will be full soon", "client", q.Client, "limit", string(q.Limit), "left", q.Left.Round(time.Second), "remedy", remedy(q.Limit))
		}
	})
}

// queueLevels is one measurement of a shard: its queues with a backlog, the entries of all queues, and how many more
// these may get.
type queueLevels struct {
	queues     []shard.QueueLevel
	used, left uint64
	dropping   map[string]bool // the clients that have lost messages to a limit lately
}

// measureQueues reads the sessions in steps, because messages for the shard wait meanwhile.
func (l *Lead) measureQueues(ctx context.Context) (x queueLevels) {
	var own shard.QueueUsage
	var part uint64
	x.dropping = map[string]bool{}
	setAside := map[string]bool{} // these queues have no limits of their own
	l.shard.replica.Read(func(m *Machine) {
		now := max(l.shard.replica.Clock().Now(), m.Clock())
		own, part = m.QueueUsage(), m.Limits().Queued
		for _, loss := range m.RecentLosses(now) {
			switch shard.QueueLimit(loss.Cause) {
			case shard.LimitMessages, shard.LimitBytes, shard.LimitTotal:
				x.dropping[loss.Client] = true
			}
		}
		for _, c := range m.Connectors(now) {
			setAside[c.State.SetAside] = true
		}
	})
	for after, more := "", own.Used > 0 && !own.Moving; more; {
		l.shard.replica.Read(func(m *Machine) {
			after, more = m.QueueLevels(after, func(q shard.QueueLevel) {
				if !setAside[q.Client] {
					x.queues = append(x.queues, q)
				}
			})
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

// forecast returns the earlier of other and the time in which t uses up room. A single burst does not count as a trend.
func (t trend) forecast(client string, limit shard.QueueLimit, room float64, other QueueForecast) QueueForecast {
	const horizon = 30 * 24 * time.Hour
	if t.grown < 2 || room >= t.perSecond*horizon.Seconds() {
		return other
	}
	return earlier(other, QueueForecast{client, limit, time.Duration(room / t.perSecond * float64(time.Second))})
}

func earlier(a, b QueueForecast) QueueForecast {
	if a.Left == 0 || 0 < b.Left && b.Left < a.Left {
		return b
	}
	return a
}

func (f *forecast) expect(q QueueForecast) {
	if f.first = earlier(f.first, q); 0 < q.Left && q.Left < outlookHorizon {
		f.Filling.add(q)
	}
}

// next adds a measurement. A queue that is full or drops messages already gets no forecast.
func (t *trends) next(x queueLevels, now time.Time) *forecast {
	f, seconds := new(forecast), now.Sub(t.at).Seconds()
	queues := make(map[string]queueTrend, len(x.queues))
	var longestWithRoom shard.QueueLevel
	for _, q := range x.queues {
		if q.Messages > f.Longest.Messages {
			f.Longest = q
		}
		switch {
		case q.Messages >= q.MaxMessages:
			f.Full.add(QueueForecast{Client: q.Client, Limit: shard.LimitMessages})
		case q.Bytes+q.Bytes/q.Messages > q.MaxBytes:
			f.Full.add(QueueForecast{Client: q.Client, Limit: shard.LimitBytes})
		case !x.dropping[q.Client]:
			if q.Messages > longestWithRoom.Messages {
				longestWithRoom = q
			}
			messages, bytes := float64(q.Messages), float64(q.Bytes)
			g, known := t.queues[q.Client]
			if !known {
				g.messages.value, g.bytes.value = messages, bytes
			}
			g = queueTrend{g.messages.next(messages, seconds), g.bytes.next(bytes, seconds)}
			queues[q.Client] = g
			byCount := g.messages.forecast(q.Client, shard.LimitMessages, float64(q.MaxMessages-q.Messages), QueueForecast{})
			f.expect(g.bytes.forecast(q.Client, shard.LimitBytes, float64(q.MaxBytes-q.Bytes), byCount))
		}
	}
	// The growth of a queue that has filled up says nothing about the others.
	hasFilledUp := len(queues) < len(x.queues) && float64(x.used) == t.all.value
	if len(t.queues) == 0 || len(queues) == 0 || hasFilledUp {
		t.all = trend{value: float64(x.used)}
	}
	t.at, t.queues, t.all = now, queues, t.all.next(float64(x.used), seconds)
	if x.left == 0 && len(x.queues) > f.Full.Count {
		f.Full.add(QueueForecast{Client: f.Longest.Client, Limit: shard.LimitTotal})
	}
	f.expect(t.all.forecast(longestWithRoom.Client, shard.LimitTotal, float64(x.left), QueueForecast{}))
	return f
}
