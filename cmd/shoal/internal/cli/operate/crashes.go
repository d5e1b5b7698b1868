package operate

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/losses"
)

// crashes returns none if the cluster is too old to tell.
func (a *apiClient) crashes(ctx context.Context) []losses.Crash {
	var page report.Page[losses.Crash]
	if a.call(ctx, "list crashes", http.MethodGet, "/api/v1/crashes", nil, &page) != nil {
		return nil
	}
	return page.Items
}

// writeCrashes says what may have been lost without being counted.
func writeCrashes(out io.Writer, list []losses.Crash) {
	if len(list) == 0 {
		return
	}
	fmt.Fprintln(out, "\nNot counted: what clean sessions had not acknowledged, and QoS 0 on its way, may have been lost with these nodes.")
	for _, c := range list {
		what, held := "crashed shortly after", "It is not known whether its clean sessions had messages."
		switch c.How {
		case losses.Stopped:
			what = "was stopped at"
		case losses.Down:
			what = "does not answer. Its last report is from"
		}
		if c.Messages > 0 {
			held = fmt.Sprintf("Its clean sessions had %d unacknowledged messages then.", c.Messages)
		}
		if c.How == losses.Stopped {
			held += " Those that it dropped while it stopped may also be counted above."
		}
		fmt.Fprintf(out, "  Node %s %s %s. %s\n", quoteName(c.Node), what, c.Time.Local().Format(time.RFC3339), held)
	}
	fmt.Fprintln(out, "Persistent sessions keep their messages of QoS 1 and 2.")
}
