package report

import (
	"context"

	"github.com/shoalmq/shoal/cluster/link"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// Histories returns the histories of all shards, in one page. A shard that has no leader is left out, and the page
// says so.
func (n *Inventory) Histories(ctx context.Context) (Page[*shoalpb.HistoryInfo], error) {
	return askAllAboutHistories(ctx, n, "", (*shoalpb.HistoryReply).GetHistories)
}

// FurthestBehind is like Histories, but has for each shard its persistent reader that is furthest behind in a history.
func (n *Inventory) FurthestBehind(ctx context.Context, name string) (Page[*shoalpb.HistoryUnread], error) {
	return askAllAboutHistories(ctx, n, name, (*shoalpb.HistoryReply).GetUnread)
}

func askAllAboutHistories[T any](parent context.Context, n *Inventory, behindIn string, items func(*shoalpb.HistoryReply) []T) (all Page[T], err error) {
	ctx, cancel, err := link.Asked(parent, n.view)
	if err != nil {
		return all, err
	}
	defer cancel()
	return readAll(ctx, uint32(n.view.Shards()), func(ctx context.Context, group uint32) ([]T, error) {
		req := &shoalpb.HistoryRequest{Group: group, BehindIn: behindIn}
		r, err := askLeaderWithRetry(ctx, n, group, func(ctx context.Context) *shoalpb.HistoryReply {
			return n.links.Leads.AcceptHistory(ctx, req)
		}, func(ctx context.Context, p peerpb.PeerClient) (*shoalpb.HistoryReply, error) {
			return p.History(ctx, req)
		})
		return items(r), err
	})
}

// readAll joins the short lists of all shards.
func readAll[T any](ctx context.Context, shards uint32, read func(ctx context.Context, group uint32) ([]T, error)) (all Page[T], err error) {
	for cursor := ""; ; {
		page, err := readPage(ctx, cursor, 1, shards, 1<<30, func(ctx context.Context, group uint32, _ string, _ int) ([]T, string, bool, error) {
			list, err := read(ctx, group)
			return list, "", false, err
		})
		all.Items, all.Missing = append(all.Items, page.Items...), append(all.Missing, page.Missing...)
		if cursor = page.Next; err != nil || cursor == "" {
			return all, err
		}
	}
}
