package api

import (
	"context"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/crashes"
)

// Crashes knows which processes have ended with messages in their memory.
type Crashes interface {
	Crashes(context.Context) ([]crashes.Crash, error)
}

func listCrashes(r *request) (page report.Page[crashes.Crash], err error) {
	if page.Items = []crashes.Crash{}; r.backend.Crashes != nil {
		page.Items, err = r.backend.Crashes.Crashes(r.Context())
	}
	return page, err
}
