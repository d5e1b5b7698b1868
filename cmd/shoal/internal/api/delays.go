package api

import (
	"context"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/delays"
)

// Delays knows which clients are held back.
type Delays interface {
	// Delays returns those of a client, or the longest of all for "".
	Delays(ctx context.Context, client string) ([]delays.Delay, error)
}

func listDelays(r *request) (page report.Page[delays.Delay], err error) {
	if page.Items = []delays.Delay{}; r.backend.Delays != nil {
		page.Items, err = r.backend.Delays.Delays(r.Context(), r.query.Client)
	}
	return page, err
}
