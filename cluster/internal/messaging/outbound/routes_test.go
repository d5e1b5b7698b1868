package outbound

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// routesRig plays the directory for the routes of a process.
type routesRig struct {
	*ownRoutes
	t    *testing.T
	sent []*Command // not answered yet
	log  []string   // answers to Add
}

func newRoutesRig(t *testing.T) *routesRig {
	return &routesRig{ownRoutes: idle(t).Routes, t: t}
}

// add adds a subscriber; its answer appears in the log under the subscriber's name.
func (x *routesRig) add(name, filter string, qos uint8) {
	x.Add([]topic.Route{{Filter: filter, QoS: qos}}, func(err error) { x.log = append(x.log, fmt.Sprint(name, " ", err)) })
}

// changes returns the changes that were sent since the last call: the filter, its QoS or "-" if
// the route is removed, and the members of a Shared Subscription.
func (x *routesRig) changes() (all string) {
	x.t.Helper()
	for _, c := range x.source.backlog.take() {
		x.sent = append(x.sent, c)
		changes := &shoalpb.Batch{}
		if err := changes.UnmarshalVT(c.Data); err != nil || len(changes.Commands) != c.Several {
			x.t.Fatalf("%d changes instead of %d, %v", len(changes.Commands), c.Several, err)
		}
		for _, change := range changes.Commands {
			r := change.Route
			text := fmt.Sprint(r.Filter, ":", r.Qos)
			if !r.Present {
				text = r.Filter + ":-"
			}
			if r.Members > 0 {
				text += fmt.Sprint("×", r.Members)
			}
			all += text + " "
		}
	}
	return strings.TrimSpace(all)
}

// answer answers the oldest change.
func (x *routesRig) answer(err error) {
	c := x.sent[0]
	x.sent = x.sent[1:]
	c.finish(nil, err)
}

func (x *routesRig) expect(step, changes, log string) {
	x.t.Helper()
	if got := x.changes(); got != changes {
		x.t.Errorf("%s: the directory gets %q, want %q", step, got, changes)
	}
	if got := strings.Join(x.log, ", "); got != log {
		x.t.Errorf("%s: answered are %q, want %q", step, got, log)
	}
	x.log = nil
}

// TestRouteIsSharedBySubscribers: the directory hears only of changes, and nobody gets SUBACK
// before the route has the QoS that he needs.
func TestRouteIsSharedBySubscribers(t *testing.T) {
	x := newRoutesRig(t)
	x.add("one", "a", 0)
	x.add("two", "a", 0)
	x.expect("the second waits for the first", "a:0", "")
	x.answer(nil)
	x.expect("visible", "", "one <nil>, two <nil>")
	x.add("three", "a", 0)
	x.expect("known already", "", "three <nil>")
	x.add("four", "a", 1)
	x.add("five", "a", 0)
	x.expect("a higher QoS", "a:1", "")
	x.answer(nil)
	x.expect("visible with the higher QoS", "", "four <nil>, five <nil>")
	for range 4 {
		x.Remove([]topic.Route{{Filter: "a"}})
	}
	x.expect("one is left", "", "")
	if !x.has("a") || x.bytes() == 0 {
		t.Error("the route is gone")
	}
	x.Remove([]topic.Route{{Filter: "a"}})
	x.Remove([]topic.Route{{Filter: "a"}}) // more often than added
	x.expect("nobody is left", "a:-", "")
	if x.has("a") || x.bytes() != 0 {
		t.Errorf("the route is still here, with %d bytes", x.bytes())
	}
}

// TestAnswersToOldRoutes: a subscriber waits for the change that it needs, not for others of the
// same filter.
func TestAnswersToOldRoutes(t *testing.T) {
	x := newRoutesRig(t)
	x.add("one", "a", 0)
	x.add("two", "a", 2)
	x.expect("two changes", "a:0 a:2", "")
	x.answer(nil)
	x.expect("the old QoS is visible", "", "one <nil>")
	x.answer(nil)
	x.expect("the new one, too", "", "two <nil>")
	x.add("three", "b", 1)
	x.Remove([]topic.Route{{Filter: "b"}})
	x.expect("unsubscribed before SUBACK", "b:1 b:-", "")
	x.add("four", "b", 1)
	x.answer(nil)
	x.answer(nil)
	x.expect("answers about the removed route", "b:1", "three <nil>")
	x.answer(nil)
	x.expect("visible again", "", "four <nil>")
}

// TestFailedRouteIsSentAgain: the next subscriber sends the change again, although the filter
// is known.
func TestFailedRouteIsSentAgain(t *testing.T) {
	x := newRoutesRig(t)
	x.add("one", "a", 1)
	x.expect("new", "a:1", "")
	x.answer(session.ErrUnavailable)
	x.expect("failed", "", "one "+session.ErrUnavailable.Error())
	x.add("two", "a", 0)
	x.expect("again, with the higher QoS", "a:1", "")
	x.sent[0].finish(&shoalpb.Answer{Code: shoalpb.Code_CODE_QUOTA}, nil)
	if len(x.log) != 1 || strings.HasSuffix(x.log[0], "<nil>") {
		t.Errorf("the directory refused the route, and the answers are %v", x.log)
	}
}

// TestSharedRouteCountsMembers: the directory picks members in proportion to their number, so
// it hears of each.
func TestSharedRouteCountsMembers(t *testing.T) {
	x := newRoutesRig(t)
	x.add("one", "$share/g/a", 1)
	x.add("two", "$share/g/a", 1)
	x.Remove([]topic.Route{{Filter: "$share/g/a"}})
	x.expect("two come, one goes", "$share/g/a:1×1 $share/g/a:1×2 $share/g/a:1×1", "")
	for range 3 {
		x.answer(nil)
	}
	x.expect("answered", "", "one <nil>, two <nil>")
}

// TestRoutesEndWithTheirProcess: nobody waits for a process that has ended.
func TestRoutesEndWithTheirProcess(t *testing.T) {
	x := newRoutesRig(t)
	done := make(chan error, 2)
	x.Add([]topic.Route{{Filter: "a"}}, func(err error) { done <- err })
	x.source.fail(session.ErrNotOwner)
	x.Add([]topic.Route{{Filter: "b"}}, func(err error) { done <- err })
	for range 2 {
		if err := <-done; !errors.Is(err, session.ErrNotOwner) {
			t.Errorf("answered with %v", err)
		}
	}
}

// TestRoutesOfOnePacket: whoever subscribes to several filters waits until all are visible.
// The changes that a packet causes succeed or fail together.
func TestRoutesOfOnePacket(t *testing.T) {
	x := newRoutesRig(t)
	x.add("one", "a", 0)
	list := []topic.Route{{Filter: "a"}, {Filter: "b", QoS: 1}, {Filter: "c"}}
	x.Add(list, func(err error) { x.log = append(x.log, fmt.Sprint("three ", err)) })
	x.expect("one change for each new filter", "a:0 b:1 c:0", "")
	x.answer(nil)
	x.expect("a is visible", "", "one <nil>")
	x.add("two", "b", 0)
	x.expect("neither b nor c is visible yet", "", "")
	x.answer(nil)
	x.expect("all are visible", "", "three <nil>, two <nil>")

	x.Add([]topic.Route{{Filter: "d"}, {Filter: "e"}}, func(err error) { x.log = append(x.log, fmt.Sprint("both ", err)) })
	x.Remove([]topic.Route{{Filter: "d"}, {Filter: "c"}})
	x.expect("unsubscribed before SUBACK", "d:0 e:0 d:- c:-", "")
	x.answer(session.ErrUnavailable)
	x.expect("one change has failed", "", "both "+session.ErrUnavailable.Error())
	x.add("again", "e", 0)
	x.expect("it is sent again", "e:0", "")
}

// TestManyRoutesOfOnePacket: they are sent in parts, and the last answer counts.
func TestManyRoutesOfOnePacket(t *testing.T) {
	x := newRoutesRig(t)
	list := make([]topic.Route, 2*routesPerCommand+1)
	for i := range list {
		list[i].Filter = fmt.Sprint(i)
	}
	x.Add(list, func(err error) { x.log = append(x.log, fmt.Sprint("all ", err)) })
	if n := len(strings.Fields(x.changes())); n != len(list) || len(x.sent) != 3 {
		t.Fatalf("%d changes in %d parts", n, len(x.sent))
	}
	x.answer(nil)
	x.answer(nil)
	x.expect("the last part is missing", "", "")
	x.answer(nil)
	x.expect("all are visible", "", "all <nil>")
}

// TestLongRoutesAreSplit: many long filters in one packet make no large entry of the log.
func TestLongRoutesAreSplit(t *testing.T) {
	x := newRoutesRig(t)
	routes := make([]topic.Route, routesPerCommand)
	for i := range routes {
		routes[i].Filter = fmt.Sprint(i, strings.Repeat("x", 60_000))
	}
	x.Add(routes, func(error) {})
	changes := 0
	for {
		batch := x.source.backlog.take()
		if len(batch) == 0 {
			break
		}
		bytes := 0
		for _, c := range batch {
			bytes += len(c.Data)
			changes += c.Several
		}
		if bytes > 2*batchBytes {
			t.Errorf("a batch has %d bytes", bytes)
		}
	}
	if changes != len(routes) {
		t.Errorf("%d changes were sent", changes)
	}
}
