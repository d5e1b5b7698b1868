package connector

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

// A connector keeps falling behind if its backlog has grown through three periods in a row. The short period finds a steady
// load within a minute, and the long one a load that comes in bursts.
const (
	shortLagPeriod = 20 * time.Second
	longLagPeriod  = 3 * time.Minute
	// minLagPause is how long a growing backlog may reach no new high. That is more than two slow batches.
	minLagPause = 10 * time.Second
)

// lagSample is a connector's queue at one time.
type lagSample struct {
	at time.Time
	// behind counts what has come and is not finished, also if it was dropped: a full queue does not catch up.
	behind, finished uint64
}

// lag follows a backlog. It is pure: times are arguments.
type lag struct {
	began   time.Time
	samples []lagSample // of the last three long periods, since began
}

func (l *lag) add(s lagSample) {
	if n := len(l.samples); n == 0 || s.finished < l.samples[n-1].finished { // a new definition counts from 0
		*l = lag{began: s.at}
	}
	l.samples = append(l.since(s.at.Add(-3*longLagPeriod)), s)
}

func (l *lag) since(t time.Time) []lagSample {
	i, _ := slices.BinarySearchFunc(l.samples, t, func(s lagSample, t time.Time) int { return s.at.Compare(t) })
	return l.samples[i:]
}

// growth returns how many messages come and are finished in a second, if the backlog keeps growing.
func (l *lag) growth() (in, out float64, grows bool) {
	for _, period := range []time.Duration{shortLagPeriod, longLagPeriod} {
		if in, out, grows = l.growthIn(period); grows {
			break
		}
	}
	return in, out, grows
}

// growthIn compares the lows and the highs of three periods, so that batches and bursts make no difference. Its rates are
// those between the first high and the last.
func (l *lag) growthIn(period time.Duration) (in, out float64, grows bool) {
	if len(l.samples) == 0 {
		return 0, 0, false
	}
	now := l.samples[len(l.samples)-1].at
	start := now.Add(-3 * period)
	if start.Before(l.began) {
		return 0, 0, false
	}
	var lows, highs [3]lagSample
	var record lagSample
	var longestPause time.Duration // between two records
	for _, s := range l.since(start) {
		i := min(int(s.at.Sub(start)/period), 2)
		if lows[i].at.IsZero() || s.behind < lows[i].behind {
			lows[i] = s
		}
		if s.behind > highs[i].behind {
			highs[i] = s
		}
		if s.behind > record.behind {
			if !record.at.IsZero() {
				longestPause = max(longestPause, s.at.Sub(record.at))
			}
			record = s
		}
	}
	rises := func(x [3]lagSample) bool { return x[0].behind < x[1].behind && x[1].behind < x[2].behind }
	if lows[0].at.IsZero() || !rises(lows) || !rises(highs) || now.Sub(record.at) > max(minLagPause, longestPause*3/2) {
		return 0, 0, false
	}
	if highs[2].finished == highs[0].finished { // one long batch, or a standstill, tells no rate
		return 0, 0, false
	}
	seconds := highs[2].at.Sub(highs[0].at).Seconds()
	out = float64(highs[2].finished-highs[0].finished) / seconds
	return out + float64(highs[2].behind-highs[0].behind)/seconds, out, true
}

// followLag adds the last state of the queue, and tells the job whether it keeps falling behind. Only the backlog of a
// running connector counts. j may be nil.
func (q *ledQueue) followLag(j *job) {
	if j == nil {
		q.lag = lag{}
		return
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.lagNotices = nil; !hasBacklog(q.last) || j.progress.State != Running {
		q.lag = lag{}
		return
	}
	q.lag.add(lagSample{at: q.at, behind: queued(q.last) + q.last.Session.Dropped + j.stale.Load(), finished: j.written.Load() + j.rejected.Load()})
	if in, out, grows := q.lag.growth(); grows {
		j.lagNotices = []target.Notice{{Level: target.Problem, Text: fmt.Sprintf(
			"it keeps falling behind, by %s so far: %s messages a second come in, and %s go out, with a round trip of %v. %s. If that does not help, the link or the target is too slow",
			health.Span(time.Duration(oldestMs(q.last))*time.Millisecond), rateText(in), rateText(out),
			j.pace.RoundTrip.Round(100*time.Microsecond), cmp.Or(j.pace.Remedy, "Check its target"))}}
	}
}

func rateText(perSecond float64) string {
	if perSecond < 100 {
		return fmt.Sprintf("%.1f", perSecond)
	}
	return fmt.Sprintf("%.0f", perSecond)
}

// SetPace says what limits the connector's rate, in case it falls behind.
func (s *Session) SetPace(p target.Pace) {
	s.job.mu.Lock()
	defer s.job.mu.Unlock()
	s.job.pace = p
}

// notePace is called after a batch that took so long.
func (p *pump) notePace(w target.Writer, took time.Duration) {
	if pacer, ok := w.(target.Pacer); ok {
		p.session.SetPace(pacer.Pace())
		return
	}
	if p.shortestBatch == 0 || took < p.shortestBatch {
		p.shortestBatch = took
	}
	p.session.SetPace(target.Pace{
		RoundTrip: p.shortestBatch, Remedy: "Its batches grow by themselves. Divide its topics among several connectors, which write side by side",
	})
}
