package users

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
)

const (
	maxUsedUp = 1000
	// usedUpMemory is longer than the intervals of ofName and ofAddress, so that an entry stays listed while the guesses go on.
	usedUpMemory = time.Minute
)

// UsedUpGuesses is a real user whose password is not checked for one address, or for new addresses.
type UsedUpGuesses struct {
	User, Host string
	// IsKnown says that the user has logged in from Host before.
	IsKnown     bool
	Logins      uint64
	Since, Last time.Time
}

// usedUpList has its entries by user and host.
type usedUpList map[[2]string]UsedUpGuesses

func (all usedUpList) add(user, host string, isKnown bool, now time.Time) {
	x, ok := all[[2]string{user, host}]
	if !ok {
		if len(all) >= maxUsedUp {
			return
		}
		x = UsedUpGuesses{User: strings.Clone(user), Host: host, Since: now}
	}
	x.IsKnown, x.Logins, x.Last = x.IsKnown || isKnown, x.Logins+1, now
	all[[2]string{x.User, x.Host}] = x
}

// latest returns the entries of the last minute, sorted. It forgets the others.
func (all usedUpList) latest() []UsedUpGuesses {
	maps.DeleteFunc(all, func(_ [2]string, x UsedUpGuesses) bool { return time.Since(x.Last) >= usedUpMemory })
	return slices.SortedFunc(maps.Values(all), func(a, b UsedUpGuesses) int {
		return cmp.Or(strings.Compare(a.User, b.User), strings.Compare(a.Host, b.Host))
	})
}

// UsedUp returns the users whose allowance for all new addresses was used up in the last minute.
func (l *GuessLimiter) UsedUp() []UsedUpGuesses {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.usedUp.latest()
}

// LockedOut returns the addresses that were refused in the last minute because of their own guesses for a user.
func (l *GuessLimiter) LockedOut() []UsedUpGuesses {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lockedOut.latest()
}
