package tenants

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// This file finds what the shards have of a tenant.

const (
	// pageSize is also how many sessions are deleted at the same time.
	pageSize = 250
	// countTime and deleteTime together leave a request of the API time for its last page.
	countTime  = 4 * time.Second
	deleteTime = 6 * time.Second
)

// errTimeUp ends a walk that has used its time.
var errTimeUp = errors.New("the time for this request is up")

func clientPrefix(tenant string) string { return topic.JoinTenant(tenant, "") }

// walk calls visit with each page of a tenant's sessions, and then with each of its retained topics. A page may be empty.
// Sessions come first, because their ends change the retained statuses of the clients.
func (s *Service) walk(ctx context.Context, ns *topic.Namespace, visit func(found types.TenantContents, clients, topics []string) error) error {
	err := eachPage(func(cursor string) (report.Page[report.Session], error) {
		return s.Cluster.Sessions(ctx, report.SessionQuery{Prefix: clientPrefix(ns.Tenant), Cursor: cursor, Limit: pageSize})
	}, func(sessions []report.Session) error {
		var found types.TenantContents
		var clients []string
		for _, x := range sessions {
			if x.Durable {
				found.Sessions++
			}
			if x.Node != "" {
				found.Connections++
			}
			found.QueuedMessages, clients = found.QueuedMessages+x.Queued, append(clients, x.Client)
		}
		return visit(found, clients, nil)
	})
	for _, filter := range ns.Filters() {
		if err != nil {
			break
		}
		err = eachPage(func(cursor string) (report.Page[report.Register], error) {
			return s.Cluster.Registers(ctx, filter, cursor, types.MaxLimit)
		}, func(registers []report.Register) error {
			var topics []string
			for _, r := range registers {
				if _, isOwn := ns.Unmount(r.Topic); isOwn { // "acme/#" also matches the operator's topic "acme"
					topics = append(topics, r.Topic)
				}
			}
			return visit(types.TenantContents{RetainedMessages: uint64(len(topics))}, nil, topics)
		})
	}
	return err
}

// eachPage reads a whole list. It fails if a shard is missing.
func eachPage[T any](read func(cursor string) (report.Page[T], error), visit func([]T) error) error {
	for cursor := ""; ; {
		page, err := read(cursor)
		if err != nil {
			return err
		}
		if len(page.Missing) > 0 {
			return fmt.Errorf("no leader answers for %s: try again", strings.Join(page.Missing, ", "))
		}
		if err := visit(page.Items); err != nil || page.Next == "" {
			return err
		}
		cursor = page.Next
	}
}

// count counts a tenant's sessions and retained messages. It stops after countTime, unless it has found nothing yet.
func (s *Service) count(ctx context.Context, ns *topic.Namespace) (all types.TenantContents, _ error) {
	end := time.Now().Add(countTime)
	err := s.walk(ctx, ns, func(found types.TenantContents, _, _ []string) error {
		if all.Add(found); !all.IsEmpty() && time.Now().After(end) {
			return errTimeUp
		}
		return nil
	})
	if all.AtLeast = errors.Is(err, errTimeUp); err != nil && !all.AtLeast {
		return all, fmt.Errorf("count the sessions and retained messages of tenant %q: %w", ns.Tenant, err)
	}
	return all, nil
}
