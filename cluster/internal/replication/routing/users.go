package routing

import (
	"context"
	"fmt"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/task"
)

// leasePollInterval is how often CurrentUsers looks for a lease.
const leasePollInterval = 20 * time.Millisecond

// Users returns the users and rules of this node's copy. They may be out of date. It takes no lock.
func (v *View) Users() *directory.Users { return v.users.Load() }

// CertainUsers is Users, and also reports whether they have every change that was visible before the
// call. It reads in the order of Resolve. A copy that is set back does not matter: see setUsers.
func (v *View) CertainUsers() (u *directory.Users, certain bool) {
	until := v.Lease.Expiry()
	u = v.users.Load()
	return u, v.Lease.clock.Now() < until
}

// CurrentUsers waits until CertainUsers is certain.
func (v *View) CurrentUsers(ctx context.Context) (*directory.Users, error) {
	for {
		if u, certain := v.CertainUsers(); certain {
			return u, nil
		}
		if task.Pause(ctx, leasePollInterval); ctx.Err() != nil {
			return nil, fmt.Errorf("this node may not know the latest users, because it has no lease from the directory's leader: %s", v.Lease.Why())
		}
	}
}

// setUsers is called with the replica's lock held, before the entry counts as applied. It never goes
// back to an earlier revision, because what was committed once stays true.
func (v *View) setUsers(u *directory.Users) {
	if u.Revision() > v.users.Load().Revision() {
		v.users.Store(u)
		v.UsersChanged.Wake()
	}
}

// AwaitVisible waits until this node, and every other one with a lease, has applied an entry.
func (v *View) AwaitVisible(ctx context.Context, index uint64) error {
	for {
		changed := v.Changed.Next()
		visible, rises := v.Lease.IsVisible(index)
		if visible && v.Index() >= index {
			return nil
		}
		select {
		case <-changed:
		case <-rises:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
