package limits

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/report"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Queues is report.Inventory.LimitedQueues.
type Queues func(ctx context.Context, cursor string, limit int) (report.Page[report.LimitedQueue], error)

// queuesPage is how many queues one question asks for.
const queuesPage = 1000

// eachExcess calls visit for each queue that some changes of users and limits would make push out old messages, and says how
// many are above its limits. It asks no shard unless a limit of a queue may fall.
func eachExcess(ctx context.Context, queues Queues, all *directory.Users, changes []*shoalpb.UserChange, visit func(before, after source, messages uint64)) error {
	if !slices.ContainsFunc(changes, func(c *shoalpb.UserChange) bool { return mayChangeLimits(all, c) }) {
		return nil
	}
	before, after := queuesAfter(all, nil), queuesAfter(all, changes)
	for cursor, more := "", anyMayFall(before.byPayer, after.byPayer) || anyMayFall(before.byGroup, after.byGroup); more; {
		page, err := queues(ctx, cursor, queuesPage)
		if err == nil && len(page.Missing) > 0 {
			err = fmt.Errorf("no leader answers for %s", strings.Join(page.Missing, ", "))
		}
		if err != nil {
			return err
		}
		for i := range page.Items {
			q := &page.Items[i]
			group := q.Limits.GetConfigured().GetLoginGroup()
			did, _ := q.Limits.PushesOut(q.Messages, q.Bytes)
			if will, above := q.Limits.WithStored(after.limits(q.Payer, group)).PushesOut(q.Messages, q.Bytes); will && !did {
				visit(before.source(q.Payer, group), after.source(q.Payer, group), above)
			}
		}
		cursor, more = page.Next, page.Next != ""
	}
	return nil
}

func mayChangeLimits(all *directory.Users, c *shoalpb.UserChange) bool {
	return c.Limits != nil || all.HasLimits() && !slices.Equal(all.Find(c.Name).Decode().GetGroups(), c.User.GetGroups())
}

func anyMayFall[K comparable](before, after map[K]source) bool {
	for _, sources := range []map[K]source{before, after} {
		for key := range sources {
			_, had := before[key]
			_, has := after[key]
			// A user's own limits hide those of a group that its login names.
			if mayFall(before[key].limits, after[key].limits) || had != has && sources[key].group == "" {
				return true
			}
		}
	}
	return false
}

// mayFall reports whether other stored limits may leave a queue less room. Where they have no value, an unknown one is configured.
func mayFall(before, after *shoalpb.QueueLimits) bool {
	falls := func(from, to uint64) bool { return from != to && (from == 0 || to < from) }
	return falls(before.GetMessages(), after.GetMessages()) || falls(before.GetBytes(), after.GetBytes()) ||
		before.GetPolicy() != after.GetPolicy() && !after.GetPolicy().KeepsOldest()
}
