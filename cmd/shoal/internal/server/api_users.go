package server

import (
	"context"
	"io"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
)

// apiUsers is the api.Users of a users.Service, which does not know the parameters of URLs.
type apiUsers struct{ *users.Service }

func usersQuery(q api.Query) users.Query {
	return users.Query{Name: q.Name, Prefix: q.Prefix, User: q.User, Group: q.Group, Tenant: q.Tenant, Search: q.Search, Cursor: q.Cursor, Limit: q.Limit}
}

func (u apiUsers) List(ctx context.Context, q api.Query) (types.UserPage, error) {
	return u.Service.List(ctx, usersQuery(q))
}

func (u apiUsers) Show(ctx context.Context, q api.Query) (types.User, error) {
	return u.Service.Show(ctx, usersQuery(q))
}

func (u apiUsers) Groups(ctx context.Context, q api.Query) (report.Page[types.Group], error) {
	return u.Service.Groups(ctx, usersQuery(q))
}

func (u apiUsers) Rules(ctx context.Context, q api.Query) (types.RuleList, error) {
	return u.Service.Rules(ctx, usersQuery(q))
}

func (u apiUsers) Export(ctx context.Context, q api.Query, w io.Writer) (int, error) {
	return u.Service.Export(ctx, usersQuery(q), w)
}

func (u apiUsers) Remove(ctx context.Context, q api.Query) (types.Deleted, error) {
	d, err := u.Service.Remove(ctx, usersQuery(q))
	return types.Deleted{Items: d.Items, Next: d.Next, Note: d.Note}, err
}
