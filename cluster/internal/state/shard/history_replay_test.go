package shard

import (
	"strings"
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

func (f historyFixture) changeReplay(client string, c *shoalpb.HistoryCursor) shoalpb.Code {
	return f.do(&shoalpb.Command{HistoryReplay: &shoalpb.HistoryReplayCommand{Client: client, Cursor: c}}).GetCode()
}

// TestHistoryReplayTakesEachPageOnce: a page of a deposed leader does nothing, also after a restart and after the replay is cancelled.
func TestHistoryReplayTakesEachPageOnce(t *testing.T) {
	f := newHistoryFixture(t, definition("h", 0, 1<<20, "#"))
	f.publish("t", 10)
	app := f.connect("app", nil)
	f.subscribe(app.client, app.conn, "t", 1)
	all := &shoalpb.HistoryCursor{Name: "h", End: new(uint64(10))}
	for _, c := range []struct {
		client string
		cursor *shoalpb.HistoryCursor
		want   shoalpb.Code
	}{{"nobody", all, shoalpb.Code_CODE_UNKNOWN_ID}, {"app", nil, shoalpb.Code_CODE_UNKNOWN_ID}, {"app", all, shoalpb.Code_CODE_DONE}, {"app", all, shoalpb.Code_CODE_KNOWN}} {
		if got := f.changeReplay(c.client, c.cursor); got != c.want {
			t.Fatalf("%+v: %v", c, got)
		}
	}
	nextPage := func() *shoalpb.Proposal {
		return f.rows.historyPage(t, f.m, "app", f.m.Readers("app")[0].Subscription, 1)
	}
	first := nextPage()
	f.propose(first)
	f.restart()
	if clients := f.m.ReadingClients(); len(clients) != 1 {
		t.Errorf("a new leader reads for %q", clients)
	}
	f.propose(first)
	f.propose(nextPage())
	late := nextPage()
	f.changeReplay("app", nil)
	f.propose(late)
	if got := f.take(app, 10); len(got) != 2 || got[1] != got[0]+1 || len(f.m.Readers("app")) > 0 {
		t.Errorf("the client gets %v", got)
	}
}

// TestHistoryReplayMakesCopiesAsForLiveMessages: but a Shared Subscription counts as a plain one, and other sessions get nothing.
func TestHistoryReplayMakesCopiesAsForLiveMessages(t *testing.T) {
	for separate, want := range map[bool]string{false: "x[1 2]", true: "x[] x[1] x[2]"} {
		f := historyFixture{newSpillFixture(t, Limits{SeparateCopies: separate}, 1<<30)}
		f.do(historyCommand(shoalpb.HistoryCommand_ACTION_ADD, definition("h", 0, 1<<20, "#")))
		f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "t/a", Payload: []byte("x"), Qos: 1}}})
		app, other := f.connect("app", nil), f.connect("other", nil)
		for id, filter := range []string{"#", "$share/g/t/+", "t/a", "t/b"} {
			f.identify(app.client, app.conn, filter, uint32(id), false)
			f.identify(other.client, other.conn, filter, uint32(id), false)
		}
		f.changeReplay("app", &shoalpb.HistoryCursor{Name: "h", End: new(uint64(1))})
		f.propose(f.rows.historyPage(t, f.m, "app", f.m.Readers("app")[0].Subscription, 1))
		if got := strings.Join(f.copies("app"), " "); got != want || len(f.copies("other")) > 0 {
			t.Errorf("the client gets %s, want %s; the other one %q", got, want, f.copies("other"))
		}
	}
}
