package auth

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"sync"
	"time"
	"unsafe"

	"github.com/shoalmq/shoal/broker/access"
)

// breaker stops requests to a back end that keeps failing. Somebody may send names or passwords at which
// the back end fails, though it works for everybody else. So clients at addresses that had no failure in
// the row are still let through, until there are breakAddresses. It is safe for concurrent use.
type breaker struct {
	now func() time.Time

	mu      sync.Mutex
	failed  int       // failures in a row
	until   time.Time // no requests until then
	probing bool
	of      map[string]struct{} // the addresses that had a failure in the row
}

// enter reports whether a request may be sent for a client at an address. After each true the caller must
// call leave.
func (b *breaker) enter(from string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, had := b.of[from]; b.failed < breakAfter || !had && len(b.of) < breakAddresses {
		return true
	}
	if b.probing || b.now().Before(b.until) {
		return false
	}
	b.probing = true
	return true
}

// leave records the result of a request. If the client gave up, the result says nothing about
// the back end.
func (b *breaker) leave(from string, ok, gaveUp bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.probing = false
	switch {
	case ok:
		b.failed = 0
		clear(b.of)
	case !gaveUp:
		if b.of == nil {
			b.of = make(map[string]struct{})
		}
		if len(b.of) < breakAddresses {
			b.of[from] = struct{}{}
		}
		b.failed = min(b.failed+1, breakAfter)
		b.until = b.now().Add(breakFor)
	}
}

// answerCache caches answers. Its key is a digest of the request, made with a random secret,
// so that passwords do not stay in memory longer than their CONNECT. It is safe for
// concurrent use.
type answerCache struct {
	now    func() time.Time
	secret [sha256.Size]byte

	mu      sync.Mutex
	answers map[[sha256.Size]byte]cached
	bytes   int // of the identities in answers
}

type cached struct {
	who   *access.Identity
	err   error
	until time.Time
}

func newAnswerCache(now func() time.Time) *answerCache {
	c := &answerCache{now: now, answers: make(map[[sha256.Size]byte]cached)}
	rand.Read(c.secret[:])
	return c
}

func (c *answerCache) digest(asked []byte) (sum [sha256.Size]byte) {
	h := hmac.New(sha256.New, c.secret[:])
	h.Write(asked)
	h.Sum(sum[:0])
	return sum
}

func (c *answerCache) find(asked []byte) (*access.Identity, error, bool) {
	sum := c.digest(asked)
	c.mu.Lock()
	defer c.mu.Unlock()
	a, ok := c.answers[sum]
	if !ok || !c.now().Before(a.until) {
		return nil, nil, false
	}
	return a.who, a.err, true
}

// keep caches an answer, at most until its identity expires. A full cache is emptied first.
func (c *answerCache) keep(asked []byte, who *access.Identity, err error, ttl time.Duration) {
	if ttl <= 0 {
		return
	}
	until := c.now().Add(ttl)
	if who != nil && !who.Expires.IsZero() && who.Expires.Before(until) {
		until = who.Expires
	}
	sum := c.digest(asked)
	c.mu.Lock()
	defer c.mu.Unlock()
	size := identityBytes(who)
	c.bytes -= identityBytes(c.answers[sum].who)
	if len(c.answers) >= maxCachedAnswers || c.bytes+size > maxCachedBytes {
		clear(c.answers)
		c.bytes = 0
	}
	c.answers[sum] = cached{who, err, until}
	c.bytes += size
}

// identityBytes estimates the memory of an identity from the back end.
func identityBytes(who *access.Identity) int {
	if who == nil {
		return 0
	}
	n := int(unsafe.Sizeof(*who)) + len(who.Username) + len(who.ClientID) + len(who.Groups)*int(unsafe.Sizeof("")) + len(who.Grants)*int(unsafe.Sizeof(access.Grant{}))
	for _, g := range who.Groups {
		n += len(g)
	}
	for name, value := range who.Claims {
		n += len(name) + len(value) + 2*int(unsafe.Sizeof(""))
	}
	for i := range who.Grants {
		n += len(who.Grants[i].Filter)
	}
	return n
}
