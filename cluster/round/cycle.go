package round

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

	steps
)

// Cycle says when the clients of a node take their steps. Clients that take the same step together
// are a round. In a crowd, a round begins when the one before has ended and its clients have come with
// their next step. The kinds of steps take turns. The zero value is ready for use, by any number of
// goroutines.
//
// Only clients that connect make a crowd, because one connection may send any number of SUBSCRIBEs.
type Cycle struct {
	mu         sync.Mutex
	waiting    [steps]*round    // nil if nobody waits for this step
	underway   list.List        // of *round: those that have begun and not ended, the oldest first
	last       *round           // the one that has begun last, nil if none has
	unfinished int              // tickets that have not left
	opens      [crowd]time.Time // when the latest tickets for Open came, the oldest first
	came       int              // tickets since last began
	cameAt     time.Time        // when the latest of them came
	crowdAt    time.Time        // when a crowd has last begun to open its sessions
	timer      *time.Timer      // calls advance
	due        time.Time        // when it does; zero if it is not running
}

// round has the clients that take a step together. The lock of the Cycle guards it.
type round struct {
	step                Step
	starts              []func(crowded bool) // nil when it has begun
	size, left          int                  // tickets; those that have not left
	first, began, ended time.Time            // first: when its first ticket came
	place               *list.Element        // in underway, once it has begun
}

// Ticket is one client's place in a round. The zero value is ready for one Join and one Leave. The
// lock of the Cycle guards it.
type Ticket struct {
	round *round
	left  bool
}

// Join adds t to the next round of a step, and calls start when that round begins. crowded says
// whether the round is a crowd. If all its tickets leave before, it never begins.
//
// start may be called by any goroutine that calls Join or Leave, with the locks that it holds. So
// start must not block, and should only wake another goroutine.
func (c *Cycle) Join(t *Ticket, step Step, start func(crowded bool)) {
	c.mu.Lock()
	if t.left {
		c.mu.Unlock()
		return
	}
	now := time.Now()
	if c.waiting[step] == nil {
		c.waiting[step] = &round{step: step, first: now}
	}
	r := c.waiting[step]
	r.starts = append(r.starts, start)
	r.size, r.left, t.round = r.size+1, r.left+1, r
	c.unfinished, c.came, c.cameAt = c.unfinished+1, c.came+1, now
	if step == Open {
		copy(c.opens[:], c.opens[1:])
		c.opens[crowd-1] = now
	}
	c.advance(now)
}

// Leave says that the step of t is over, with or without success. It may come before Join, or before
// the round begins: commands also leave with others that are in a hurry.
func (c *Cycle) Leave(t *Ticket) {
	c.mu.Lock()
	r := t.round
	if t.round, t.left = nil, true; r == nil {
		c.mu.Unlock()
		return
	}
	c.unfinished--
	if r.left--; r.left > 0 {
		c.mu.Unlock()
		return
	}
	if r.place == nil {
		c.waiting[r.step] = nil
	} else {
		c.underway.Remove(r.place)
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
	return time.Since(c.crowdAt) < memory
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
		starts, crowded := r.starts, r.size >= crowd
		r.starts, r.began, r.place = nil, now, c.underway.PushBack(r)
		c.waiting[r.step], c.last, c.came = nil, r, 0
		if crowded && r.step == Open {
			c.crowdAt = now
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
	after := steps - 1
	if c.last != nil {
		after = c.last.step
	}
	for i := range steps {
		r := c.waiting[(after+1+i)%steps]
		switch {
		case r == nil:
			continue
		case r.size >= full:
			return r, time.Time{}
		case first == nil:
			first, due = r, c.turn(now)
		}
		if latest := r.first.Add(mostWait); latest.Before(due) {
			first, due = r, latest
		}
	}
	return first, due
}

// turn returns when the last round lets the next one begin.
func (c *Cycle) turn(now time.Time) time.Time {
	l := c.last
	switch {
	case l == nil || !c.hasCrowd(now) || c.hangs(now):
		return time.Time{}
	case l.left > 0:
		return l.began.Add(mostWait)
	case c.came >= l.size:
		return time.Time{}
	}
	due := l.ended.Add(linger)
	if soon := c.cameAt.Add(lastCall); 4*c.came >= 3*l.size && soon.Before(due) {
		return soon
	}
	return due
}

// hasCrowd reports whether a crowd has connected lately, or one is forming: several clients have just
// connected, and as many steps are unfinished.
func (c *Cycle) hasCrowd(now time.Time) bool {
	return now.Sub(c.crowdAt) < memory || c.unfinished >= crowd && now.Sub(c.opens[0]) < mostWait
}

// hangs reports whether a round has not ended for long. Then a shard or a node does not answer, and most
// rounds would have a client that waits for it.
func (c *Cycle) hangs(now time.Time) bool {
	oldest := c.underway.Front()
	return oldest != nil && now.Sub(oldest.Value.(*round).began) >= hangTime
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
