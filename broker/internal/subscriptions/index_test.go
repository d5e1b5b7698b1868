package subscriptions

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// client is a Subscriber.
type client struct {
	client string
	set    Set[*client]
}

func (s *client) ClientID() string             { return s.client }
func (s *client) Subscriptions() *Set[*client] { return &s.set }

// TestSubscriptionsModel: whatever was added and removed, and whatever the cache
// remembers, a message reaches each client once, with what its matching
// subscriptions come to, or once for each subscription with an identifier and once for the others.
func TestSubscriptionsModel(t *testing.T) {
	filters := []string{"a", "b", "a/b", "+", "#", "a/+", "a/#", "+/b", "$s/+"}
	names := []string{"a", "b", "a/b", "a/b/c", "$s/x", "other"}
	rapid.Check(t, func(t *rapid.T) {
		x := New[*client](1<<20, 1<<20)
		x.SingleCopy = rapid.Bool().Draw(t, "single copy")
		var sessions []*client
		model := make(map[*client]map[string]*shoalpb.Subscription)
		for i := range 3 {
			c := &client{client: fmt.Sprint("c", i)}
			sessions = append(sessions, c)
			model[c] = make(map[string]*shoalpb.Subscription)
		}
		for range rapid.SampledFrom([]int{0, maxLinearTargets}).Draw(t, "others") {
			c := &client{}
			x.Add(c, &shoalpb.Subscription{Filter: "#"}, 100)
			x.Add(c, &shoalpb.Subscription{Filter: "+"}, 100)
		}
		t.Repeat(map[string]func(*rapid.T){
			"subscribe": func(t *rapid.T) {
				c := rapid.SampledFrom(sessions).Draw(t, "client")
				s := &shoalpb.Subscription{
					Filter:            rapid.SampledFrom(filters).Draw(t, "filter"),
					Qos:               rapid.Uint32Range(0, 2).Draw(t, "qos"),
					NoLocal:           rapid.Bool().Draw(t, "no local"),
					RetainAsPublished: rapid.Bool().Draw(t, "retain as published"),
					Identifier:        rapid.Uint32Range(0, 3).Draw(t, "identifier"),
				}
				if _, _, ok := x.Add(c, s, 100); !ok {
					t.Fatal("refused")
				}
				if _, _, ok := x.Add(c, s, 100); ok {
					t.Fatal("added again before its route was requested")
				}
				if gone := x.Routed(c, []topic.Route{{Filter: s.Filter, QoS: uint8(s.Qos)}, {Filter: "never"}}); len(gone) != 1 {
					t.Fatalf("%v are gone", gone)
				}
				model[c][s.Filter] = s
			},
			"unsubscribe": func(t *rapid.T) {
				c := rapid.SampledFrom(sessions).Draw(t, "client")
				filter := rapid.SampledFrom(filters).Draw(t, "filter")
				_, known := model[c][filter]
				if existed := x.Remove(c, filter) >= 0; existed != known {
					t.Fatalf("%q existed: %t", filter, existed)
				}
				delete(model[c], filter)
			},
			"leave": func(t *rapid.T) {
				c := rapid.SampledFrom(sessions).Draw(t, "client")
				x.RemoveAll(c, func([]topic.Route) {})
				c.set.ended = false // and comes back
				clear(model[c])
			},
			"": func(t *rapid.T) {
				for _, name := range names {
					checkMatch(t, x, name, sessions, model)
				}
			},
		})
	})
}

func checkMatch(t *rapid.T, x *Index[*client], name string, sessions []*client, model map[*client]map[string]*shoalpb.Subscription) {
	targets, _ := x.Match(name)
	for _, c := range sessions {
		for _, publisher := range []string{c.client, "another"} {
			want := expected(model[c], name, publisher == c.client)
			var got *Grant
			for i := range targets {
				if targets[i].To != c {
					continue
				}
				if got != nil {
					t.Fatalf("%s: %s is there twice", name, c.client)
				}
				got = GrantOf(&targets[i], publisher)
				checkCopies(t, &targets[i], model[c], name, publisher, x.SingleCopy)
			}
			if (got == nil) != (want == nil) {
				t.Fatalf("%s from %s to %s: got %+v, want %+v", name, publisher, c.client, got, want)
			}
			if got == nil {
				continue
			}
			ids := slices.Sorted(slices.Values(got.IDs))
			if got.QoS != want.QoS || got.Retain != want.Retain || !slices.Equal(ids, want.IDs) {
				t.Fatalf("%s from %s to %s: got %+v, want %+v", name, publisher, c.client, got, want)
			}
		}
	}
}

// checkCopies compares the Copies of a target with its subscriptions.
func checkCopies(t *rapid.T, target *Target[*client], subs map[string]*shoalpb.Subscription, name, publisher string, single bool) {
	groups, matching := map[string]map[string]*shoalpb.Subscription{}, 0 // by identifier and filter
	for filter, s := range subs {
		if !topic.MatchOne(filter, name) {
			continue
		}
		key := ""
		if matching++; s.Identifier != 0 {
			key = fmt.Sprint(s.Identifier, filter)
		}
		if groups[key] == nil {
			groups[key] = map[string]*shoalpb.Subscription{}
		}
		groups[key][filter] = s
	}
	if single || len(groups) == 1 {
		if target.Copies != nil {
			t.Fatalf("%s: %d subscriptions have the copies %+v", name, matching, *target.Copies)
		}
		return
	}
	if target.Copies == nil || len(*target.Copies) != len(groups) {
		t.Fatalf("%s: got %+v, want %d copies", name, target.Copies, len(groups))
	}
	for i, key := range slices.Sorted(maps.Keys(groups)) {
		got, want := GrantOf(&(*target.Copies)[i].Target, publisher), expected(groups[key], name, publisher == target.To.client)
		if (got == nil) != (want == nil) || got != nil && (got.QoS != want.QoS || got.Retain != want.Retain || !slices.Equal(got.IDs, want.IDs)) {
			t.Fatalf("%s from %s, copy %d: got %+v, want %+v", name, publisher, i, got, want)
		}
		for filter := range subs {
			if is := target.Copies.IsFor(i, filter); topic.MatchOne(filter, name) && is != (groups[key][filter] != nil) {
				t.Fatalf("%s: copy %d is for %s: %t", name, i, filter, is)
			}
		}
	}
}

// TestCopiesAreBounded: above MaxCopies a session gets one copy with all identifiers.
func TestCopiesAreBounded(t *testing.T) {
	x, c := New[*client](1<<20, 1<<20), &client{client: "c"}
	for n := 1; n <= topic.MaxCopies+2; n++ {
		x.Add(c, &shoalpb.Subscription{Filter: strings.Repeat("a/", n) + "#", Identifier: uint32(n)}, 100)
		targets, _ := x.Match(strings.Repeat("a/", 100))
		copies := targets[0].Copies
		if len(targets[0].IDs) != n || (copies != nil) != (n > 1 && n <= topic.MaxCopies) || copies != nil && len(*copies) != n {
			t.Fatalf("%d subscriptions: got %+v", n, targets)
		}
	}
}

// expected is what a client gets, told from its subscriptions one by one.
func expected(subs map[string]*shoalpb.Subscription, name string, own bool) *Grant {
	var g *Grant
	for _, s := range subs {
		if !topic.MatchOne(s.Filter, name) || own && s.NoLocal {
			continue
		}
		if g == nil {
			g = &Grant{}
		}
		g.QoS = max(g.QoS, uint8(s.Qos))
		g.Retain = g.Retain || s.RetainAsPublished
		if s.Identifier != 0 {
			g.IDs = append(g.IDs, s.Identifier)
		}
	}
	if g != nil {
		slices.Sort(g.IDs)
	}
	return g
}

// BenchmarkMatchWithoutCache matches names that ten of 100,000 subscriptions match, of
// as many clients.
func BenchmarkMatchWithoutCache(b *testing.B) {
	x := New[*client](1<<20, 1)
	add := func(i int, filter string) {
		x.Add(&client{}, &shoalpb.Subscription{Filter: filter, Identifier: uint32(i)}, 100)
	}
	for i := range 100_000 {
		add(i, fmt.Sprintf("site/%d/device/%d/temp", i%100, i))
	}
	for i, filter := range []string{"#", "site/#", "+/+/device/#", "+/+/+/+/temp", "site/+/device/+/temp", "site/+/device/+/+", "site/+/device/#", "+/+/+/+/+", "site/+/+/+/temp"} {
		add(i, filter)
	}
	names := make([]string, 1000)
	for i := range names {
		names[i] = fmt.Sprintf("site/%d/device/%d/temp", i%100, i*100+i%100)
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		if targets, _ := x.Match(names[i%len(names)]); len(targets) != 10 {
			b.Fatal(len(targets))
		}
	}
}

// TestPatternsOfASession: a session has a bounded number of filters that may all match one message.
func TestPatternsOfASession(t *testing.T) {
	x := New[*client](1<<20, 1<<20)
	c := &client{client: "c"}
	for i := range topic.MaxPatterns + 1 {
		for _, filter := range []string{fmt.Sprint("$share/", i, "/t"), fmt.Sprint("device/", i, "/+/#")} {
			_, _, ok := x.Add(c, &shoalpb.Subscription{Filter: filter}, 1<<20)
			if want := filter[0] == 'd' || i < topic.MaxPatterns-1; ok != want {
				t.Fatalf("%s: %v, want %v", filter, ok, want)
			}
		}
	}
	x.RemoveAll(c, func([]topic.Route) {})
	if len(x.patterns) != 0 {
		t.Error("the patterns of a session that has ended are kept")
	}
}
