package readings

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/definition"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// knownTime is how long the list of histories is used. Reading it asks every shard.
const knownTime = 3 * time.Second

// Cluster is how a Service reaches the histories.
type Cluster interface {
	Histories(context.Context) (report.Page[*shoalpb.HistoryInfo], error)
	// Ask calls Indexes.List at a node.
	Ask(ctx context.Context, node string, p Part) (Answer, error)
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

// histories returns all of the cluster. missing are the shards that did not answer.
func (s *Service) histories(ctx context.Context) (list []*shoalpb.HistoryInfo, missing []string, err error) {
	s.mu.Lock()
	list, isFresh := s.known, time.Since(s.knownAt) < knownTime
	s.mu.Unlock()
	if isFresh && len(list) > 0 {
		return list, nil, nil
	}
	page, err := s.cluster.Histories(ctx)
	if err == nil && len(page.Missing) == 0 {
		s.mu.Lock()
		s.known, s.knownAt = page.Items, time.Now()
		s.mu.Unlock()
	}
	return page.Items, page.Missing, err
}

// List returns the first rows of a query. A topic that several histories keep comes from the one that has had it longest,
// and is read with the keys of all.
func (s *Service) List(ctx context.Context, q Query) (List, error) {
	began := time.Now()
	if q = q.withRowsAsFilters(); q.Follow && q.After == "" { // a check must not miss a new history
		s.forgetBefore(began)
	}
	l, err := s.list(ctx, q)
	if (len(l.Problems) > 0 || len(l.Histories) == 0) && s.forgetBefore(began) { // a history may be new, or have another leader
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
	var visible []*shoalpb.HistoryInfo
	var keepers []*keeper
	for _, h := range all {
		if own := definition.InTenant(h, q.Namespace); own != nil {
			visible, keepers = append(visible, own), append(keepers, &keeper{own, definition.Kept(h.State, q.Namespace)})
		}
	}
	var parts []leaderPart
	var kept []string // by the shares so far
	areRowsSplit, sources := false, sourcesOf(keepers, &q)
	for _, h := range sources.shares() {
		d := h.State.Definition
		parts = append(parts, leaderPart{h.Leader, Part{
			History: d.Name, Topics: h.filters, Excluded: slices.Concat(kept, q.Exclude),
			Shared: definition.SharedWith(d, visible), KnowsShared: len(missing) == 0,
		}})
		areRowsSplit = areRowsSplit || mayShareRows(kept, h.filters, q.GroupLevel)
		if kept = append(kept, h.filters...); slices.Contains(l.Histories, d.Name) {
			continue
		}
		if l.Histories = append(l.Histories, d.Name); q.hasWindow() {
			sources.noteWindow(&l, h.keeper, &q)
		}
	}
	if areRowsSplit {
		s.listSplitRows(ctx, &l, &q, parts)
	} else {
		l.merge(&q, s.askAll(ctx, &q, parts))
	}
	return l, nil
}

// leaderPart is a Part without its Query, and the node that answers it.
type leaderPart struct {
	node string
	Part
}

func (s *Service) askAll(ctx context.Context, q *Query, parts []leaderPart) []*Answer {
	answers := make([]*Answer, len(parts))
	var asked sync.WaitGroup
	for i, p := range parts {
		p.Query = *q
		asked.Go(func() { answers[i] = new(s.ask(ctx, p.node, p.Part)) })
	}
	asked.Wait()
	return answers
}

// splitPageRows is how many rows listSplitRows asks for at a time.
const splitPageRows = 20_000

// listSplitRows answers if a row may have topics in several histories. No leader can mark such a row, so all rows come
// here. With a cursor it stops when the page is full, and counts only the rows that it has seen.
func (s *Service) listSplitRows(ctx context.Context, l *List, q *Query, parts []leaderPart) {
	all := *q
	if all.Order, all.Only, all.MaxAge, all.Limit = (Order{}), "", 0, splitPageRows; q.Order.ByField && len(q.Fields) > 0 {
		all.Fields = append(slices.Clone(q.Fields), q.Order.Field)
	}
	if all.NoCount = true; q.NoCount {
		all.Limit = min(q.Limit+1, splitPageRows)
	}
	best := bestRows[Row]{order: q.Order, limit: q.Limit}
	l.Unmatched = slices.Sorted(maps.Keys(q.Limits))
	for {
		var page List
		page.merge(&all, s.askAll(ctx, &all, parts))
		for _, r := range page.Items {
			if q.markTooOld(&r, time.Now()); l.count(q.marksOfRow(&r), q.Only, true) {
				best.offer(q.keyOfRow(&r), r)
			}
		}
		l.addGaps(&page)
		if all.After = page.Next; page.Next == "" || (q.After != "" || q.NoCount) && l.More > q.Limit {
			break
		}
	}
	l.Items = append(l.Items, best.first()...)
	if l.More -= len(l.Items); l.More > 0 && q.Order == (Order{}) {
		l.Next = l.Items[len(l.Items)-1].Name()
	}
}

func (s *Service) ask(ctx context.Context, node string, p Part) Answer {
	a, err := s.cluster.Ask(ctx, node, p)
	if err != nil {
		a.Problems = []string{problem(p.History, fmt.Errorf("its leader, node %s, does not answer", node))}
	}
	if p.IsWindowAuto { // the leader is not told
		a.Problems = slices.DeleteFunc(a.Problems, func(text string) bool { return text == problem(p.History, errShortHistory) })
	}
	return a
}

// merge joins the answers of histories.
func (l *List) merge(q *Query, answers []*Answer) {
	compare := func(a, b Row) int {
		x, y := q.keyOfRow(&a), q.keyOfRow(&b)
		return cmp.Or(q.Order.compare(&x, &y), compareTopics(x.topic, y.topic))
	}
	l.Unmatched = slices.Sorted(maps.Keys(q.Limits))
	for _, a := range answers {
		l.add(&a.List)
	}
	if slices.SortStableFunc(l.Items, compare); q.GroupLevel > 0 {
		l.Items = joinRows(l.Items, q.Limits)
	}
	end := min(len(l.Items), q.Limit)
	for _, a := range answers {
		if a.More > 0 && len(a.Items) > 0 { // its next row may come before those of the others
			i, _ := slices.BinarySearchFunc(l.Items, a.Items[len(a.Items)-1], compare)
			end = min(end, i+1)
		}
	}
	if l.Items, l.More = l.Items[:end], l.More+len(l.Items)-end; l.More > 0 && end > 0 && q.Order == (Order{}) {
		l.Next = l.Items[end-1].Name()
	}
}

func (l *List) add(part *List) {
	l.Items = append(l.Items, part.Items...)
	l.More, l.Topics, l.Stale = l.More+part.More, l.Topics+part.Topics, l.Stale+part.Stale
	l.Outside, l.Unchecked, l.Skipped = l.Outside+part.Outside, l.Unchecked+part.Unchecked, l.Skipped+part.Skipped
	l.addGaps(part)
}

// addGaps takes what a part says is missing.
func (l *List) addGaps(part *List) {
	for _, p := range part.Problems {
		if !slices.Contains(l.Problems, p) {
			l.Problems = append(l.Problems, p)
		}
	}
	for _, name := range part.Similar {
		l.Similar = addSimilar(l.Similar, name)
	}
	l.Unmatched = slices.DeleteFunc(l.Unmatched, func(field string) bool { return !slices.Contains(part.Unmatched, field) })
	if l.Full, l.FullAt = l.Full || part.Full, cmp.Or(l.FullAt, part.FullAt); part.SearchingBefore.After(l.SearchingBefore) {
		l.SearchingBefore = part.SearchingBefore
	}
	if l.AsOf.IsZero() || !part.AsOf.IsZero() && part.AsOf.Before(l.AsOf) {
		l.AsOf = part.AsOf
	}
}
