package api

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/peerquery"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/explain"
)

// This file has the endpoints that reach the processes of other nodes.

// reportEndpoints returns an endpoint for each report that package peerquery declares.
func reportEndpoints() (list []endpoint) {
	for _, x := range peerquery.Reports {
		e := endpoint{method: http.MethodGet, path: x.Path, role: View, params: x.Params, answer: x.Answer, serve: func(r *request) (any, error) {
			return r.backend.Nodes.Report(r.Context(), x, r.query.params())
		}}
		if x.Path == "/api/v1/bans" || x.Path == "/api/v1/delays" || x.Path == "/api/v1/ended" {
			e = e.withTenant()
		}
		list = append(list, e)
	}
	return list
}

func (q *Query) params() peerquery.Params {
	return peerquery.Params{Address: q.Address, Client: q.Client, User: q.User, Node: q.Node, Cursor: q.Cursor, Limit: q.Limit}
}

func liftBans(b *Backend) deleter {
	return func(ctx context.Context, q Query) (types.Deleted, error) { return b.Nodes.LiftBans(ctx, q.params()) }
}

func addBan(r *request, n types.NewBan) (types.Ban, error) {
	b, err := n.ToBan()
	if err != nil {
		return b, &Refusal{http.StatusBadRequest, err.Error()}
	}
	b.By = r.token.Name
	err = r.backend.Nodes.Ban(r.Context(), b)
	r.logChange(err, "client", b.Client, "user", b.User, "address", b.Address, "seconds", b.EndsSeconds, "reason", b.Reason)
	return b, err
}

var logLevels = []string{"debug", "info", "warn", "error"}

func setLogLevel(r *request, l types.LogLevel) (types.Changed, error) {
	var level slog.Level
	if !slices.Contains(logLevels, l.Level) || level.UnmarshalText([]byte(l.Level)) != nil {
		return types.Changed{}, &Refusal{http.StatusBadRequest, fmt.Sprintf("level %q: want %s", l.Level, strings.Join(logLevels, ", "))}
	}
	nodes, err := r.backend.Nodes.ChangeLogLevel(r.Context(), l.Node, level)
	r.logChange(err, "log-level", l.Level, "member", l.Node)
	return types.Changed{Nodes: nodes}, err
}

func canLose(r *request) (report.Loss, error) {
	if r.query.Node == "" {
		return report.Loss{}, &Refusal{http.StatusBadRequest, "a parameter is missing: want node"}
	}
	return r.backend.Nodes.CanLose(r.Context(), r.query.Node)
}

func configuration(r *request) (types.Configuration, error) {
	return r.backend.Nodes.Configuration(r.Context(), r.query.Node)
}

func explanation(r *request) (*explain.Explanation, error) {
	if r.query.Client == "" && r.query.Topic == "" {
		return nil, &Refusal{http.StatusBadRequest, "a parameter is missing: want client, topic or both"}
	}
	return r.backend.Nodes.Explain(r.Context(), peerquery.Subject{Client: r.query.Client, Topic: r.query.Topic, At: r.query.At, Zone: r.query.zone, AskedByTenant: r.token.namespace != nil})
}
