package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/session"
)

// Clip bounds a text that a client has chosen.
func Clip(text string) string {
	const most = 256
	if len(text) <= most {
		return text
	}
	return strings.ToValidUTF8(text[:most], "") + "…"
}

func node(name string) Party { return Party{"node", name} }

// owner returns the client or connector that has a session.
func owner(client string) Party {
	if name, ok := strings.CutPrefix(client, session.ConnectorPrefix); ok {
		name, _, _ = strings.Cut(name, "/") // the session of its dead letters has a suffix
		return Party{"connector", name}
	}
	return Party{"client", client}
}

func (p Party) String() string {
	switch p.Kind {
	case "client", "topic":
		return p.Kind + " " + strconv.Quote(p.Name)
	case "shard":
		return p.Name
	case "cluster":
		return "all clients"
	}
	return p.Kind + " " + p.Name
}

// whom names the first party of a problem, and counts the others.
func (p *Problem) whom() string {
	if others := len(distinct(p.Affected)) - 1 + p.MoreAffected; others > 0 {
		return fmt.Sprintf("%v and %d more", p.Affected[0], others)
	}
	return p.Affected[0].String()
}

func distinct(all []Party) []Party {
	seen := map[Party]bool{}
	return slices.DeleteFunc(slices.Clone(all), func(p Party) bool {
		was := seen[p]
		seen[p] = true
		return was
	})
}

func count[N int | uint64](n N, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}

// Span returns a duration in words, with one unit.
func Span(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d >= 2*day:
		return count(int(d/day), "day")
	case d >= 2*time.Hour:
		return count(int(d/time.Hour), "hour")
	case d >= 2*time.Minute:
		return count(int(d/time.Minute), "minute")
	}
	return count(int(d/time.Second), "second")
}

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }
