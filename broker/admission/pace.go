package admission

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/tokenbucket"
)

// Pace limits how many connections are accepted per second. Other connections wait in the
// listener's backlog, which costs the kernel little and this process nothing. When the
// backlog is full, clients try again by themselves.
//
// Accepting too many connections would take processor time from everything else. Raft suffers
// most, because its leaders may be silent for only a quarter of a second. So the rate adapts:
// while connections arrive, Probe wakes up every few milliseconds. If it wakes up late, the
// processors are overloaded, and fewer connections are accepted. Publishers notice long before
// raft does. While they wait for acknowledgements, a much smaller delay counts.
//
// A Pace is safe for concurrent use: maxRate does not change, mu guards the rest. A nil Pace has
// no limit.
type Pace struct {
	maxRate float64 // the highest rate per second, 0 for no limit

	mu           sync.Mutex
	bucket       tokenbucket.Bucket // has the present rate, and a token for each connection that may be accepted now
	refilled     time.Time          // when bucket was last filled
	starvedSince time.Time          // since when connections have had to wait for tokens; zero if they do not
	probing      bool
}

// NewPace returns a Pace for at most rate connections per second; 0 or less for no limit.
func NewPace(rate float64, now time.Time) *Pace {
	rate = max(rate, 0)
	return &Pace{maxRate: rate, bucket: tokenbucket.Bucket{Rate: rate, Tokens: rate}, refilled: now}
}

// Wait returns true as soon as another connection may be accepted, and false if ctx or done
// ends before.
func (p *Pace) Wait(ctx context.Context, done <-chan struct{}) bool {
	for {
		d := p.take(time.Now())
		if d <= 0 {
			return true
		}
		t := time.NewTimer(d)
		select {
		case <-t.C:
		case <-ctx.Done():
			t.Stop()
			return false
		case <-done:
			t.Stop()
			return false
		}
	}
}

// take takes a token, or returns how long to wait for one.
func (p *Pace) take(now time.Time) (wait time.Duration) {
	if p == nil || p.maxRate == 0 {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	burst := max(p.bucket.Rate*acceptBurstSeconds, 1)
	p.bucket.Fill(now.Sub(p.refilled), burst)
	p.refilled = now
	if p.bucket.Tokens == burst {
		p.starvedSince = time.Time{}
	}
	if p.bucket.Tokens < 1 {
		if p.starvedSince.IsZero() {
			p.starvedSince = now
		}
		return max(p.bucket.Until(1), minAcceptPause)
	}
	p.bucket.Tokens--
	return 0
}

// GiveBack returns the token of a connection that was closed at once, so that connections of
// banned addresses do not use up the rate.
func (p *Pace) GiveBack() {
	if p == nil || p.maxRate == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.bucket.Tokens++
}

// Accepted is called after each accept. If it returns true, no Probe is running, and the
// caller must run one in a goroutine.
func (p *Pace) Accepted() (probe bool) {
	if p.maxRate == 0 {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	probe = !p.probing
	p.probing = true
	return probe
}

// Probe measures how late it wakes up and adapts the rate. It returns when no connection has
// arrived for a while and the rate is back at its maximum, or when done is closed. acksAbove
// returns how many acknowledgements of messages have ever taken longer than some time.
func (p *Pace) Probe(done <-chan struct{}, acksAbove func(time.Duration) uint64) {
	slow := ackWatch{threshold: slowAckThreshold, count: acksAbove(slowAckThreshold)}
	stuck := ackWatch{threshold: stuckAckThreshold, count: acksAbove(stuckAckThreshold)}
	var starvedAt time.Time
	t := time.NewTimer(probeInterval)
	defer t.Stop()
	for {
		due := time.Now().Add(probeInterval)
		t.Reset(probeInterval)
		select {
		case <-t.C:
		case <-done:
			return
		}
		acksSlow, acksStuck, now := slow.hasRisen(acksAbove), stuck.hasRisen(acksAbove), time.Now()
		if now.Sub(due) > probeDelayLimit {
			starvedAt = now
		}
		if acksStuck && now.Sub(starvedAt) < slowAckWindow {
			p.giveWay()
		} else if !p.adapt(now.Sub(due), acksSlow, now) {
			return
		}
	}
}

// ackWatch follows how many acknowledgements have taken longer than a threshold.
type ackWatch struct {
	threshold time.Duration
	count     uint64
	roseAt    time.Time
}

// hasRisen reports whether there was another one within slowAckWindow.
func (w *ackWatch) hasRisen(acksAbove func(time.Duration) uint64) bool {
	if n := acksAbove(w.threshold); n != w.count {
		w.count, w.roseAt = n, time.Now()
	}
	return time.Since(w.roseAt) < slowAckWindow
}

// giveWay lowers the rate further than adapt does, because the node has too little processor time for the clients that it has.
func (p *Pace) giveWay() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.slowDown(overloadAcceptRate)
}

// adapt changes the rate, depending on how late a probe was, and whether publishers have waited long
// lately. It returns false when probing may end.
func (p *Pace) adapt(late time.Duration, acksSlow bool, now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch least := p.minYieldRate(now); {
	case late > probeDelayLimit:
		p.slowDown(minAcceptRate)
	case late > yieldDelayLimit && acksSlow && p.bucket.Rate > least:
		p.slowDown(least)
	default:
		p.bucket.Rate = min(p.bucket.Rate+p.maxRate*probeStep, p.maxRate)
	}
	p.probing = now.Sub(p.refilled) < probeIdleTimeout || p.bucket.Rate < p.maxRate
	return p.probing
}

// minYieldRate returns the rate that remains when connections yield to publishers. It rises while connections wait,
// because publishers may be slow for ever. Clients would then give up in the backlog, and their dead connections
// would use up the rate. mu is held.
func (p *Pace) minYieldRate(now time.Time) float64 {
	part := yieldMinFraction
	if !p.starvedSince.IsZero() {
		part *= math.Exp2(float64(now.Sub(p.starvedSince)) / float64(yieldDoublingTime))
	}
	return max(p.maxRate*min(part, 1), minAcceptRate)
}

// slowDown lowers the rate, but not below least. mu is held.
func (p *Pace) slowDown(least float64) {
	p.bucket.Rate = max(p.bucket.Rate*probeBackoff, min(p.bucket.Rate, least))
	p.bucket.Tokens = min(p.bucket.Tokens, 1)
}

// Rate returns the present limit of accepted connections per second, 0 for no limit.
func (p *Pace) Rate() float64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.bucket.Rate
}
