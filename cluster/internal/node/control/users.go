package control

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// usersCommand is the OperateRequest that has a ChangeUsers.
const usersCommand = "users"

// ChangeUsers makes the changes that edit returns for the present users, all or none. If somebody else
// changes the same users meanwhile, it calls edit again.
//
// It returns nil, or the error of edit, when the result is in force on every node with a lease. That
// also holds if there was nothing to change: an earlier request may have made the same change and failed
// before it was visible. After an error other than *directory.Refused, the changes may or may not take effect.
func (n *Controller) ChangeUsers(ctx context.Context, edit func(*directory.Users) ([]*shoalpb.UserChange, error)) error {
	ctx, cancel := context.WithTimeout(ctx, operateTimeout)
	defer cancel()
	for {
		users, err := n.view.CurrentUsers(ctx)
		if err != nil {
			return err
		}
		changes, refusal := edit(users)
		r := &shoalpb.OperateReply{Index: n.view.Index()}
		if refusal == nil && len(changes) > 0 {
			change := &shoalpb.ChangeUsers{Id: rand.Uint64(), Base: users.Revision(), Changes: changes}
			if r, err = n.operate(ctx, &shoalpb.OperateRequest{Command: usersCommand, Users: change}); err == nil && r.Error != "" {
				err = errors.New(r.Error)
			}
		}
		if err == nil {
			err = n.view.AwaitVisible(ctx, r.Index)
		}
		switch {
		case err != nil:
			return fmt.Errorf("the cluster has not confirmed the change, which may still take effect: %w", err)
		case r.Text == "":
			return refusal
		case r.Text != directory.UsersChanged:
			return &directory.Refused{Reason: r.Text}
		}
	}
}

// commitUsers runs at the directory's leader. It returns the reason of a refusal, or "".
func (n *Controller) commitUsers(ctx context.Context, g routing.Replica, c *shoalpb.ChangeUsers) (refused string, err error) {
	if c == nil {
		return "the request has no change", nil
	}
	return g.Commit(ctx, &shoalpb.Proposal{ChangeUsers: c})
}
