package auth

import (
	"context"
	"crypto/rand"
	"fmt"
	"runtime"
	"slices"
	"sync"

	"github.com/shoalmq/shoal/broker/access"
)

// Verifier checks passwords against stored hashes: see stored.go. Fast hashes are computed at once.
// Slow ones take turns, and right passwords are remembered, as in Passwords.
type Verifier struct {
	queue  *fairQueue
	secret [32]byte

	mu    sync.Mutex
	known map[[32]byte]struct{}
}

// NewVerifier returns a Verifier that remembers nothing yet.
func NewVerifier() *Verifier {
	v := &Verifier{queue: newFairQueue(max(1, runtime.GOMAXPROCS(0)-1)), known: make(map[[32]byte]struct{})}
	rand.Read(v.secret[:])
	return v
}

// Match returns the hash that the client's password matches, or access.ErrBadCredentials. An invalid
// hash matches nothing.
func (v *Verifier) Match(ctx context.Context, c *access.Credentials, hashes []string) (string, error) {
	if err := checkPassword(c.Password); err != nil {
		return "", fmt.Errorf("%w: %w", access.ErrBadCredentials, err)
	}
	fast, slow := splitBySpeed(hashes)
	for _, e := range fast {
		if e.hash.verify(c.Password) && c.HasPassword {
			return e.text, nil
		}
	}
	if len(slow) == 0 {
		return "", access.ErrBadCredentials
	}
	isRemembered := func(e entry) bool { return v.isRemembered(loginDigest(&v.secret, c, e.text)) }
	if i := slices.IndexFunc(slow, isRemembered); i >= 0 {
		return slow[i].text, nil
	}
	if err := v.queue.acquire(ctx, c.Peer.Host()); err != nil {
		return "", fmt.Errorf("check password: %w", err)
	}
	defer v.queue.release()
	for _, e := range slow { // another client may have had the same password meanwhile
		if isRemembered(e) || e.hash.verify(c.Password) && c.HasPassword {
			v.remember(loginDigest(&v.secret, c, e.text))
			return e.text, nil
		}
	}
	return "", access.ErrBadCredentials
}

// Decoy takes as long as Match takes for a wrong password.
func (v *Verifier) Decoy(ctx context.Context, c *access.Credentials, hashes []string) error {
	_, slow := splitBySpeed(hashes)
	if len(slow) == 0 || checkPassword(c.Password) != nil {
		return nil
	}
	return spendOn(ctx, v.queue, c, slow...)
}

// splitBySpeed parses hashes, and leaves out invalid ones.
func splitBySpeed(hashes []string) (fast, slow []entry) {
	for _, text := range hashes {
		h, err := parseStored(text)
		if err != nil {
			continue
		}
		switch h.(type) {
		case *saltedHash, *sha512Hash:
			fast = append(fast, entry{text, h})
		default:
			slow = append(slow, entry{text, h})
		}
	}
	return fast, slow
}

func (v *Verifier) isRemembered(sum [32]byte) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	_, ok := v.known[sum]
	return ok
}

func (v *Verifier) remember(sum [32]byte) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(v.known) >= maxKnownPasswords {
		clear(v.known)
	}
	v.known[sum] = struct{}{}
}
