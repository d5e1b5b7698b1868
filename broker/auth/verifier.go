package auth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/access"
)

// Verifier checks passwords against stored hashes: see stored.go. Fast hashes are computed at once.
// Slow ones take turns, and right passwords are remembered, as in Passwords.
type Verifier struct {
	queue  *fairQueue
	memory Memory
	limit  *GuessLimit // a pointer keeps the type comparable
}

// Memory remembers which password matches a slow hash of a user. It is safe for concurrent use.
type Memory interface {
	// Recall reports whether the client's password is the remembered one, and whether any is remembered.
	Recall(c *access.Credentials, hash string) (isRight, isKnown bool)
	// Remember is called for a password that was hashed, and matches.
	Remember(c *access.Credentials, hash string)
}

// NewVerifier returns a Verifier that keeps right passwords in m.
func NewVerifier(m Memory) *Verifier {
	return &Verifier{queue: newFairQueue(max(1, runtime.GOMAXPROCS(0)-1)), memory: m}
}

// Limited returns a Verifier that shares v's memory and processors, and limits the guesses at all but generated secrets.
func (v *Verifier) Limited(l GuessLimit) *Verifier {
	return &Verifier{queue: v.queue, memory: v.memory, limit: &l}
}

func (v *Verifier) guesses() GuessLimit {
	if v.limit == nil {
		return nil
	}
	return *v.limit
}

// Match returns the hash that the client's password matches, or access.ErrBadCredentials. An invalid
// hash matches nothing.
func (v *Verifier) Match(ctx context.Context, c *access.Credentials, hashes []string) (hash string, err error) {
	if err := checkPassword(c.Password); err != nil {
		return "", fmt.Errorf("%w: %w", access.ErrBadCredentials, err)
	}
	var generated, chosen []string
	for _, text := range hashes {
		if strings.HasPrefix(text, secretPrefix) {
			generated = append(generated, text)
		} else {
			chosen = append(chosen, text)
		}
	}
	if hash, err := v.match(ctx, c, generated); err == nil {
		return hash, nil
	}
	if len(chosen) == 0 {
		return "", cmp.Or(v.guesses().tryDecoy(ctx, v.queue, c), access.ErrBadCredentials)
	}
	if refusal := v.guesses().try(ctx, guessOf(c), func() bool {
		hash, err = v.match(ctx, c, chosen)
		return err == nil
	}); refusal != nil {
		return "", refusal
	}
	return hash, err
}

// match is Match without a limit.
func (v *Verifier) match(ctx context.Context, c *access.Credentials, hashes []string) (string, error) {
	fast, slow := splitBySpeed(hashes)
	for _, e := range fast {
		if e.hash.verify(c.Password) && c.HasPassword {
			return e.text, nil
		}
	}
	if len(slow) == 0 {
		return "", access.ErrBadCredentials
	}
	if hash, _ := v.recall(c, slow); hash != "" {
		return hash, nil
	}
	if err := v.queue.acquire(ctx, c.Peer.Host()); err != nil {
		return "", fmt.Errorf("check password: %w", err)
	}
	defer v.queue.release()
	hash, knowsAny := v.recall(c, slow) // the password may have been hashed meanwhile
	if hash != "" {
		return hash, nil
	}
	if hasGivenUp(c) {
		if !knowsAny {
			return "", errGaveUp
		}
		// This may be a guess, or the user's other password.
		slow = slices.DeleteFunc(slow, func(e entry) bool { _, isKnown := v.memory.Recall(c, e.text); return isKnown })
	}
	for _, e := range slow { // also if another password is remembered, so that a refusal always takes as long
		if e.hash.verify(c.Password) && c.HasPassword {
			v.memory.Remember(c, e.text)
			return e.text, nil
		}
	}
	return "", access.ErrBadCredentials
}

// recall returns the hash for which the client's password is remembered, or else whether any of them has another one.
func (v *Verifier) recall(c *access.Credentials, slow []entry) (hash string, knowsAny bool) {
	for _, e := range slow {
		isRight, isKnown := v.memory.Recall(c, e.text)
		if isRight {
			return e.text, true
		}
		knowsAny = knowsAny || isKnown
	}
	return "", knowsAny
}

// Decoy takes as long as Match takes for a wrong password, and is limited like one.
func (v *Verifier) Decoy(ctx context.Context, c *access.Credentials, hashes []string) error {
	if checkPassword(c.Password) != nil {
		return nil
	}
	_, slow := splitBySpeed(hashes)
	return v.guesses().tryDecoy(ctx, v.queue, c, slow...)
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

func hasGivenUp(c *access.Credentials) bool { return c.GaveUp != nil && c.GaveUp() }

// errGaveUp is no failed login, so it is only for users of whom no password is remembered. A remembered one is accepted
// at once: somebody could guess it without being counted, by leaving whenever no answer comes.
var errGaveUp = errors.New("check password: the client has given up while its login waited")
