package devices

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/event"
)

func TestChurnDisplacesOnlyItself(t *testing.T) {
	for _, idBytes := range []int{8, 1000} {
		w, next := newWorld(t, 64<<10), 0
		a := w.start("a")
		churn := func() {
			for range 1500 {
				next++
				w.pass(time.Second)
				visit(a, fmt.Sprintf("%0*d", idBytes, next))
				a.Refused(fmt.Sprint("real-looking-", next), "", "bad password")
				if a.Bytes() > w.maxBytes+3*maxKeyBytes {
					t.Fatalf("the table has %d bytes", a.Bytes())
				}
			}
		}
		visit(a, "real-once")
		churn()
		connect(a, "real-connected")
		visit(a, "real-returning")
		w.pass(5 * time.Minute)
		visit(a, "real-returning")
		churn()
		w.expect(a, Query{Prefix: "real-"}, "real-connected:connected real-once:offline real-returning:offline")
	}
}

// TestTrimIsSpreadOverConnects: the readers of all connections wait for the table, so no CONNECT may read all of it.
func TestTrimIsSpreadOverConnects(t *testing.T) {
	read, most, trims := 0, 0, 0
	all := newTable(1<<20, func(string) bool { read++; return false }) // it is asked for each entry that is ranked or removed
	for i := range 30_000 {
		before := all.entries.Len()
		read = 0
		e := all.admit(fmt.Sprint(userKind, i*7919%30_000), int64(i))
		if most = max(most, read); e == nil || all.bytes > all.maxBytes+e.bytes() {
			t.Fatalf("entry %d: %v, in a table of %d bytes", i, e, all.bytes)
		}
		if all.entries.Len() < before && all.trimming == nil {
			trims++
		}
	}
	if most > 2*trimEntries || trims < 2 {
		t.Errorf("one entry has read %d others, in %d trims", most, trims)
	}
}

// TestTrimSparesWhatHasRisen: a table can stay nearly full for long, while its ranking grows old.
func TestTrimSparesWhatHasRisen(t *testing.T) {
	w, count := newWorld(t, 64<<10), 0
	a := w.start("a")
	for ; a.table.trimming == nil || a.table.trimming.unranked != ""; count++ {
		w.pass(time.Second)
		visit(a, fmt.Sprint("early-", count))
	}
	w.pass(time.Hour)
	for i := 0; i < count; i += 2 {
		visit(a, fmt.Sprint("early-", i))
	}
	for i := range count {
		visit(a, fmt.Sprint("flood-", i))
	}
	for i := 0; i < count; i += 2 {
		if _, _, _, known := a.LastLogin(fmt.Sprint("early-", i)); !known {
			t.Fatalf("device %d of %d has returned, and is gone", i, count)
		}
	}
}

func TestTrimHidesNoDisconnect(t *testing.T) {
	w := newWorld(t, 1<<20)
	b := w.start("b")
	w.maxBytes = 8 << 10
	a := w.start("a")
	connect(a, "stays")
	for i := range 400 {
		w.pass(time.Second)
		if connect(a, fmt.Sprint(i)); i == 200 {
			w.expect(b, Query{Connected: true}, "200:connected stays:connected")
		}
		a.Disconnected(fmt.Sprint(i), "gone", onePublish)
	}
	if _, _, _, known := a.LastLogin("200"); known {
		t.Fatal("the entry was not trimmed")
	}
	w.expect(b, Query{Connected: true}, "stays:connected")
}

func TestFullTableSaysSo(t *testing.T) {
	w := newWorld(t, 4<<10)
	a := w.start("a")
	for i := range 100 {
		connect(a, fmt.Sprint(i))
	}
	if page, _ := a.List(t.Context(), Query{Limit: 100}); len(page.Items) == 100 || !strings.Contains(page.Note, "is full") {
		t.Errorf("%d devices, and the note %q", len(page.Items), page.Note)
	}
}

func TestAssignedIdentifierStaysOnlyAfterFault(t *testing.T) {
	w := newWorld(t, 1<<20)
	a := w.start("a")
	a.table.isUser = func(name string) bool { return name == "user-left" }
	for client, reason := range map[string]string{"left": event.ClientDisconnected, "died": "timeout"} {
		a.Connected(broker.Login{Client: client, User: "user-" + client, Assigned: true})
		a.Disconnected(client, reason, onePublish)
	}
	w.expect(a, Query{}, "died:offline")
	if user := a.recordOf(userKind + "user-left"); user.published != w.now.Unix() {
		t.Errorf("its user has %+v", user)
	}
}

// A user of the cluster inherits an assigned identifier however its connection ends, unless the session stays.
func TestUserInheritsBrokenConnection(t *testing.T) {
	w := newWorld(t, 1<<20)
	a := w.start("a")
	a.table.isUser = func(name string) bool { return name == "plc" }
	for _, client := range []string{"first", "second", "persistent"} {
		a.Connected(broker.Login{Client: client, User: "plc", Assigned: true, Durable: client == "persistent"})
		a.Disconnected(client, "timeout", onePublish)
	}
	w.expect(a, Query{}, "persistent:offline")
	if user := a.recordOf(userKind + "plc"); user.total(countPublished) != 2 || user.connection.endReason != "timeout" {
		t.Errorf("its user has %+v", user)
	}
}
