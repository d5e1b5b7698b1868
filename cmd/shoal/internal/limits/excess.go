package limits

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Queues is report.Inventory.LimitedQueues.
type Queues func(ctx context.Context, cursor string, limit int) (report.Page[report.LimitedQueue], error)

// queuesPage is how many queues one question asks for.
const queuesPage = 1000

// comparison has the limits of queues before and after some changes of users and limits.
type comparison struct {
	all           *directory.Users
	changes       []*shoalpb.UserChange
	before, after *queueTable
	configured    *configured
	moved         []member
}

// compareQueues returns nil if the changes cannot concern a queue.
func compareQueues(all *directory.Users, c *config.Config, changes []*shoalpb.UserChange) *comparison {
	f := newConfigured(c)
	moved := f.moved(all, changes)
	if moved == nil && !slices.ContainsFunc(changes, func(c *shoalpb.UserChange) bool { return mayChangeLimits(all, c) }) {
		return nil
	}
	return &comparison{all, changes, queuesAfter(all, nil), queuesAfter(all, changes), f, moved}
}

// late returns the existing users whose queues get other limits only when their clients connect again.
func (c *comparison) late() (names []string) {
	for _, m := range c.moved {
		stored, _ := c.after.limits(admission.UserPayer(m.name), "")
		if c.all.Find(m.name) != "" && !isSameQueue(m.before.WithStored(stored, ""), m.after.WithStored(stored, "")) {
			names = append(names, m.name)
		}
	}
	return names
}

// excess is a queue that begins to push out old messages, at once or when its client connects again.
type excess struct {
	before, after source
	// moved is the name of its user, if that gets other limits from the configuration.
	moved string
	// messages is how many are above the limits.
	messages uint64
}

// eachExcess calls visit for each. It asks no shard unless a limit of a queue may fall.
func (c *comparison) eachExcess(ctx context.Context, queues Queues, visit func(excess)) error {
	if !anyMayFall(c.before.byPayer, c.after.byPayer) && !anyMayFall(c.before.byGroup, c.after.byGroup) &&
		!slices.ContainsFunc(c.moved, func(m member) bool { return mayFall(m.before, m.after) }) {
		return nil
	}
	members := c.configured.members(c.all, c.changes)
	for cursor, more := "", true; more; {
		page, err := queues(ctx, cursor, queuesPage)
		if err == nil && len(page.Missing) > 0 {
			err = fmt.Errorf("no leader answers for %s", strings.Join(page.Missing, ", "))
		}
		if err != nil {
			return err
		}
		for i := range page.Items {
			if e, begins := c.excessOf(&page.Items[i], members[page.Items[i].Payer]); begins {
				visit(e)
			}
		}
		cursor, more = page.Next, page.Next != ""
	}
	return nil
}

// excessOf takes a zero member for a user whose groups have no configured limits.
func (c *comparison) excessOf(q *report.LimitedQueue, m member) (e excess, begins bool) {
	if does, _ := q.Limits.PushesOut(q.Messages, q.Bytes); does {
		return e, false
	}
	group := q.Limits.GetConfigured().GetLoginGroup()
	e.before, e.after = c.before.source(q.Payer, group), c.after.source(q.Payer, group)
	if m.moves() {
		e.moved = m.name
	}
	has := q.Limits.WithStored(nil, "")
	before, after := c.configured.atConnect(m, has)
	if would, _ := before.WithStored(e.before.limits, "").PushesOut(q.Messages, q.Bytes); would { // also without the changes
		after = nil
	}
	for _, l := range append(after, has) {
		will, above := l.WithStored(e.after.limits, "").PushesOut(q.Messages, q.Bytes)
		begins, e.messages = begins || will, max(e.messages, above)
	}
	return e, begins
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

// mayFall reports whether other limits may leave a queue less room. Where they have no value, an unknown one holds.
func mayFall(before, after *shoalpb.QueueLimits) bool {
	falls := func(from, to uint64) bool { return from != to && (from == 0 || to < from) }
	return falls(before.GetMessages(), after.GetMessages()) || falls(before.GetBytes(), after.GetBytes()) ||
		before.GetPolicy() != after.GetPolicy() && !after.GetPolicy().KeepsOldest()
}
