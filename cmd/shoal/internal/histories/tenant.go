package histories

import (
	"context"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/definition"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file shows a tenant its part of the histories: its own messages, from the time when it was added.

// statusInTenant takes a result of definition.InTenant. Counts, sizes and the times of messages would tell of others, so it has
// only the time in which the tenant's messages can lie.
func statusInTenant(i *shoalpb.HistoryInfo, ns *topic.Namespace) Status {
	d, oldestUs := i.State.Definition, ns.CreatedUs
	if d.MaxAgeMs > 0 {
		oldestUs = max(oldestUs, i.NowUs-min(1000*d.MaxAgeMs, i.NowUs))
	}
	return Status{Definition: definition.Of(d), Oldest: timeOf(max(oldestUs, 1)), Newest: timeOf(i.NowUs)}
}

// ListInTenant is List for the histories that keep a topic of a tenant.
func (s *Service) ListInTenant(ctx context.Context, ns *topic.Namespace) (report.Page[Status], error) {
	all, err := s.node.Inventory.Histories(ctx)
	page := report.Page[Status]{Items: []Status{}, Missing: all.Missing}
	for _, i := range all.Items {
		if i = definition.InTenant(i, ns); i != nil {
			page.Items = append(page.Items, statusInTenant(i, ns))
		}
	}
	slices.SortFunc(page.Items, func(a, b Status) int { return strings.Compare(a.Name, b.Name) })
	return page, err
}

// StatusInTenant is Status for a tenant, for which the other histories do not exist.
func (s *Service) StatusInTenant(ctx context.Context, name string, ns *topic.Namespace) (Status, error) {
	i, err := s.find(ctx, name)
	if err != nil {
		return Status{}, err
	}
	if i = definition.InTenant(i, ns); i == nil {
		return Status{}, notFound(name)
	}
	return statusInTenant(i, ns), nil
}

// mount returns the cluster's names for filters of the query.
func (q *Query) mount(filters []string) (mounted []string) {
	if q.Namespace != nil && len(filters) == 0 {
		return q.Namespace.Filters()
	}
	for _, f := range filters {
		mounted = append(mounted, q.Namespace.Mount(f))
	}
	return mounted
}

// firstUs is the time of the earliest message that the query may see.
func (q *Query) firstUs() uint64 {
	if q.Namespace == nil {
		return 0
	}
	return q.Namespace.CreatedUs
}

// scanInTenant is scan for the messages that a query may see. They keep the cluster's names.
func (s *Service) scanInTenant(ctx context.Context, q *Query, c *shoalpb.HistoryCursor, most int, take func(*shoalpb.Message) bool) (Progress, error) {
	p, err := s.scan(ctx, c, most, func(m *shoalpb.Message) bool {
		_, hasName := q.Namespace.Unmount(m.Topic)
		return !hasName || m.ReceivedUs < q.firstUs() || take(m)
	})
	if q.Namespace != nil {
		p.Missed = min(p.Missed, 1)
	}
	return p, err
}
