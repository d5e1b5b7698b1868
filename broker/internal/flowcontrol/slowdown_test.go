package flowcontrol

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

func matcherAt(now time.Duration, starved ...Subscriber) *Matcher {
	return NewMatcher([]*shoalpb.Slowdown{SlowdownFor(slices.Clone(starved), now)})
}

func TestOnlyFeedersWait(t *testing.T) {
	m := matcherAt(0, Subscriber{Client: "app", Payer: 1, Filters: Cover([]string{"$share/g/plant/+"})})
	for name, want := range map[string]string{"plant/a": "app", "plant/a/b": ""} {
		if got := m.SlowedBy(name, 7); got != want {
			t.Errorf("%s is slowed by %q, want %q", name, got, want)
		}
	}
	if matcherAt(0) != nil {
		t.Error("there is a matcher without subscribers")
	}
}

// TestCrowdTakesTurns: one user's hundred readers leave other users half of the time.
func TestCrowdTakesTurns(t *testing.T) {
	starved := []Subscriber{{Client: "app", Payer: 2, Filters: []string{"plant/#"}}}
	for i := range 100 {
		starved = append(starved, Subscriber{Client: fmt.Sprint("crowd", i), Payer: 1, Filters: []string{"#"}})
	}
	slowed := map[string]int{}
	for now := time.Duration(0); now < time.Second; now += 10 * time.Millisecond {
		m := matcherAt(now, starved...)
		for who, by := range map[string]string{"own": m.SlowedBy("x", 1), "other": m.SlowedBy("x", 3), "the application's": m.SlowedBy("plant/a", 3)} {
			if by != "" {
				slowed[who]++
			}
		}
	}
	if slowed["own"] != 100 || slowed["other"] != 50 || slowed["the application's"] != 100 {
		t.Errorf("of 100 moments, publishers wait in %v", slowed)
	}
}

// TestCrowdCannotPushOthersOut: a Slowdown is bounded, and has room for the readers of other users.
func TestCrowdCannotPushOthersOut(t *testing.T) {
	var starved []Subscriber
	for i := range 1000 {
		starved = append(starved, Subscriber{Client: fmt.Sprint("a", i), Payer: 1, Filters: []string{fmt.Sprint(i, strings.Repeat("x", 1000))}})
	}
	starved = append(starved, Subscriber{Client: "z", Payer: 2, Filters: []string{"plant"}})
	if size := SlowdownFor(starved, 0).SizeVT(); size > MaxSlowdownBytes+MaxSlowdownBytes/100 || matcherAt(0, starved...).SlowedBy("plant", 2) != "z" {
		t.Errorf("%d bytes, or z is missing", size)
	}
}

// TestCover: however many filters there are, few stand for them, and match all that they match.
func TestCover(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		levels := func(label string, of ...string) []string {
			return rapid.SliceOfN(rapid.SampledFrom(of), 1, 3).Draw(t, label)
		}
		var filters []string
		for range rapid.IntRange(1, 3).Draw(t, "filters") {
			filters = append(filters, strings.Join(levels("filter", "a", "b", "+"), "/")+rapid.SampledFrom([]string{"", "/#"}).Draw(t, "end"))
		}
		filters = slices.Repeat(filters, rapid.SampledFrom([]int{1, maxFilters + 1}).Draw(t, "times"))
		name, cover := strings.Join(levels("name", "a", "b"), "/"), Cover(filters)
		matches := func(f string) bool { return topic.ValidateFilter(f) == nil && topic.MatchOne(f, name) }
		if len(cover) > maxFilters || slices.ContainsFunc(filters, matches) && !slices.ContainsFunc(cover, matches) {
			t.Fatalf("%d filters, such as %s, for %s", len(cover), cover[0], name)
		}
	})
	many := make([]string, maxFilters+1)
	for i := range many {
		many[i] = fmt.Sprint("plant/line/", i)
	}
	if got := Cover(many); !slices.Equal(got, []string{"plant/line/#"}) {
		t.Errorf("the cover is %v", got)
	}
}
