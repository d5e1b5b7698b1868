package admin

import (
	"hash/maphash"
	"sync"
	"time"
)

// An address may fail addressAttempts times at once, and then once in each addressInterval. All addresses together have the
// limit of a user, which counts right passwords too, because each costs a commit. It is the wider one, so one address
// cannot lock a user out.
const (
	addressAttempts, addressInterval = 10, 30 * time.Second
	userAttempts, userInterval       = 60, 10 * time.Second
)

// loginLimiter limits the attempts to log in at this node. The zero value is ready. Safe for concurrent use.
type loginLimiter struct {
	mu               sync.Mutex
	addresses, users debts
}

// debts has the time at which the attempts of a name are paid off. Names share its slots, so that strangers can neither
// fill the memory nor make it forget.
type debts map[uint16]time.Time

var slotSeed = maphash.MakeSeed()

func slotOf(name string) uint16 { return uint16(maphash.String(slotSeed, name)) }

// take counts an attempt before its password is checked, so that many at once get no more tries. If the attempt is not
// allowed, take returns how long to wait.
func (l *loginLimiter) take(address, user string, now time.Time) (wait time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.addresses == nil {
		l.addresses, l.users = debts{}, debts{}
	}
	a, u := slotOf(address), slotOf(user)
	ofAddress, ofUser := max(l.addresses[a].Sub(now), 0)+addressInterval, max(l.users[u].Sub(now), 0)+userInterval
	if wait = max(ofAddress-addressAttempts*addressInterval, ofUser-userAttempts*userInterval); wait > 0 {
		return wait
	}
	l.addresses[a], l.users[u] = now.Add(ofAddress), now.Add(ofUser)
	return 0
}

// succeeded gives an address its last attempt back, and no earlier ones.
func (l *loginLimiter) succeeded(address string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := slotOf(address)
	l.addresses[a] = l.addresses[a].Add(-addressInterval)
}
