package histories

import (
	"context"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/definition"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// The later pages of a query use a list of all histories for listedTime, because reading it asks every shard. A query waits
// at most listWait for the shards of other histories.
const listedTime, listWait = 3 * time.Second, time.Second

// listed has all histories of the cluster.
type listed struct {
	histories []*shoalpb.HistoryInfo
	at        time.Time
}

// keysOf returns the keys of a history, and those that others have for its topics. So a chart has the devices of the readings.
func (s *Service) keysOf(parent context.Context, q *Query, i *shoalpb.HistoryInfo) (*payload.Keys, error) {
	l := s.listed.Load()
	if l == nil || q.Cursor == "" || time.Since(l.at) > listedTime {
		ctx, cancel := context.WithTimeout(parent, listWait)
		defer cancel()
		page, err := s.node.Inventory.Histories(ctx)
		if (err != nil || len(page.Missing) > 0) && l != nil { // keys seldom change
			page.Items = l.histories
		}
		l = &listed{page.Items, time.Now()}
		s.listed.Store(l)
	}
	d := i.State.Definition
	return definition.ParseShared(d.Keys, definition.SharedWith(d, l.histories))
}
