package readings

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
)

// Query selects topics that match all of its fields that are set.
type Query struct {
	// Filter is a Topic Filter. Search is a part of the topic, in any letter case. Client published the last message.
	Filter, Search, Client string
	// Exclude has Topic Filters, names of rows, or FILTER#DEVICE. Leaders get them in Part.Excluded.
	Exclude []string `json:"-"`
	// GroupLevel, unless it is 0, makes one row of the topics that have so many first levels in common.
	GroupLevel int `json:",omitempty"`
	// MaxAge, unless it is 0, is the age beyond which a field with limits cannot be checked.
	MaxAge time.Duration `json:",omitempty"`
	// Window, unless it is 0, applies Limits also to every sample that has arrived in this time.
	Window time.Duration `json:",omitempty"`
	// IsWindowAuto: nobody has chosen the length of Window. So a history that keeps less is checked as far as it reaches.
	IsWindowAuto bool `json:"-"`
	// StaleAfter and Limits mark rows. Only selects by the marks: see CheckOnly.
	StaleAfter time.Duration
	Limits     Limits
	Only       string
	Order      Order
	Limit      int
	// Fields are the only ones that rows have, beside those of Limits and Order. Without any, they have all.
	Fields []string
	// After is List.Next of the previous page.
	After    string
	NoTrends bool
	// NoCount looks only at the rows from After until the page is full, so the counts of the answer leave out the others. Then
	// all pages together cost as much as one page with counts. It needs the order by topic.
	NoCount bool `json:",omitempty"`
	// Follow: the caller asks seldom and cannot wait, so the leaders go on reading between its requests.
	Follow bool
	// Namespace, unless it is nil, selects the topics of a tenant. The query and the answer have its names.
	Namespace *topic.Namespace `json:",omitempty"`
}

// MaxFields bounds Query.Fields, and the fields with limits.
const MaxFields = 256

// MaxExcluded bounds Query.Exclude. Each topic is compared with each of them.
const MaxExcluded = 100

// needsRows reports whether the marks of a row depend on more than single values.
func (q *Query) needsRows() bool { return q.GroupLevel > 0 || q.MaxAge > 0 }

func (q *Query) hasWindow() bool { return q.Window > 0 && len(q.Limits) > 0 }

// Limits has the numbers that are normal, by field.
type Limits map[string]Bounds

// Bounds includes its ends.
type Bounds struct {
	Min *float64 `json:"min,omitempty"`
	Max *float64 `json:"max,omitempty"`
}

func (b Bounds) excludes(n float64) bool {
	return b.Min != nil && n < *b.Min || b.Max != nil && n > *b.Max
}

func (b Bounds) excludesSome(e extent) bool {
	return e.low <= e.high && (b.excludes(e.low) || b.excludes(e.high))
}

// excess is how far a number is outside, or 0.
func (b Bounds) excess(n float64) float64 {
	return max(*cmp.Or(b.Min, &n)-n, n-*cmp.Or(b.Max, &n), 0)
}

// ParseLimits reads the JSON of Limits.
func ParseLimits(text string) (l Limits, err error) {
	d := json.NewDecoder(strings.NewReader(text))
	d.DisallowUnknownFields()
	if d.Decode(&l) != nil || d.More() || len(l) > MaxFields {
		return nil, fmt.Errorf(`want JSON such as {"temp":{"min":10,"max":80}}, for up to %d fields`, MaxFields)
	}
	for name, b := range l {
		if err := payload.CheckFieldLength(name); err != nil {
			return nil, err
		}
		if b.Min != nil && b.excludes(*b.Min) {
			return nil, errors.New("want a min that is not above its max")
		}
	}
	return l, nil
}

// CheckOnly checks a value of Query.Only.
func CheckOnly(text string) error {
	if text != "stale" && text != "outside" && text != "unchecked" && text != "marked" {
		return errors.New("want stale, outside, unchecked, or marked for all three")
	}
	return nil
}

// Order sorts rows. The zero value sorts by topic, and so do rows that are equal otherwise.
type Order struct {
	ByAge, ByField, IsDescending bool
	Field                        string
	// ProblemsFirst puts rows outside their limits before those that cannot be checked, the stale ones, and the rest.
	ProblemsFirst bool
}

// ParseOrder reads topic, age or field:NAME, with a minus in front for a descending order.
func ParseOrder(text string) (o Order, err error) {
	text, o.IsDescending = strings.CutPrefix(text, "-")
	if name, ok := strings.CutPrefix(text, "field:"); ok {
		o.ByField, o.Field, err = true, name, payload.CheckFieldLength(name)
	} else if o.ByAge = text == "age"; !o.ByAge && text != "topic" {
		err = errors.New("want topic, age or field:NAME, with - in front for a descending order")
	}
	return o, err
}

// sortKey is the place of a row in an Order.
type sortKey struct {
	rank int // see marks.rank
	// kind puts numbers before texts, and rows that lack the field last.
	kind   int
	number float64
	text   string
	topic  string
}

const (
	kindNumber = iota
	kindText
	kindMissing
)

// compare ignores the topics of keys, unless the order is by topic.
func (o Order) compare(a, b *sortKey) (c int) {
	switch {
	case a.rank != b.rank:
		return a.rank - b.rank
	case a.kind != b.kind:
		return a.kind - b.kind
	case !o.ByAge && !o.ByField:
		c = compareTopics(a.topic, b.topic)
	case a.kind == kindNumber:
		c = cmp.Compare(a.number, b.number)
	default:
		c = strings.Compare(a.text, b.text)
	}
	if o.IsDescending {
		return -c
	}
	return c
}

// compareTopics sorts level by level, and numbers by their size: press-9 comes before press-10.
func compareTopics(a, b string) int {
	for x, y := a, b; ; {
		switch m, n := countDigits(x), countDigits(y); {
		case x == "" || y == "":
			return cmp.Or(len(x)-len(y), strings.Compare(a, b))
		case m > 0 && n > 0:
			p, q := strings.TrimLeft(x[:m], "0"), strings.TrimLeft(y[:n], "0")
			if c := cmp.Or(len(p)-len(q), strings.Compare(p, q)); c != 0 {
				return c
			}
			x, y = x[m:], y[n:]
		case x[0] == y[0]:
			x, y = x[1:], y[1:]
		case x[0] == '/':
			return -1
		case y[0] == '/':
			return 1
		default:
			return int(x[0]) - int(y[0])
		}
	}
}

func countDigits(s string) (n int) {
	for n < len(s) && isDigit(s[n]) {
		n++
	}
	return n
}
