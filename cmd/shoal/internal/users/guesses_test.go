package users

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/auth"
)

func guess(user, host, password any) auth.Guess {
	return auth.Guess{User: fmt.Sprint(user), Host: fmt.Sprint(host), Password: fmt.Append(nil, password)}
}

// checked returns how many of n guesses pass.
func checked(limit auth.GuessLimit, n int, next func(i int) auth.Guess) (passed int) {
	for i := range n {
		if _, err := limit(next(i)); err == nil {
			passed++
		}
	}
	return passed
}

func logIn(limit auth.GuessLimit, user, host any) error {
	wasRight, err := limit(guess(user, host, "right"))
	if err == nil {
		wasRight()
	}
	return err
}

// TestOneAddressLocksNobodyElseOut, however long it goes on.
func TestOneAddressLocksNobodyElseOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, want := NewGuessLimiter(), ofAddress.burst
		for round := range 100 {
			if n := checked(l.Count, 30, func(i int) auth.Guess { return guess("ann", "here", 30*round+i) }); n != want {
				t.Fatalf("round %d: %d guesses", round, n)
			}
			if err := logIn(l.Count, "ann", "here"); !errors.Is(err, access.ErrBadCredentials) {
				t.Fatalf("the guesser gets %v", err)
			}
			if err := errors.Join(logIn(l.Count, "ann", round), logIn(l.Count, "bob", "here")); err != nil {
				t.Fatal(err)
			}
			time.Sleep(ofAddress.interval)
			want = 1
		}
	})
}

// TestKnownAddressHasItsOwnAllowance: but only for its own name, and its logins give nobody further guesses.
func TestKnownAddressHasItsOwnAllowance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewGuessLimiter()
		n := checked(l.Count, 100, func(i int) auth.Guess {
			if err := errors.Join(logIn(l.CountAtAPI, "ann", "office"), logIn(l.Count, "bob", i)); err != nil {
				t.Fatal(err)
			}
			return guess("ann", i, i)
		})
		if err := logIn(l.CountAtAPI, "ann", "new"); n != ofName.burst || !errors.Is(err, access.ErrTooManyGuesses) {
			t.Errorf("%d guesses, and then %v", n, err)
		}
		n = checked(l.Count, 100, func(i int) auth.Guess {
			_ = logIn(l.Count, "ann", "office") // refused in the end
			return guess("ann", "office", i)
		})
		if n != ofAddress.burst {
			t.Errorf("the known address has %d guesses", n)
		}
	})
}

// TestFleetIsNotLockedOut: its devices share a name and few addresses, come all at once, and some have former passwords.
func TestFleetIsNotLockedOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewGuessLimiter()
		if n := checked(l.Count, 1000, func(i int) auth.Guess { return guess("fleet", i%7, []string{"right", "old", "older"}[i%3]) }); n != 1000 {
			t.Errorf("%d logins are checked", n)
		}
		for i := range 1000 {
			_, err := l.Count(guess("fleet", -i, "old"))
			if err := errors.Join(err, logIn(l.Count, "fleet", i)); err != nil {
				t.Fatal(i, err)
			}
		}
	})
}

// TestInventedNames neither fill the memory, nor lock a user out, nor make the node forget guesses.
func TestInventedNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewGuessLimiter()
		checked(l.Count, 100, func(i int) auth.Guess { return guess("ann", i, i) })
		checked(l.CountAtAPI, 2*maxDebts+1, func(i int) auth.Guess { return auth.Guess{User: fmt.Sprint(i), Host: fmt.Sprint(i), IsDecoy: true} })
		for _, d := range []*debts{l.decoys.names, l.decoys.pairs, l.senders} {
			if n := len(d.byKey.newer) + len(d.byKey.older); n > 2*maxDecoyDebts {
				t.Errorf("%d entries", n)
			}
		}
		if ann, bob := logIn(l.Count, "ann", "new"), logIn(l.Count, "bob", "new"); ann == nil || bob != nil {
			t.Errorf("ann: %v; bob: %v", ann, bob)
		}
	})
}

// TestLimitsOfTheAPI: an address has one allowance for all names, and a user's logins are limited.
func TestLimitsOfTheAPI(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewGuessLimiter()
		n := checked(l.CountAtAPI, 100, func(i int) auth.Guess {
			_ = logIn(l.CountAtAPI, "own", "here") // refused in the end
			return guess(i, "here", "summer")
		})
		if n != ofAddress.burst {
			t.Errorf("%d guesses", n)
		}
		for i := range ofLogins.burst + 1 {
			if err := l.CountLogin("ann"); (err == nil) != (i < ofLogins.burst) {
				t.Errorf("login %d: %v", i, err)
			}
		}
	})
}

// TestOnlyRealNamesAreListedAsUsedUp, and only while the guesses go on.
func TestOnlyRealNamesAreListedAsUsedUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewGuessLimiter()
		for user, n := range map[string]int{"ann": ofName.burst, "bob": ofName.burst - 1, "nobody": 100} {
			checked(l.Count, n, func(i int) auth.Guess {
				g := guess(user, i, i)
				g.IsDecoy = user == "nobody"
				return g
			})
		}
		if got := l.UsedUp(); len(got) != 1 || got[0].User != "ann" {
			t.Errorf("got %+v", got)
		}
		time.Sleep(usedUpMemory)
		if got := l.UsedUp(); len(got) != 0 {
			t.Errorf("later: %+v", got)
		}
	})
}

// TestRepeatsCountOnce: devices behind one address each repeat their own old password, between logins with the right one.
// Only the tenth uses up the allowance, and only once. A guesser among them gets what is left of it, and no more.
func TestRepeatsCountOnce(t *testing.T) {
	for devices := 1; devices <= ofAddress.burst; devices++ {
		synctest.Test(t, func(t *testing.T) {
			l, start := NewGuessLimiter(), time.Now()
			repeat := func() { checked(l.Count, devices, func(i int) auth.Guess { return guess("fleet", "proxy", i) }) }
			repeat()
			for range 1000 {
				repeat()
				isUsedUp := devices == ofAddress.burst && time.Since(start) < ofAddress.interval
				if err := logIn(l.Count, "fleet", "proxy"); (err != nil) != isUsedUp {
					t.Fatalf("%d devices, after %v: %v", devices, time.Since(start), err)
				}
				time.Sleep(time.Second)
			}
			if n := checked(l.Count, 100, func(i int) auth.Guess { repeat(); return guess("fleet", "proxy", 100+i) }); n > ofAddress.burst {
				t.Errorf("%d devices: %d guesses", devices, n)
			}
		})
	}
}

// TestGuessesDoNotPushRepeatsOut: a password that comes once is forgotten before those that keep coming.
func TestGuessesDoNotPushRepeatsOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewGuessLimiter()
		for round := range 100 {
			checked(l.Count, 8, func(i int) auth.Guess { return guess("fleet", "proxy", i) })
			_, err := l.Count(guess("fleet", "proxy", 100+round))
			if err := errors.Join(err, logIn(l.Count, "fleet", "proxy")); err != nil {
				t.Fatal(round, err)
			}
			time.Sleep(ofAddress.interval)
		}
	})
}

// TestLockedOutAddressesAreListed: only for real names, and only while logins are refused.
func TestLockedOutAddressesAreListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewGuessLimiter()
		_ = logIn(l.Count, "ann", "here")
		for user, n := range map[string]int{"ann": 13, "bob": 11, "carl": 10, "nobody": 100} {
			checked(l.Count, n, func(i int) auth.Guess {
				g := guess(user, "here", i)
				g.IsDecoy = user == "nobody"
				return g
			})
		}
		now := time.Now()
		if got, want := l.LockedOut(), []UsedUpGuesses{{"ann", "here", true, 3, now, now}, {"bob", "here", false, 1, now, now}}; !slices.Equal(got, want) {
			t.Errorf("got %+v", got)
		}
		time.Sleep(usedUpMemory)
		if got := l.LockedOut(); len(got) != 0 {
			t.Errorf("later: %+v", got)
		}
	})
}
