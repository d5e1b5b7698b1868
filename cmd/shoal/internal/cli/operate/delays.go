package operate

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

// delays returns what holds a client back, or all clients for "". It returns none if the cluster is too old to tell.
func (a *apiClient) delays(ctx context.Context, client string) []health.Delay {
	query := url.Values{}
	setParam(query, "client", client)
	var page report.Page[health.Delay]
	if a.call(ctx, "list delays", http.MethodGet, "/api/v1/delays?"+query.Encode(), nil, &page) != nil {
		return nil
	}
	return page.Items
}

// writeHeldBack names the clients that wait most now.
func writeHeldBack(w io.Writer, list []health.Delay) {
	var shown []health.Delay
	more := 0
	for _, d := range list {
		switch {
		case !d.IsPresent() || d.IsRefusal():
		case len(shown) < topRows:
			shown = append(shown, d)
		default:
			more++
		}
	}
	if len(shown) > 0 {
		fmt.Fprintln(w, "\nHELD BACK\tOF 60s\tNODE\tBY")
	}
	for _, d := range shown {
		fmt.Fprintf(w, "%s\t%.0fs\t%s\t%s\n", truncateName(quoteName(d.Client)), d.Seconds, d.Node, d.Limit)
	}
	if more > 0 {
		fmt.Fprintf(w, "and at least %d more\n", more)
	}
}
