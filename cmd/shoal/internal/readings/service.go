package readings

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// knownTime is how long the list of histories is used. Reading it asks every shard.
const knownTime = 3 * time.Second

// Cluster is how a Service reaches the histories.
type Cluster interface {
	Histories(context.Context) (cluster.Page[*shoalpb.HistoryInfo], error)
	// Readings calls Indexes.List at a node.
	Readings(ctx context.Context, node string, p Part) (List, error)
}

// Service answers for all histories of the cluster. Safe for concurrent use.
type Service struct {
	cluster Cluster

	mu      sync.Mutex // guards the rest
	known   []*shoalpb.HistoryInfo
	knownAt time.Time
}

// New returns a Service.
func New(c Cluster) *Service { return &Service{cluster: c} }

// histories returns the one that reaches back furthest first. missing are the shards that did not answer.
func (s *Service) histories(ctx context.Context) (list []*shoalpb.HistoryInfo, missing []string, err error) {
	s.mu.Lock()
	list, isFresh := s.known, time.Since(s.knownAt) < knownTime
	s.mu.Unlock()
	if isFresh && len(list) > 0 {
		return list, nil, nil
	}
	page, err := s.cluster.Histories(ctx)
	slices.SortFunc(page.Items, func(a, b *shoalpb.HistoryInfo) int { // an empty history has the time 0, and comes last
		return cmp.Or(cmp.Compare(a.FirstWallUs-1, b.FirstWallUs-1), strings.Compare(a.State.Definition.Name, b.State.Definition.Name))
	})
	if err == nil && len(page.Missing) == 0 {
		s.mu.Lock()
		s.known, s.knownAt = page.Items, time.Now()
		s.mu.Unlock()
	}
	return page.Items, page.Missing, err
}

// List returns the first rows of a query. A topic that several histories keep comes from the one that reaches back furthest.
func (s *Service) List(ctx context.Context, q Query) (List, error) {
	began := time.Now()
	l, err := s.list(ctx, q)
	if len(l.Problems) > 0 && s.forgetBefore(began) { // a history may have another leader by now
		return s.list(ctx, q)
	}
	return l, err
}

// forgetBefore forgets the histories, if they were read before a time, and reports whether it did.
func (s *Service) forgetBefore(t time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.known == nil || !s.knownAt.Before(t) {
		return false
	}
	s.known = nil
	return true
}

func (s *Service) list(ctx context.Context, q Query) (List, error) {
	all, missing, err := s.histories(ctx)
	l := List{Items: []Row{}, Histories: []string{}}
	if err != nil {
		return l, err
	}
	if len(missing) > 0 {
		l.Problems = []string{"histories may be missing: no leader in " + strings.Join(missing, ", ")}
	}
	answers := make([]List, len(all))
	var excluded []string
	var asked sync.WaitGroup
	for i, h := range all {
		d := h.State.Definition
		if q.Filter != "" && !slices.ContainsFunc(d.Filters, func(f string) bool { return topic.Intersects(f, q.Filter) }) {
			continue
		}
		p := Part{q, d.Name, d.Filters, excluded}
		excluded, l.Histories = slices.Concat(excluded, d.Filters), append(l.Histories, d.Name)
		asked.Go(func() {
			var err error
			if answers[i], err = s.cluster.Readings(ctx, h.Leader, p); err != nil {
				answers[i].Problems = []string{problem(d.Name, err)}
			}
		})
	}
	asked.Wait()
	for i := range answers {
		l.add(&answers[i])
	}
	slices.SortFunc(l.Items, func(a, b Row) int {
		x, y := q.Order.keyOfRow(&a), q.Order.keyOfRow(&b)
		return cmp.Or(q.Order.compare(&x, &y), compareTopics(a.Topic, b.Topic))
	})
	if len(l.Items) > q.Limit {
		l.Items, l.More = l.Items[:q.Limit], l.More+len(l.Items)-q.Limit
	}
	return l, nil
}

func (l *List) add(part *List) {
	l.Items, l.Problems = append(l.Items, part.Items...), append(l.Problems, part.Problems...)
	l.More, l.Topics, l.Stale, l.Outside = l.More+part.More, l.Topics+part.Topics, l.Stale+part.Stale, l.Outside+part.Outside
	if l.Full = l.Full || part.Full; part.SearchingBefore.After(l.SearchingBefore) {
		l.SearchingBefore = part.SearchingBefore
	}
}
