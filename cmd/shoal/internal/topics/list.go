package topics

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
)

// Query selects rows of the tree. With Filter or Search, each row is one topic. Otherwise the rows are
// the levels below Branch.
type Query struct {
	// Branch is "" for the top of the tree, or levels with a slash at the end.
	Branch string
	// Filter is a Topic Filter. Search is a part of the name, in any letter case.
	Filter, Search string
	// Sort is a key of Orders; "" sorts by name.
	Sort  string
	Limit int
	// Previews asks for the beginnings of payloads.
	Previews bool
	// Namespace, unless it is nil, selects the topics of a tenant. The query and the rows have its names.
	Namespace *topic.Namespace
}

// Row is a topic, or a branch with several. A level with only one topic below it is listed as that topic. A topic with others
// below it has two rows.
type Row struct {
	// Name is a Topic Name, or a value for the parameter branch.
	Name     string `json:"name"`
	IsBranch bool   `json:"branch,omitempty"`
	Counts
	// Preview is the beginning of a topic's last payload, if that is text. The role view does not get it.
	Preview string `json:"preview,omitempty"`
	// Readings are the first ones of the preview, if the request asks for them.
	//
	// The HTTP API sets it.
	Readings *payload.Summary `json:"readings,omitempty"`

	lastFrom *string
}

// Counts are the figures of one or more topics.
type Counts struct {
	Topics int `json:"topics"`
	// Retained is how many of the topics have a retained message.
	Retained int `json:"retained"`
	// Messages: published since the counting began.
	Messages uint64 `json:"messages"`
	// Rate: messages per second, averaged over about 10 seconds.
	Rate float64 `json:"rate"`
}

func (c *Counts) add(t *topicState) {
	c.Topics, c.Messages, c.Rate = c.Topics+1, c.Messages+t.messages, c.Rate+t.rate
	if t.retainedIn != 0 {
		c.Retained++
	}
}

// round keeps the rate of a topic that has become quiet from approaching 0 for ever.
func (c *Counts) round() { c.Rate = math.Round(c.Rate*100) / 100 }

// List has rows of the topic tree.
type List struct {
	Items []Row `json:"items"`
	// More is the number of rows beyond the limit.
	More int `json:"more"`
	// Total has the figures of all rows.
	Total Counts `json:"total"`
	// Since is when the counting began.
	Since time.Time `json:"since"`
	// Sampling: more than 1 if the counts are estimates: at times, a node counted only one of so many messages.
	Sampling uint32 `json:"sampling"`
	// Full means that topics are missing, because the memory for them is used up.
	Full bool `json:"full,omitempty"`
	// Silent are the nodes whose messages are missing.
	Silent []SilentNode `json:"silent,omitempty"`
}

// SilentNode is a node that is down, does not answer, or is too old.
type SilentNode struct {
	Node   string `json:"node"`
	Reason string `json:"reason"`
}

// Orders are the values of Query.Sort. Rows that are equal in an order stay sorted by name.
var Orders = map[string]func(a, b Row) int{
	"name":     func(_, _ Row) int { return 0 },
	"topics":   func(a, b Row) int { return cmp.Compare(b.Topics, a.Topics) },
	"messages": func(a, b Row) int { return cmp.Compare(b.Messages, a.Messages) },
	"rate":     func(a, b Row) int { return cmp.Compare(b.Rate, a.Rate) },
}

// list answers a query, without previews.
func (x *index) list(q *Query) List {
	x.mu.Lock()
	defer x.mu.Unlock()
	l := List{Since: x.since.Round(0), Sampling: x.sampling, Full: x.full, Silent: x.silent}
	if created := createdAt(q.Namespace); created.After(l.Since) {
		l.Since = created
	}
	best := bestRows{limit: q.Limit, compare: Orders[cmp.Or(q.Sort, "name")], rows: []Row{}}
	search, isFlat := strings.ToLower(q.Search), q.Filter != "" || q.Search != ""
	var row Row
	var branch string // of row, "" if no other topic can join it
	for t := range x.belowInTenant(q.Branch, q.Namespace) {
		if q.Filter != "" && !topic.MatchOne(q.Filter, t.name) || search != "" && !strings.Contains(strings.ToLower(t.name), search) {
			continue
		}
		l.Total.add(t)
		if branch != "" && strings.HasPrefix(t.name, branch) {
			row.Name, row.IsBranch, row.lastFrom = branch, true, nil
			row.add(t)
			continue
		}
		best.offer(row)
		row, branch = Row{Name: t.name, lastFrom: t.lastFrom}, ""
		row.add(t)
		if slash := strings.IndexByte(t.name[len(q.Branch):], '/'); slash >= 0 && !isFlat {
			branch = t.name[:len(q.Branch)+slash+1]
		}
	}
	best.offer(row)
	best.trim()
	l.Total.round()
	l.Items, l.More = best.rows, best.offered-len(best.rows)
	return l
}

// below yields the topics of a branch, in order.
func (x *index) below(branch string) iter.Seq[*topicState] {
	return func(yield func(*topicState) bool) {
		first, _ := slices.BinarySearchFunc(x.sorted, &topicState{name: branch}, compareTopics)
		if branch == "" {
			first = 0
		}
		for _, t := range x.sorted[first:] {
			if !strings.HasPrefix(t.name, branch) || !yield(t) {
				return
			}
		}
	}
}

// bestRows keeps the first rows in an order, in memory that depends only on limit.
type bestRows struct {
	limit   int
	compare func(a, b Row) int
	rows    []Row
	offered int
	trimmed bool // the first limit rows are sorted
}

// offer adds a row, unless it is empty.
func (b *bestRows) offer(r Row) {
	if r.Topics == 0 {
		return
	}
	b.offered++
	r.round()
	if b.trimmed && b.compare(r, b.rows[b.limit-1]) >= 0 {
		return
	}
	if b.rows = append(b.rows, r); len(b.rows) == 2*b.limit {
		b.trim()
		b.trimmed = true
	}
}

func (b *bestRows) trim() {
	slices.SortStableFunc(b.rows, b.compare)
	b.rows = b.rows[:min(len(b.rows), b.limit)]
}
