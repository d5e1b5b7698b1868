package operate

import (
	"context"
	"fmt"
	"io"
	"net/http"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

// comparedMembers is what cluster members prints. Its JSON has the fields of both parts.
type comparedMembers struct {
	*report.Overview
	*health.Comparison // nil if the node that was asked cannot compare
}

func (a *apiClient) comparedMembers(ctx context.Context) (comparedMembers, error) {
	o, err := a.overview(ctx)
	if err != nil {
		return comparedMembers{}, err
	}
	c := new(health.Comparison)
	if a.call(ctx, "compare the nodes", http.MethodGet, "/api/v1/differences", nil, c) != nil {
		c = nil // the list is useful without it
	}
	return comparedMembers{o, c}, nil
}

func writeComparedMembers(out io.Writer, m comparedMembers) error {
	if err := writeMembers(out, m.Overview); err != nil || m.Comparison == nil {
		return err
	}
	var lines string
	for _, d := range m.Differences {
		verb := "disagree"
		if !d.Certain {
			verb = "may disagree"
		}
		lines += fmt.Sprintf("nodes %s on %s\n", verb, d.Text)
	}
	for _, s := range m.NotCompared {
		lines += fmt.Sprintf("the settings of %s are not compared: %s\n", s.Node, s.Reason)
	}
	if lines == "" {
		return nil
	}
	_, err := fmt.Fprint(out, "\n", cli.Visible(lines))
	return err
}
