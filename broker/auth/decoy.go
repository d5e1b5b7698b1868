package auth

import (
	"context"
	"errors"
	"fmt"

	"github.com/shoalmq/shoal/broker/access"
)

// UnknownUser is an ErrNotMine of a part that hides which users it has. A Chain calls Decoy only if it
// refuses the client in the end. So the users of a later part do not wait for a slow hash of this one.
type UnknownUser struct {
	// Decoy takes as long as the check of a wrong password.
	Decoy func(context.Context) error
}

func (*UnknownUser) Error() string { return ErrNotMine.Error() }

// Unwrap returns ErrNotMine.
func (*UnknownUser) Unwrap() error { return ErrNotMine }

// askPart asks a part of a chain. Password files leave their decoys to the caller.
func askPart(ctx context.Context, part access.Authenticator, c *access.Credentials) (*access.Identity, error) {
	if p, ok := part.(*Passwords); ok {
		return p.authenticateKnown(ctx, c)
	}
	return part.Authenticate(ctx, c)
}

// runDecoys calls the Decoy of each error that is an UnknownUser.
func runDecoys(ctx context.Context, answers ...error) error {
	for _, answer := range answers {
		if u := (*UnknownUser)(nil); errors.As(answer, &u) {
			if err := u.Decoy(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// spendOn waits for its turn and computes hashes of the client's password, only to take that time.
func spendOn(ctx context.Context, q *fairQueue, c *access.Credentials, decoys ...entry) error {
	if err := q.acquire(ctx, c.Peer.Host()); err != nil {
		return fmt.Errorf("check password: %w", err)
	}
	defer q.release()
	if hasGivenUp(c) {
		return nil
	}
	for _, e := range decoys {
		e.hash.verify(c.Password)
	}
	return nil
}
