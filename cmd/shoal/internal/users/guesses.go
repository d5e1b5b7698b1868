package users

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/auth"
)

// This file limits the guesses at chosen passwords that one node checks, by user name and across all ways to log in.
// DESIGN.md has the reasons.

var (
	// ofAddress is what one address may guess for a name, or at the HTTP API for all names.
	ofAddress = guessRate{burst: 10, interval: 30 * time.Second}
	// ofName is what all addresses together may guess that have not logged in with the name. It is the wider one, so one
	// address cannot lock a user out.
	ofName = guessRate{burst: 20, interval: 20 * time.Second}
	// ofLogins limits a user's right passwords at the HTTP API, because each costs a commit.
	ofLogins = guessRate{burst: 60, interval: 10 * time.Second}
)

// A table keeps at least this many of its latest entries, and at most twice as many. A debt takes 100 to 250 bytes, and a
// known address about 30.
const (
	maxDebts      = 1 << 14
	maxDecoyDebts = 1 << 12
	maxKnown      = 1 << 17
)

// TooManyGuesses is the error for a login that has to wait.
type TooManyGuesses struct {
	Wait  time.Duration
	cause error
}

func (r *TooManyGuesses) Error() string {
	return fmt.Sprintf("%v: try again in %.0f s", r.cause, math.Ceil(r.Wait.Seconds()))
}

func (r *TooManyGuesses) Unwrap() error { return r.cause }

// errOwnGuesses is a failed login, so bans still reach whoever goes on guessing.
var errOwnGuesses = fmt.Errorf("%w too often from this address", access.ErrBadCredentials)

var errManyLogins = errors.New("the user has logged in too often")

// GuessLimiter has the guesses at one node. Safe for concurrent use.
type GuessLimiter struct {
	// HasLoggedIn tells of logins at other nodes, and before a restart. It may be set before the first guess.
	HasLoggedIn func(client, user, host string) bool

	salt string

	mu sync.Mutex
	// Anybody can invent names, so those have tables of their own: they cannot displace the debts of real ones.
	real, decoys    byName
	senders, logins *debts // of the HTTP API: by address, and by name
	// known has the pairs of name and address from which the right password has come.
	known recentTable[struct{}]
	// usedUp has real names, and lockedOut pairs of a real name and an address.
	usedUp, lockedOut usedUpList
}

// byName has the debts of names, and of pairs of name and address.
type byName struct{ names, pairs *debts }

// NewGuessLimiter returns one that has counted nothing.
func NewGuessLimiter() *GuessLimiter {
	tables := func(size int) byName {
		return byName{newDebts(ofName, size, access.ErrTooManyGuesses), newDebts(ofAddress, size, errOwnGuesses)}
	}
	return &GuessLimiter{
		salt: rand.Text(), usedUp: usedUpList{}, lockedOut: usedUpList{},
		real: tables(maxDebts), decoys: tables(maxDecoyDebts), known: recentTable[struct{}]{size: maxKnown},
		senders: newDebts(ofAddress, maxDecoyDebts, errOwnGuesses), logins: newDebts(ofLogins, maxDebts, errManyLogins),
	}
}

// sum has a secret salt, so that nobody can make two guesses look the same.
func (l *GuessLimiter) sum(name string, more []byte) uint64 {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s%d:%s%s", l.salt, len(name), name, more))
	return binary.BigEndian.Uint64(sum[:])
}

// Count is the auth.GuessLimit of all listeners.
func (l *GuessLimiter) Count(g auth.Guess) (wasRight func(), _ error) { return l.count(g) }

// CountAtAPI is Count for the HTTP API. No fleet logs in there, so it also limits all failures of an address together.
func (l *GuessLimiter) CountAtAPI(g auth.Guess) (wasRight func(), _ error) {
	return l.count(g, charge{l.senders, l.sum(g.Host, nil), eachTime})
}

// count waits while the allowance is used up by guesses that may turn out right. It does so whatever the password is: if one
// that is being checked could pass, a guesser would learn from having to wait, and leave without being counted.
func (l *GuessLimiter) count(g auth.Guess, more ...charge) (wasRight func(), _ error) {
	name, pair, password := l.sum(g.User, nil), l.sum(g.User, []byte(g.Host)), uint32(l.sum(g.User, g.Password))
	tables := l.real
	if g.IsDecoy {
		tables = l.decoys
	}
	toName, toPair := charge{tables.names, name, password}, charge{tables.pairs, pair, password}
	hasLoggedIn := l.HasLoggedIn != nil && l.HasLoggedIn(g.Client, g.User, g.Host)
	for {
		wasRight, outcome, err := l.admit(g, hasLoggedIn, toName, toPair, more)
		if outcome == nil {
			return wasRight, err
		}
		select {
		case <-outcome:
		case <-g.Context.Done():
			return nil, fmt.Errorf("wait for other logins of the user: %w", g.Context.Err())
		}
	}
}

// admit charges a guess, refuses it, or returns the outcome for which it has to wait.
func (l *GuessLimiter) admit(g auth.Guess, hasLoggedIn bool, toName, toPair charge, more []charge) (wasRight func(), outcome <-chan struct{}, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now, charges := time.Now(), append(slices.Clip(more), toPair)
	_, isKnown := l.known.find(toPair.key)
	if isKnown = isKnown || hasLoggedIn; !isKnown {
		charges = append(charges, toName)
	}
	outcome, err := chargeAll(now, charges...)
	if outcome != nil && g.Context != nil {
		return nil, outcome, nil
	}
	if err == nil && g.Context != nil {
		l.follow(g, toName, charges)
	}
	l.noteUsedUp(g, toName)
	if err != nil {
		if !g.IsDecoy && toPair.wait(now) > 0 {
			l.lockedOut.add(g.User, g.Host, isKnown, now)
		}
		return nil, nil, err
	}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.known.put(toPair.key, struct{}{})
		for _, c := range charges {
			c.refund(time.Now())
		}
	}, nil, nil
}

// follow marks the charges as open until the check has ended. The caller holds mu.
func (l *GuessLimiter) follow(g auth.Guess, toName charge, charges []charge) {
	for _, c := range charges {
		c.beginCheck()
	}
	context.AfterFunc(g.Context, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, c := range charges {
			c.endCheck()
		}
		l.noteUsedUp(g, toName)
	})
}

// noteUsedUp lists a real name that has no allowance left, and no check that may give some back. The caller holds mu.
func (l *GuessLimiter) noteUsedUp(g auth.Guess, toName charge) {
	if now := time.Now(); !g.IsDecoy && toName.wait(now) > 0 && toName.nextOutcome() == nil {
		l.usedUp.add(g.User, "", false, now)
	}
}

// CountLogin counts a login to the HTTP API whose password is right.
func (l *GuessLimiter) CountLogin(user string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, err := chargeAll(time.Now(), charge{l.logins, l.sum(user, nil), eachTime})
	return err
}
