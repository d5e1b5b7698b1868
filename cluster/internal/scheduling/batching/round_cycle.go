package batching

import (
	"container/list"
	"sync"
	"time"
)

// Step is something that a client needs from the cluster before it gets messages. The steps are in
// the order in which a client takes them.
type Step uint8

const (
	// Open asks the client's shard for its session.
	Open Step = iota
	// Confirm confirms the bid for a session that existed before.
	Confirm
	// Subscribe changes subscriptions: in the shard of a durable session, or else in the directory.
	Subscribe
	// Search asks whether there are retained messages for new subscriptions.
	Search

	stepCount
)

// Cycle says when the clients of a node take their steps. Clients that take the same step together
// are a round. In a crowd, a round begins when the previous round has ended and its clients have
// joined for their next step. The kinds of steps take turns. The zero value is ready for use, by
// any number of goroutines.
//
// Only clients that connect make a crowd, because one connection may send any number of SUBSCRIBEs.
type Cycle struct {
	mu         sync.Mutex
	waiting    [stepCount]*round       // nil if nobody waits for this step
	underway   list.List               // holds each *round that has begun and not ended, the oldest first
	last       *round                  // the round that began last, nil if none has
	unfinished int                     // tickets that have not left
	opens      [minCrowdSize]time.Time // when the latest tickets for Open came, the oldest first
	joins      int                     // calls of Join since the last round began
	lastJoinAt time.Time               // time of the latest Join
	crowdAt    time.Time               // when a crowd has last begun to open its sessions
	largeAt    time.Time               // when a round of largeRoundSize has last begun to open its sessions
	inLarge    int                     // clients of such rounds, since there was a pause between them
	timer      *time.Timer             // calls advance
	due        time.Time               // when the timer fires; zero if it is not running
}

// round has the clients that take a step together. The lock of the Cycle guards it.
type round struct {
	step                      Step
	starts                    []func(crowded bool) // nil when it has begun
	size, remaining           int                  // all tickets, and those that have not left
	firstJoinAt, began, ended time.Time            // times of the round's first Join, its start and its end
	element                   *list.Element        // in underway, once it has begun
}

// Ticket is one client's place in a round. The zero value is ready for one Join and one Leave. The
// lock of the Cycle guards it.
type Ticket struct {
	round   *round
	hasLeft bool
}

// Join adds t to the next round of a step, and calls start when that round begins. crowded says
// whether the round is a crowd. If all its tickets leave before, it never begins.
//
// start may be called by any goroutine that calls Join or Leave, with the locks that it holds. So
// start must not block, and should only wake another goroutine.
func (c *Cycle) Join(t *Ticket, step Step, start func(crowded bool)) {
	c.mu.Lock()
	if t.hasLeft {
		c.mu.Unlock()
		return
	}
	now := time.Now()
	if c.waiting[step] == nil {
		c.waiting[step] = &round{step: step, firstJoinAt: now}
	}
	r := c.waiting[step]
	r.starts = append(r.starts, start)
	r.size, r.remaining, t.round = r.size+1, r.remaining+1, r
	c.unfinished, c.joins, c.lastJoinAt = c.unfinished+1, c.joins+1, now
	if step == Open {
		copy(c.opens[:], c.opens[1:])
		c.opens[minCrowdSize-1] = now
	}
	c.advance(now)
}

// Leave reports that the step of t is over, with or without success. It may be called before Join
// or before the round begins, because a waiting command may be sent early together with an urgent
// one.
func (c *Cycle) Leave(t *Ticket) {
	c.mu.Lock()
	r := t.round
	if t.round, t.hasLeft = nil, true; r == nil {
		c.mu.Unlock()
		return
	}
	c.unfinished--
	if r.remaining--; r.remaining > 0 {
		c.mu.Unlock()
		return
	}
	if r.element == nil {
		c.waiting[r.step] = nil
	} else {
		c.underway.Remove(r.element)
	}
	r.ended = time.Now()
	c.advance(r.ended)
}

// Began returns when the round of t began: the zero time if it has not, or if t has left.
func (c *Cycle) Began(t *Ticket) (at time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t.round != nil {
		at = t.round.began
	}
	return at
}

// IsCrowded reports whether a crowd has connected lately. Then another one will probably follow soon.
func (c *Cycle) IsCrowded() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.crowdAt) < crowdExpiry
}

// IsStorm is IsCrowded for a crowd that is large and lasts: a fleet, and not some programs that start together.
func (c *Cycle) IsStorm() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.inLarge >= minStormSize && time.Since(c.largeAt) < stormExpiry
}

// advance begins the rounds that are due, and sets the timer for the next one. It is called with mu
// held, and releases it.
func (c *Cycle) advance(now time.Time) {
	for {
		r, due := c.next(now)
		if r == nil || due.After(now) {
			c.wakeAt(due)
			c.mu.Unlock()
			return
		}
		starts, crowded := r.starts, r.size >= minCrowdSize
		r.starts, r.began, r.element = nil, now, c.underway.PushBack(r)
		c.waiting[r.step], c.last, c.joins = nil, r, 0
		if crowded && r.step == Open {
			c.crowdAt = now
		}
		if r.size >= largeRoundSize && r.step == Open {
			if now.Sub(c.largeAt) >= stormExpiry {
				c.inLarge = 0
			}
			c.largeAt, c.inLarge = now, c.inLarge+r.size
		}
		c.mu.Unlock()
		for _, start := range starts {
			start(crowded)
		}
		c.mu.Lock()
	}
}

// next returns the waiting round that begins first, and when. It is nil if none waits. The zero time
// means at once.
func (c *Cycle) next(now time.Time) (first *round, due time.Time) {
	after := stepCount - 1
	if c.last != nil {
		after = c.last.step
	}
	for i := range stepCount {
		r := c.waiting[(after+1+i)%stepCount]
		switch {
		case r == nil:
			continue
		case r.size >= fullRoundSize:
			return r, time.Time{}
		case first == nil:
			first, due = r, c.nextTurnAt(now)
		}
		if latest := r.firstJoinAt.Add(maxTurnWait); latest.Before(due) {
			first, due = r, latest
		}
	}
	return first, due
}

// nextTurnAt returns the time at which the last round lets the next one begin.
func (c *Cycle) nextTurnAt(now time.Time) time.Time {
	l := c.last
	switch {
	case l == nil || !c.hasCrowd(now) || c.isStalled(now):
		return time.Time{}
	case l.remaining > 0:
		return l.began.Add(maxTurnWait)
	case c.joins >= l.size:
		return time.Time{}
	}
	due := l.ended.Add(nextStepWait)
	if soon := c.lastJoinAt.Add(stragglerWait); 4*c.joins >= 3*l.size && soon.Before(due) {
		return soon
	}
	return due
}

// hasCrowd reports whether a crowd has connected lately, or one is forming: several clients have just
// connected, and as many steps are unfinished.
func (c *Cycle) hasCrowd(now time.Time) bool {
	return now.Sub(c.crowdAt) < crowdExpiry || c.unfinished >= minCrowdSize && now.Sub(c.opens[0]) < maxTurnWait
}

// isStalled reports whether a round has not ended for long. Then a shard or a node does not answer, and most
// rounds would have a client that waits for it.
func (c *Cycle) isStalled(now time.Time) bool {
	oldest := c.underway.Front()
	return oldest != nil && now.Sub(oldest.Value.(*round).began) >= stallTime
}

// wakeAt makes the timer call advance at due; never if that is zero. Called with mu held.
func (c *Cycle) wakeAt(due time.Time) {
	switch {
	case due.Equal(c.due):
	case due.IsZero():
		c.timer.Stop()
	case c.timer == nil:
		c.timer = time.AfterFunc(time.Until(due), func() {
			c.mu.Lock()
			c.due = time.Time{}
			c.advance(time.Now())
		})
	default:
		c.timer.Reset(time.Until(due))
	}
	c.due = due
}
