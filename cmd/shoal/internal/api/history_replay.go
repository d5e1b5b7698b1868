package api

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
)

// Replays are the replays of histories into sessions. The methods of histories.Service say what each does.
type Replays interface {
	StartReplay(ctx context.Context, q histories.Query, client string) (histories.Replay, error)
	Replay(ctx context.Context, client string, ns *topic.Namespace) (histories.Replay, error)
	CancelReplay(ctx context.Context, client string, ns *topic.Namespace) (histories.Replay, error)
}

// The users of tenants have none of these: what a replay has missed or has left counts the messages of others too.
var replayEndpoints = []endpoint{
	get("/api/v1/history/replay", showReplay, "client").withTenant(),
	post("/api/v1/history/replay", startReplay).withTenant(),
	post("/api/v1/history/replay/cancel", cancelReplay).withTenant(),
}

var errReplayNeedsClient = &Refusal{http.StatusBadRequest, "client: is missing; want the Client Identifier of a persistent session"}

func showReplay(r *request) (histories.Replay, error) {
	if r.query.Client == "" {
		return histories.Replay{}, errReplayNeedsClient
	}
	replay, err := r.backend.Histories.Replay(r.Context(), r.query.Client, nil)
	return replay, historyRefusal(err)
}

func startReplay(r *request, b histories.ReplayRequest) (replay histories.Replay, err error) {
	switch {
	case b.Client == "":
		return replay, errReplayNeedsClient
	case b.Since.IsZero():
		return replay, &Refusal{http.StatusBadRequest, "since: is missing; want the time of the first message to replay"}
	}
	q := histories.Query{Name: b.Name, Filters: b.Topics, Since: b.Since, Until: b.Until}
	// A tenant's client gets nothing from before the tenant was added, also if the operator gives the cluster's name for it.
	if tenant, _ := topic.SplitTenant(b.Client); tenant != "" && r.tenant == "" {
		ns, err := r.backend.Logins.NamespaceOfTenant(r.Context(), tenant)
		if err != nil {
			return replay, err
		}
		if ns != nil && q.Since.UnixMicro() < int64(ns.CreatedUs) {
			q.Since = time.UnixMicro(int64(ns.CreatedUs))
		}
	}
	replay, err = withHistory(r, b.Name, func(h Histories) (histories.Replay, error) { return h.StartReplay(r.Context(), q, b.Client) })
	r.logChange(err, "history", access.Logged(b.Name), "client", access.Logged(b.Client), "topic", access.Logged(strings.Join(b.Topics, ", ")), "since", b.Since, "until", b.Until)
	return replay, err
}

func cancelReplay(r *request, b histories.ReplayCancellation) (histories.Replay, error) {
	if b.Client == "" {
		return histories.Replay{}, errReplayNeedsClient
	}
	replay, err := r.backend.Histories.CancelReplay(r.Context(), b.Client, nil)
	err = historyRefusal(err)
	r.logChange(err, "history", replay.History, "client", access.Logged(b.Client), "reached", replay.Reached)
	return replay, err
}

func (t tenantHistories) StartReplay(ctx context.Context, q histories.Query, client string) (histories.Replay, error) {
	q.Namespace = t.ns
	return t.all.Histories.StartReplay(ctx, q, client)
}

func (t tenantHistories) Replay(ctx context.Context, client string, _ *topic.Namespace) (histories.Replay, error) {
	return t.all.Histories.Replay(ctx, client, t.ns)
}

func (t tenantHistories) CancelReplay(ctx context.Context, client string, _ *topic.Namespace) (histories.Replay, error) {
	return t.all.Histories.CancelReplay(ctx, client, t.ns)
}
