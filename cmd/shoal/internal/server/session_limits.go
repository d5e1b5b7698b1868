package server

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file sets the queue limits of offline sessions, and finds those that have less than the settings give.

// lookUpTimeout keeps a shard that has just lost its leader from holding up a health check.
const lookUpTimeout = time.Second

func limitsRevision(s *report.SessionDetails) string {
	return types.RevisionOf(s.MaxQueued, s.MaxQueuedBytes, s.QueueOverflow)
}

// LimitSessions implements api.Sessions.
func (a apiSessions) LimitSessions(ctx context.Context, q api.Query, c *shoalpb.SetQueueLimits) (types.SessionsLimited, error) {
	if session.IsConnector(q.Client) {
		return types.SessionsLimited{}, &api.Refusal{Status: http.StatusConflict, Reason: fmt.Sprintf("session %q belongs to a connector: see shoal connector edit", q.Client)}
	}
	page, err := a.selected(ctx, q)
	done := types.SessionsLimited{Items: []string{}, Missing: page.Missing, Next: page.Next}
	if err != nil {
		return done, err
	}
	// The shard lets a connected client, too, have auto in place of an inherited policy.
	isOnlyAuto := c.GetPolicy() == shoalpb.QueuePolicy_QUEUE_POLICY_AUTO && c.Messages == nil && c.Bytes == nil
	var asked []string
	for _, s := range page.Items {
		switch {
		case !s.Durable || !session.IsClient(s.Client):
		case s.Node != "" && !isOnlyAuto:
			done.Connected++
		default:
			asked = append(asked, s.Client)
		}
	}
	done.Items, err = endEach(ctx, asked, func(ctx context.Context, client string) (bool, error) {
		one := proto.CloneOf(c)
		one.Client = client
		return a.node.Inventory.SetQueueLimits(ctx, one)
	})
	switch done.Connected += len(asked) - len(done.Items); {
	case err != nil || q.Client == "" || len(done.Items)+len(done.Missing) > 0:
	case done.Connected > 0:
		err = &api.Refusal{Status: http.StatusConflict, Reason: fmt.Sprintf(
			"client %q is connected: raise the limit in the settings, reload them, and let it reconnect (shoal client kick)", q.Client)}
	default:
		err = &api.Refusal{Status: http.StatusNotFound, Reason: fmt.Sprintf(`client %q has no persistent session: "shoal session list" has their names`, q.Client)}
	}
	return done, err
}

// compareWithSettings marks the queues of offline sessions whose limit is lower than their next connect would make it.
func (s *Server) compareWithSettings(lists ...[]health.Queue) {
	ctx, cancel := context.WithTimeout(context.Background(), lookUpTimeout)
	defer cancel()
	for _, list := range lists {
		for i := range list {
			q, isOfBytes := &list[i], list[i].Limit == string(shoalpb.LimitBytes)
			if q.Limit != string(shoalpb.LimitMessages) && !isOfBytes || !session.IsClient(q.Client) {
				continue
			}
			found, err := s.node.Session(ctx, q.Client)
			if err != nil || found == nil || found.Node != "" {
				continue
			}
			stored, _ := s.storedLimits.QueueLimits(s.node.Users())(found.Payer(), "")
			has, isStored := found.MaxQueued, stored.GetMessages() > 0
			if isOfBytes {
				has, isStored = found.MaxQueuedBytes, stored.GetBytes() > 0
			}
			if given := leastQueueLimit(s.limitsConfig.Load(), found.Payer(), isOfBytes); !isStored && has < cmp.Or(given, math.MaxInt32) {
				q.Has, q.Settings = has, given
			}
		}
	}
}

// leastQueueLimit returns the lowest limit that the settings may give to a session of a payer, 0 for none. A session does not
// know its listener or its groups.
func leastQueueLimit(c *config.Config, payer uint64, isOfBytes bool) uint64 {
	of := func(l *config.ClientLimits) uint64 {
		if isOfBytes {
			return uint64(l.MaxQueuedBytes)
		}
		return uint64(l.MaxQueuedMessages)
	}
	for name, u := range c.Limits.Users {
		if admission.UserPayer(name) == payer && of(&u.Client) > 0 {
			return of(&u.Client)
		}
	}
	least := cmp.Or(of(&c.Limits.Client), of(&config.ClientLimits{MaxQueuedMessages: c.MaxQueuedMessages, MaxQueuedBytes: config.Size(c.MaxQueuedBytes)}))
	lower := func(l *config.ClientLimits) {
		if limit := of(l); limit > 0 && (least == 0 || limit < least) {
			least = limit
		}
	}
	for _, g := range c.Limits.Groups {
		lower(&g.Client)
	}
	for i := range c.AllListeners {
		lower(&c.AllListeners[i].Limits.Client)
	}
	return least
}
