package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/devices"
)

// Devices knows when each client of the cluster was last seen.
type Devices interface {
	List(context.Context, devices.Query) (devices.Page, error)
	Forget(context.Context, devices.Query) (devices.Page, error)
	// Description returns that of a client's user, or "". It asks no other node.
	Description(client string) string
}

func listDevices(r *request) (devices.Page, error) {
	return askDevices(r.Context(), r.backend, Devices.List, r.query)
}

func forgetDevices(b *Backend) deleter {
	return func(ctx context.Context, q Query) (types.Deleted, error) {
		page, err := askDevices(ctx, b, Devices.Forget, q)
		d := types.Deleted{Items: []string{}, Missing: page.Missing, Next: page.Next, Note: page.Note}
		for _, x := range page.Items {
			d.Items = append(d.Items, cmp.Or(x.Client, x.User))
		}
		return d, err
	}
}

// askDevices calls a method of Devices, and turns the errors that the request has caused into refusals.
func askDevices(ctx context.Context, b *Backend, method func(Devices, context.Context, devices.Query) (devices.Page, error), q Query) (devices.Page, error) {
	page, err := method(b.Devices, ctx, devices.Query{
		Client: q.Client, Prefix: q.Prefix, User: q.User, Node: q.Node, Connected: q.Connected, Offline: q.Away,
		Denied: q.Denied, SilentFor: q.SilentFor, Cursor: q.Cursor, Limit: q.Limit, Count: q.count,
	})
	who := fmt.Sprintf("client %q ", q.Client)
	if q.Client == "" {
		who = fmt.Sprintf("user %q ", q.User)
	}
	switch {
	case errors.Is(err, devices.ErrUnknown):
		err = &Refusal{http.StatusNotFound, who + err.Error()}
	case errors.Is(err, devices.ErrConnected):
		err = &Refusal{http.StatusConflict, who + err.Error()}
	}
	return page, err
}
