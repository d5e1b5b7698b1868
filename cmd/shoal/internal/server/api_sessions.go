package server

import (
	"context"
	"fmt"
	"net/http"
	"sync"

	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// apiSessions implements api.Sessions.
type apiSessions struct{ node *cluster.Node }

func (a apiSessions) Session(ctx context.Context, client string) (*report.SessionDetails, error) {
	s, err := a.node.Session(ctx, client)
	if s == nil || !s.Durable {
		return s, err
	}
	if s.Revision = limitsRevision(s); s.Queued > 0 {
		s.OldestSeconds = a.oldestSeconds(ctx, client)
	}
	return s, nil
}

// oldestSeconds returns the age of the first message of a queue, or nil if it gets none in time.
func (a apiSessions) oldestSeconds(parent context.Context, client string) *uint64 {
	ctx, cancel := context.WithTimeout(parent, lookUpTimeout)
	defer cancel()
	page, _ := a.node.Inventory.Queue(ctx, client, &shoalpb.QueueRequest{Limit: 1})
	if len(page.GetMessages()) == 0 {
		return nil
	}
	return new(page.Messages[0].AgeMs / 1000)
}

func (a apiSessions) Sessions(ctx context.Context, q api.Query) (report.Page[report.Session], error) {
	page, err := a.selected(ctx, q)
	a.node.Inventory.AddConnections(ctx, page.Items)
	return page, err
}

// selected returns the page that q selects, with only what the shards know.
func (a apiSessions) selected(ctx context.Context, q api.Query) (report.Page[report.Session], error) {
	s := report.SessionQuery{
		Client: q.Client, Prefix: q.Prefix, Connected: q.Connected, Away: q.Away, Node: q.Node, MinQueued: q.MinQueued,
		OfflineFor: q.OfflineFor, Cursor: q.Cursor, Limit: q.Limit,
	}
	if q.User != "" {
		s.Payer = admission.UserPayer(q.User)
	}
	page, err := a.node.Sessions(ctx, s)
	return page, err
}

func (a apiSessions) Subscriptions(ctx context.Context, q api.Query) (report.Page[report.Subscription], error) {
	page, err := a.node.Subscriptions(ctx, report.SubscriptionQuery{
		Client: q.Client, Prefix: q.Prefix, Filter: q.FilterPrefix, Cursor: q.Cursor, Limit: q.Limit,
	})
	return page, err
}

// maxDeletesPerRequest is how many sessions or connections one request can end, and maxConcurrentDeletes how many it ends at the
// same time. These share their shards' commits.
const (
	maxDeletesPerRequest = 100
	maxConcurrentDeletes = maxDeletesPerRequest
)

func (a apiSessions) Kick(ctx context.Context, q api.Query) (types.Deleted, error) {
	q.Connected = true
	return a.endAll(ctx, q, a.node.Kick, "is not connected")
}

func (a apiSessions) DeleteSessions(ctx context.Context, q api.Query) (types.Deleted, error) {
	if session.IsConnector(q.Client) {
		return types.Deleted{}, &api.Refusal{Status: http.StatusConflict, Reason: fmt.Sprintf("session %q belongs to a connector: see shoal connector remove", q.Client)}
	}
	if q.OfflineFor > 0 {
		return a.endAll(ctx, q, func(ctx context.Context, client string) (bool, error) {
			return a.node.Inventory.DeleteOfflineSession(ctx, client, q.OfflineFor)
		}, "has no session that has been offline for so long")
	}
	return a.endAll(ctx, q, a.deleteUnlessConnector, "has no session")
}

func (a apiSessions) deleteUnlessConnector(ctx context.Context, client string) (found bool, err error) {
	if session.IsConnector(client) {
		return false, nil
	}
	return a.node.DeleteSession(ctx, client)
}

// endAll calls end for each client of a page. end returns found = false if the client has
// disappeared in the meantime. If q names one client and it is not found, the error is a 404 with the
// text missing.
func (a apiSessions) endAll(ctx context.Context, q api.Query, end func(context.Context, string) (found bool, err error), missing string) (types.Deleted, error) {
	q.Limit = min(q.Limit, maxDeletesPerRequest)
	page, err := a.selected(ctx, q)
	d := types.Deleted{Items: []string{}, Missing: page.Missing, Next: page.Next}
	if err != nil {
		return d, err
	}
	clients := make([]string, len(page.Items))
	for i := range page.Items {
		clients[i] = page.Items[i].Client
	}
	d.Items, err = endEach(ctx, clients, end)
	switch {
	case err != nil && len(page.Items) > 1:
		err = fmt.Errorf("%d of %d are done: %w", len(d.Items), len(page.Items), err)
	case err == nil && q.Client != "" && len(d.Items) == 0:
		err = &api.Refusal{Status: http.StatusNotFound, Reason: fmt.Sprintf("client %q %s", q.Client, missing)}
	}
	return d, err
}

// endEach calls end for several clients at a time, and returns those that it has found.
func endEach(ctx context.Context, clients []string, end func(context.Context, string) (found bool, err error)) (ended []string, err error) {
	ended = []string{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	places := make(chan struct{}, maxConcurrentDeletes)
	for _, client := range clients {
		places <- struct{}{}
		wg.Go(func() {
			found, e := end(ctx, client)
			<-places
			mu.Lock()
			defer mu.Unlock()
			if e != nil {
				err = fmt.Errorf("client %q: %w", client, e)
			} else if found {
				ended = append(ended, client)
			}
		})
	}
	wg.Wait()
	return ended, err
}
