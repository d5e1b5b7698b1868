package server

import (
	"context"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/limits"
)

// This file joins the limits that the cluster stores to the broker and the API.

// followStoredLimits gives each change to the connections that send nothing, until ctx ends.
func (s *Server) followStoredLimits(ctx context.Context) {
	for {
		changed := s.node.UsersChanged()
		s.broker.FollowStoredLimits()
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// usersWithLimits adds the limits to the answer about one user.
type usersWithLimits struct {
	api.Users
	server *Server
}

func (u usersWithLimits) Show(ctx context.Context, q api.Query) (types.User, error) {
	user, err := u.Users.Show(ctx, q)
	if err == nil {
		user.Limits = limits.Describe(u.server.node.Users(), &u.server.limitsConfig.Load().Limits, user.Name, user.Groups)
	}
	return user, err
}
