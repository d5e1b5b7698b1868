//test:package serial

package share

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/format"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const name = "$share/g/t"

// fixture has one group. The handle of a member is its Client Identifier.
type fixture struct {
	*Table[string]
	loads map[string]Load
}

// newFixture takes members such as "a n1 q1 full": the client, and then its node, its QoS and its state in any order.
func newFixture(members ...string) fixture {
	f := fixture{NewTable[string](new(format.RulesOf(format.Newest)), statefile.New(body.NewStore(), nil)), map[string]Load{}}
	for _, text := range members {
		words := strings.Fields(text)
		client, node, qos, load := words[0], "", uint8(1), Load{IsFull: slices.Contains(words, "full")}
		for _, word := range words[1:] {
			switch word[0] {
			case 'n':
				node, load.IsAttached = word, !slices.Contains(words, "dead")
			case 'q':
				qos = word[1] - '0'
			case '+':
				fmt.Sscan(word, &load.Ahead)
			}
		}
		f.loads[client] = load
		if f.Join(name, client, client, node, qos); slices.Contains(words, "barred") {
			f.FollowRules(name, client, []*shoalpb.ReceiveRule{{Filter: "#"}})
		}
		f.Announce(name)
	}
	return f
}

// take returns who gets four messages of QoS 1.
func (f fixture) take(p *shoalpb.Pick) (clients string) {
	p.Share = name
	for range 4 {
		client, _ := f.TakeTurn(p, 1, func(client string) Load { return f.loads[client] })
		clients += client
	}
	return clients
}

func TestWhoGetsAMessage(t *testing.T) {
	for rule, c := range map[string]struct {
		members string
		pick    *shoalpb.Pick
		want    string
	}{
		"equals take turns":                      {"c n1, a n1, b n1", &shoalpb.Pick{}, "abca"},
		"connected members come first":           {"a, b n1 +9, c n1 dead", &shoalpb.Pick{}, "bbbb"},
		"unless they are full":                   {"a, b n1 full", &shoalpb.Pick{}, "aaaa"},
		"and another has room":                   {"a full, b n1 full", &shoalpb.Pick{}, "bbbb"},
		"the shortest queue":                     {"a n1 +2, b n1 +1", &shoalpb.Pick{}, "bbbb"},
		"the publisher's node before that":       {"a n1 +2, b n2", &shoalpb.Pick{Near: topic.Key("n1")}, "aaaa"},
		"nothing waits for QoS 0":                {"a q0", &shoalpb.Pick{}, ""},
		"a stored message needs QoS 1":           {"a n1 q0, b", &shoalpb.Pick{Stored: true}, "bbbb"},
		"a hint pins it, even to a full queue":   {"a n1, b n1 full", &shoalpb.Pick{Hint: 1}, "bbbb"},
		"not to a member that has passed it on":  {"a n1, b n1", &shoalpb.Pick{Hint: 1, Passed: []string{"b"}}, "aaaa"},
		"barred members come after offline ones": {"a n1 barred, b", &shoalpb.Pick{}, "bbbb"},
		"but before nobody":                      {"a n1 barred, b", &shoalpb.Pick{Passed: []string{"b"}}, "aaaa"},
	} {
		if got := newFixture(strings.Split(c.members, ", ")...).take(c.pick); got != c.want {
			t.Errorf("%s: of %s the messages go to %q, want %q", rule, c.members, got, c.want)
		}
	}
}

// announced returns the routes that end a log entry.
func (f fixture) announced() (routes []string) {
	for _, name := range f.TakeChanged() {
		if r := f.Announce(name); r != nil {
			routes = append(routes, fmt.Sprintf("%d of %d, q%d, %d behind", r.Attached, r.Members, r.Qos, r.Behind))
		}
	}
	return routes
}

func TestRouteFollowsMembers(t *testing.T) {
	f := newFixture("a n1 q2", "b n1", "c n2 q0")
	for _, step := range []struct {
		change func()
		want   []string
	}{
		{func() { f.Seat(name, "a", ""); f.Seat(name, "a", "n1") }, nil},
		{func() { f.BeginSweep(); f.Seat(name, "a", ""); f.Seat(name, "b", ""); f.EndSweep() }, []string{"1 of 3, q2, 0 behind"}},
		{func() { f.FollowRules(name, "a", []*shoalpb.ReceiveRule{{Filter: "t"}}) }, []string{"1 of 3, q1, 0 behind"}},
		{func() { f.SetBehind(name, 5); f.Seat(name, "b", "n2") }, []string{"2 of 3, q1, 2 behind"}},
	} {
		if step.change(); !slices.Equal(f.announced(), step.want) {
			t.Fatalf("the route is %v, want %q", f.View().Route(name), step.want)
		}
	}
	if connected := slices.Collect(f.Connected(name)); !slices.Equal(connected, []string{"b", "c"}) || !f.Yields(name, "a") {
		t.Errorf("%v are connected, and the barred member yields: %t", connected, f.Yields(name, "a"))
	}
	for _, client := range []string{"a", "b", "c"} {
		f.Leave(name, client)
	}
	if r := f.Announce(name); r.Present || f.View().Route(name) != nil || f.View().HasBarred() {
		t.Errorf("without members the route is %v", r)
	}
}

func TestRestoredGroupKeepsItsTurn(t *testing.T) {
	f, restored, row := newFixture("a n1", "b n1", "c n1"), newFixture(), &shoalpb.FilterRow{}
	f.take(&shoalpb.Pick{})
	if err := statefile.Decode(f.Row(name).Row(statefile.Encoder{}), row); err != nil {
		t.Fatal(err)
	}
	restored.RestoreRow(name, row)
	for client := range f.Members(name) {
		restored.Join(name, client, client, "n1", 1)
	}
	restored.Restored()
	restored.loads = f.loads
	if got := restored.take(&shoalpb.Pick{}); got != "bcab" || restored.Announce(name) != nil {
		t.Errorf("the messages go to %q, or the route is sent again", got)
	}
}
