package users

import (
	"context"
	"crypto/pbkdf2"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/auth"
)

// slowLogins runs logins whose checks take a while, so that they overlap.
type slowLogins struct {
	sync.WaitGroup
	limit        auth.GuessLimit
	right, wrong atomic.Int32 // that were checked
}

// start returns when the login is being checked, waits, or was refused.
func (s *slowLogins) start(g auth.Guess) {
	s.Go(func() {
		ctx, end := context.WithCancel(context.Background())
		defer end()
		g.Context = ctx
		wasRight, err := s.limit(g)
		if err != nil {
			return
		}
		time.Sleep(time.Millisecond)
		if string(g.Password) != "right" {
			s.wrong.Add(1)
			return
		}
		s.right.Add(1)
		wasRight()
	})
	synctest.Wait()
}

// TestLoginsWaitForChecksInProgress: right passwords are refused only if wrong ones alone use up a limit, and no more wrong
// ones are checked than it allows.
func TestLoginsWaitForChecksInProgress(t *testing.T) {
	for name, c := range map[string]struct {
		limit func(*GuessLimiter, auth.Guess) (func(), error)
		burst int
		guess func(i int, password any) auth.Guess
	}{
		"address": {(*GuessLimiter).Count, ofAddress.burst, func(_ int, p any) auth.Guess { return guess("fleet", "proxy", p) }},
		"name":    {(*GuessLimiter).Count, ofName.burst, func(i int, p any) auth.Guess { return guess("fleet", i, p) }},
		"API":     {(*GuessLimiter).CountAtAPI, ofAddress.burst, func(i int, p any) auth.Guess { return guess(i, "office", p) }},
	} {
		for _, wrong := range []int{0, c.burst - 1, c.burst, 100} {
			for _, order := range []string{"wrong ones before", "wrong ones first", "right ones first"} {
				t.Run(fmt.Sprint(name, "/", wrong, "/", order), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						l := NewGuessLimiter()
						s := slowLogins{limit: func(g auth.Guess) (func(), error) { return c.limit(l, g) }}
						startRight := func() {
							for i := range 30 {
								s.start(c.guess(1000+i, "right"))
							}
						}
						if order == "right ones first" {
							startRight()
						}
						for i := range wrong {
							s.start(c.guess(i, i))
						}
						if order == "wrong ones before" {
							s.Wait()
						}
						if order != "right ones first" {
							startRight()
						}
						s.Wait()
						synctest.Wait()
						if got := int(s.wrong.Load()); got != min(wrong, c.burst) {
							t.Errorf("%d wrong passwords were checked", got)
						}
						if got := s.right.Load(); wrong < c.burst && got != 30 || wrong >= c.burst && order != "right ones first" && got != 0 {
							t.Errorf("%d of 30 right passwords were checked", got)
						}
						if listed := append(l.UsedUp(), l.LockedOut()...); wrong < c.burst && len(listed) > 0 {
							t.Errorf("nobody is locked out, but %+v", listed)
						}
						if listed := l.UsedUp(); name == "name" && wrong >= c.burst && len(listed) != 1 {
							t.Errorf("used up: %+v", listed)
						}
						if n := len(l.real.names.checking) + len(l.real.pairs.checking) + len(l.senders.checking); n > 0 {
							t.Errorf("%d checks are left", n)
						}
					})
				})
			}
		}
	}
}

// TestWaitingTellsNothing: the password that is being checked waits like any other. A login that is cancelled meanwhile
// has not failed.
func TestWaitingTellsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewGuessLimiter()
		checked(l.Count, ofAddress.burst-1, func(i int) auth.Guess { return guess("ann", "here", i) })
		slow := guess("ann", "here", "right")
		slow.Context = t.Context()
		if _, err := l.Count(slow); err != nil {
			t.Fatal(err)
		}
		for _, password := range []any{"right", "new", 0} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			g := guess("ann", "here", password)
			g.Context = ctx
			if _, err := l.Count(g); !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, access.ErrBadCredentials) {
				t.Errorf("%v: %v", password, err)
			}
			cancel()
		}
	})
}

// heldMemory keeps the checks of a Verifier in progress until it is closed.
type heldMemory chan struct{}

func (m heldMemory) Recall(*access.Credentials, string) (isRight, isKnown bool) {
	<-m
	return false, false
}

func (heldMemory) Remember(*access.Credentials, string) {}

// TestFleetLogsInAtOnceBesideOldPasswords, with real hashes.
func TestFleetLogsInAtOnceBesideOldPasswords(t *testing.T) {
	sum, err := pbkdf2.Key(sha256.New, "right", []byte("saltsalt"), 1000, sha256.Size)
	if err != nil {
		t.Fatal(err)
	}
	hashes := []string{auth.PBKDF2Hash("sha256", 1000, []byte("saltsalt"), sum)}
	for old, want := range map[int]int32{9: 30, 10: 0} {
		synctest.Test(t, func(t *testing.T) {
			held := make(heldMemory)
			v := auth.NewVerifier(held).Limited(NewGuessLimiter().Count)
			var logins sync.WaitGroup
			var accepted atomic.Int32
			for i := range old + 30 {
				c := &access.Credentials{Username: "fleet", HasPassword: true, Password: []byte("right")}
				if i < old {
					c.Password = fmt.Append(nil, "old", i)
				}
				logins.Go(func() {
					if _, err := v.Match(t.Context(), c, hashes); err == nil {
						accepted.Add(1)
					} else if !errors.Is(err, access.ErrBadCredentials) {
						t.Error(err)
					}
				})
				synctest.Wait()
			}
			close(held)
			if logins.Wait(); accepted.Load() != want {
				t.Errorf("beside %d old passwords, %d of 30 logins are accepted", old, accepted.Load())
			}
		})
	}
}
