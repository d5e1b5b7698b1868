package backup

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// The tests in this file are about what clients and operators have done since a backup was taken or loaded.

func (list shards) retainedCount() (n int) {
	for _, s := range list {
		s.m.Retained().Messages("#", "", 0, func(*shoalpb.Message, shard.Stored) bool { n++; return true })
	}
	return n
}

func (list shards) clearRetained(count int) {
	for i := range count {
		list.retain(fmt.Sprint("r/", i), "")
	}
}

// TestAgainWithMoreShards: shards that were added after a restore do not know the backup, and have no sessions.
func TestAgainWithMoreShards(t *testing.T) {
	t.Parallel()
	from, clients := filled(t, 2, 20)
	file := from.backup(t)
	to := newShards(t, 4)
	if err := to[:1].restore(t, file, -1); err != nil {
		t.Fatal(err)
	}
	to[:1].clearRetained(len(clients))
	again := to.restoring(t, file, -1)
	if err := again.Run(t.Context()); err != nil || !again.Before {
		t.Errorf("restored before: %t, %v", again.Before, err)
	}
	for _, s := range to[1:] {
		if n := s.m.Stats().Sessions; n != 0 {
			t.Errorf("shard %d has %d sessions", s.group, n)
		}
	}
	if n := to.retainedCount(); n != 0 {
		t.Errorf("%d retained messages are back", n)
	}
}

// TestDeletedBetweenRuns: a restore is interrupted when all is loaded. Wills, or the clients of shards that are open already,
// delete retained messages. They stay deleted, and all shards open.
func TestDeletedBetweenRuns(t *testing.T) {
	t.Parallel()
	from, clients := filled(t, 2, 20)
	file, tried := from.backup(t), 0
	for stop := 0; ; stop++ {
		to := newShards(t, 3)
		if err := to.restore(t, file, stop); !errors.Is(err, errInterrupted) {
			if err != nil || tried < 3 {
				t.Errorf("%d interruptions were tried: %v", tried, err)
			}
			return
		}
		if slices.ContainsFunc(to, func(s *member) bool { l := s.m.Loading(); return l.Loaded == "" && l.Source <= 2 }) {
			continue
		}
		tried++
		to.clearRetained(len(clients))
		if err := to.restore(t, file, -1); err != nil {
			t.Fatal(err)
		}
		if n := to.retainedCount(); n != 0 {
			t.Errorf("interrupted before step %d: %d retained messages are back", stop, n)
		}
		for _, client := range clients {
			if _, present := to.open(client, 60, nil); !present {
				t.Errorf("interrupted before step %d: %.10s has no session", stop, client)
			}
		}
	}
}

// TestRefusalOpensAllShards: an earlier run has closed a shard. Then a client has come to one that is asked before it, which
// was added meanwhile. No shard goes on refusing clients.
func TestRefusalOpensAllShards(t *testing.T) {
	t.Parallel()
	from, _ := filled(t, 1, 20)
	to := newShards(t, 2)
	to[1].apply(&shoalpb.Proposal{Load: &shoalpb.Load{Backup: "b"}})
	to[:1].open("early", 60, nil)
	if err := to.restore(t, from.backup(t), -1); !errors.Is(err, ErrNotEmpty) {
		t.Fatal(err)
	}
	if l := to[1].m.Loading(); l.Backup != "" || l.Loaded != "" {
		t.Errorf("the second shard has %+v", l)
	}
}

// restoredOne returns a cluster of one shard with the backup of another.
func restoredOne(t *testing.T, from shards) shards {
	t.Helper()
	to := newShards(t, 1)
	if err := to.restore(t, from.backup(t), -1); err != nil {
		t.Fatal(err)
	}
	return to
}

func (s *member) received(client string, id uint32, dup bool) shoalpb.Code {
	c := &shoalpb.Received{Client: client, Conn: s.m.Conn(client), Id: id, Hash: 99, Dup: dup, Message: &shoalpb.Message{Topic: "nobody", Qos: 2}}
	return s.do(&shoalpb.Command{Received: c}).GetCode()
}

// TestExchangesEndedSince: a publisher has finished all exchanges that the backup has. They swallow no new message
// with the same identifier and contents, and do not use up what the publisher may begin.
func TestExchangesEndedSince(t *testing.T) {
	t.Parallel()
	from := newShards(t, 1)
	from.open("p", 3600, nil)
	id := uint32(1)
	for from[0].received("p", id, false) == shoalpb.Code_CODE_DONE {
		id++
	}
	to := restoredOne(t, from)
	to.open("p", 3600, nil)
	for _, tc := range []struct {
		what string
		id   uint32
		dup  bool
		want shoalpb.Code
	}{
		{"a repeat", 1, true, shoalpb.Code_CODE_KNOWN},
		{"a new message like the old one", 2, false, shoalpb.Code_CODE_DONE},
		{"a message with another identifier", id, false, shoalpb.Code_CODE_DONE},
		{"the repeat again", 1, true, shoalpb.Code_CODE_KNOWN},
	} {
		if code := to[0].received("p", tc.id, tc.dup); code != tc.want {
			t.Errorf("%s gets %v, want %v", tc.what, code, tc.want)
		}
	}
}

// TestRestoredSeq: the broker is told from which message on the client may confuse Packet Identifiers, as long as
// the session lasts.
func TestRestoredSeq(t *testing.T) {
	t.Parallel()
	from, clients := filled(t, 1, 20)
	to, client := restoredOne(t, from), clients[1]
	open := func(clean bool) uint64 {
		to[0].restart(1)
		return to[0].do(&shoalpb.Command{Open: &shoalpb.Open{Client: client, ExpiryS: 60, CleanStart: clean}}).GetOpen().GetRestoredSeq()
	}
	if first, second, clean := open(false), open(false), open(true); first != 22+1<<15 || second != first || clean != 0 {
		t.Errorf("three connections are told %d, %d and %d", first, second, clean)
	}
}

// TestRetainedSendWaitsForRestore: a session had not got all retained messages. It would miss those that are loaded after it.
func TestRetainedSendWaitsForRestore(t *testing.T) {
	t.Parallel()
	from := newShards(t, 1)
	conn, _ := from.open("c", 3600, nil)
	from[0].do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
		Client: "c", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: "#", Qos: 1}}, Replay: []uint32{shard.AllRegisters},
	}})
	file, to := from.backup(t), newShards(t, 1)
	replays := func() (n int) {
		to[0].m.NextPages(func(shard.PageRequest) bool { n++; return true })
		return n
	}
	if err := to.restore(t, file, 3); !errors.Is(err, errInterrupted) || replays() != 0 {
		t.Errorf("%d replays go on during the restore: %v", replays(), err)
	}
	if err := to.restore(t, file, -1); err != nil || replays() != 1 {
		t.Errorf("%d replays go on after the restore: %v", replays(), err)
	}
}

// TestWaitingMessagesAreRestored: they were acknowledged, although they are in no queue yet.
func TestWaitingMessagesAreRestored(t *testing.T) {
	t.Parallel()
	from := newShards(t, 1)
	conn, _ := from.open("c", 3600, nil)
	from.subscribe("c", conn, "old")
	from[0].do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
		Client: "c", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: "new", Qos: 1}}, Replay: []uint32{shard.AllRegisters}, RetainedFirst: true,
	}})
	from.publish("new", "waits", 1)
	from.publish("old", "queued", 1)
	if got := restoredOne(t, from).owed("c"); !regexp.MustCompile(`:queued/.*:waits/`).MatchString(got) {
		t.Errorf("after the restore: %s", got)
	}
}
