package acl

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strings"
	"sync"
	"weak"

	"github.com/shoalmq/shoal/broker/topic"
)

// clause is a rule with one of its filters, for a client to which it applies. Without a
// filter it applies to all topics.
type clause struct {
	*rule
	filter    string
	ruleIndex int32 // position of the rule in the file's list
	prefixLen int32 // length of filter before the first wildcard
}

func newClause(of *rule, filter string, at int32) clause {
	return clause{of, filter, at, int32(literalPrefixLen(filter))}
}

func literalPrefixLen(filter string) int {
	if i := strings.IndexAny(filter, "+#"); i >= 0 {
		return i
	}
	return len(filter)
}

// mayIntersect returns false if no topic matches both the clause and a filter, because they begin with
// different texts. It is a quick check for the many clauses of a long list. plain is literalPrefixLen(filter).
func (c *clause) mayIntersect(filter string, plain int) bool {
	n := min(plain, int(c.prefixLen))
	return filter[:n] == c.filter[:n]
}

func (c *clause) matches(name string) bool {
	return c.filter == "" || topic.MatchOne(c.filter, name)
}

// list is a list of clauses, in the order of their rules, with an index.
type list struct {
	clauses []clause
	index   *topic.Trie[[]int32] // positions of the clauses by filter, nil for a short list
	all     []int32              // positions of the clauses without a filter
}

func (l *list) add(c clause) { l.clauses = append(l.clauses, c) }

// minIndexedClauses is the length from which an index is faster than checking every clause.
const minIndexedClauses = 32

func (l *list) makeIndex() {
	if len(l.clauses) < minIndexedClauses {
		return
	}
	l.index = &topic.Trie[[]int32]{}
	for i, c := range l.clauses {
		if c.filter == "" {
			l.all = append(l.all, int32(i))
			continue
		}
		at, _ := l.index.Lookup(c.filter)
		l.index.Set(c.filter, append(at, int32(i)))
	}
}

// first returns the first clause that matches a Topic Name and for whose rule applies returns
// true, nil for none.
func (l *list) first(name string, applies func(*rule) bool) *clause {
	if l.index == nil {
		for i := range l.clauses {
			if c := &l.clauses[i]; applies(c.rule) && c.matches(name) {
				return c
			}
		}
		return nil
	}
	best := int32(len(l.clauses))
	consider := func(at []int32) bool {
		if i := slices.IndexFunc(at, func(i int32) bool { return applies(l.clauses[i].rule) }); i >= 0 {
			best = min(best, at[i])
		}
		return true
	}
	consider(l.all)
	l.index.Match(name, consider)
	if int(best) == len(l.clauses) {
		return nil
	}
	return &l.clauses[best]
}

// listCache holds the lists that several clients use, by the rules in them. A list stays as long
// as a client uses it. A thousand rules take half a megabyte, so ten thousand similar clients
// must share one list.
type listCache struct {
	mu      sync.Mutex
	lists   map[[sha256.Size]byte]weak.Pointer[list]
	sweepAt int // store removes unused lists once there are this many
}

// minSweepAt is the smallest value of listCache.sweepAt.
const minSweepAt = 64

// commonList returns the list of those filters of these rules that have no placeholders.
func (r *Rules) commonList(rules []int32) *list {
	numbers := make([]byte, 0, 4*len(rules))
	for _, i := range rules {
		numbers = binary.BigEndian.AppendUint32(numbers, uint32(i))
	}
	key := sha256.Sum256(numbers)
	s := &r.shared
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.lists[key].Value(); l != nil {
		return l
	}
	l := &list{}
	for _, i := range rules {
		of := &r.rules[i]
		for _, f := range of.filters {
			if of.isCommon(f) {
				l.add(newClause(of, f, i))
			}
		}
	}
	l.makeIndex()
	s.store(key, l)
	return l
}

// store stores a list. mu is held.
func (s *listCache) store(key [sha256.Size]byte, l *list) {
	if s.lists == nil {
		s.lists, s.sweepAt = make(map[[sha256.Size]byte]weak.Pointer[list]), minSweepAt
	}
	if len(s.lists) >= s.sweepAt {
		for k, w := range s.lists {
			if w.Value() == nil {
				delete(s.lists, k)
			}
		}
		s.sweepAt = max(minSweepAt, 2*len(s.lists))
	}
	s.lists[key] = weak.Make(l)
}
