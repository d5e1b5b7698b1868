package users

import (
	"slices"
	"time"
)

// guessRate allows burst guesses at once, and then one in each interval.
type guessRate struct {
	burst    int
	interval time.Duration
}

// debts has what its keys have used of a rate.
type debts struct {
	rate  guessRate
	cause error // of a refusal
	byKey recentTable[debt]
	// checking has the keys with charges that may still be taken back.
	checking map[uint64]*runningChecks
}

func newDebts(r guessRate, size int, cause error) *debts {
	return &debts{r, cause, recentTable[debt]{size: size}, map[uint64]*runningChecks{}}
}

type debt struct {
	paidAt time.Time
	// counted has sums of the latest passwords, the latest last. To repeat one is no new guess.
	counted []uint32
}

// spareSums is how many passwords a debt remembers beyond its burst. A right one takes a place while it is checked, and must
// not push a wrong one out.
const spareSums = 2

// charge is one guess, as one table counts it.
type charge struct {
	to       *debts
	key      uint64
	password uint32 // its sum, or eachTime
}

// eachTime stands for a password that counts also if it is repeated.
const eachTime = 0

// chargeAll makes all charges or none. It also refuses a password that was counted before: that may be the right one, of a
// client that has given up, and letting it pass would give a guesser free tries. A refusal comes with an outcome if a check in
// progress may still make room.
func chargeAll(now time.Time, charges ...charge) (outcome <-chan struct{}, _ error) {
	for _, c := range charges {
		if wait := c.wait(now); wait > 0 {
			return c.nextOutcome(), &TooManyGuesses{wait, c.to.cause}
		}
	}
	for _, c := range charges {
		c.add(now)
	}
	return nil, nil
}

func (c charge) wait(now time.Time) time.Duration {
	d, _ := c.to.byKey.find(c.key)
	return max(d.paidAt.Sub(now), 0) - time.Duration(c.to.rate.burst-1)*c.to.rate.interval
}

func (c charge) add(now time.Time) {
	d, _ := c.to.byKey.find(c.key)
	if !d.forget(c.password) {
		d.paidAt = now.Add(max(d.paidAt.Sub(now), 0) + c.to.rate.interval)
	}
	if c.password != eachTime {
		if len(d.counted) == c.to.rate.burst+spareSums {
			d.forget(d.counted[0])
		}
		d.counted = append(d.counted, c.password)
	}
	c.to.byKey.put(c.key, d)
}

// refund takes back the charge for this password, and no others.
func (c charge) refund(now time.Time) {
	d, _ := c.to.byKey.find(c.key)
	if c.password != eachTime && !d.forget(c.password) {
		return
	}
	// Wrong passwords stay when they are paid for, because their devices go on repeating them.
	if d.paidAt = d.paidAt.Add(-c.to.rate.interval); d.paidAt.After(now) || len(d.counted) > 0 {
		c.to.byKey.put(c.key, d)
	} else {
		c.to.byKey.remove(c.key)
	}
}

// forget removes a password from counted, and reports whether it was there.
func (d *debt) forget(password uint32) bool {
	i := slices.Index(d.counted, password)
	if i >= 0 {
		d.counted = slices.Delete(d.counted, i, i+1)
	}
	return i >= 0
}
