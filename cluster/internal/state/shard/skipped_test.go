package shard

import (
	"fmt"
	"slices"
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestSkippedForAFencedProcess: a replica names what it has dropped in one absence, unless it was restored meanwhile.
func TestSkippedForAFencedProcess(t *testing.T) {
	f, rows := newFixture(t, New(testConfig())), memRows{}
	conn, n := f.fromY(1, &shoalpb.Command{Open: &shoalpb.Open{Client: "c", ExpiryS: 60}}).Answers[0].Open.Conn, uint64(1)
	publish := func(name string, boot uint64, retain bool) {
		n++
		f.fromY(n, &shoalpb.Command{Received: &shoalpb.Received{
			Client: "c", Conn: conn, Id: uint32(n), Message: &shoalpb.Message{Topic: name, Qos: 2, Retain: retain}, Targets: []*shoalpb.Target{{Node: "X", Boot: boot}},
		}})
	}
	expect := func(m *Machine, boot, since uint64, want string) {
		t.Helper()
		r := m.Skipped(&shoalpb.AbsenceRequest{Node: "X", Boot: boot, Since: since, Until: since + 1})
		slices.Sort(r.Skipped.GetPlain())
		if got := fmt.Sprint(r.Pending, r.Skipped.GetComplete(), r.Skipped.GetPlain(), r.Skipped.GetRetained()); got != want {
			t.Errorf("boot %d: pending, complete, plain and retained are %s, want %s", boot, got, want)
		}
	}
	publish("before", 1, false)
	f.fenceX(2, 1, true)
	publish("during", 1, false)
	publish("value", 1, true)
	expect(f.m, 2, 1, "true false [] []")
	f.fenceX(2, 1, false)
	expect(f.m, 2, 1, "false true [before during] [value]")
	save(t, f.m, rows)
	expect(load(t, testConfig(), rows), 2, 1, "false false [] []")

	publish("late", 1, false) // it goes to the new boot, and is dropped only with the next fence
	expect(f.m, 2, 1, "false true [before during] [value]")
	f.fenceX(3, 1, true)
	expect(f.m, 2, 1, "false false [] []")
	f.fenceX(3, 1, false)
	expect(f.m, 3, 3, "false true [late] []")
}
