package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile/statefiletest"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// memory is the state file of a shard.
type memory struct{ statefiletest.Rows }

func (m memory) Read(bucket string, key []byte) ([]byte, error) {
	return m.Rows[bucket][string(key)], nil
}

// member is a shard without a raft group.
type member struct {
	t     testing.TB
	m     *shard.Machine
	group uint32
	n     uint64 // last command
	rows  memory
}

// shards are those of one cluster.
type shards []*member

func newShards(t testing.TB, count int) (list shards) {
	for i := range count {
		list = append(list, &member{t: t, group: uint32(i + 1), rows: memory{statefiletest.Rows{}}})
		list[i].m = shard.New(list[i].config(count))
	}
	return list
}

func (s *member) config(count int) shard.Config {
	return shard.Config{Group: s.group, Life: 1, RegisterOf: func(topic string) uint32 { return uint32(directory.RegisterSlot(topic)%count) + 1 }}
}

func (s *member) apply(p *shoalpb.Proposal) *shoalpb.BatchAnswer {
	s.t.Helper()
	e := &shoalpb.Entry{Format: logformat.LastFormat, ClockMs: 1000 + s.m.Applied(), Proposals: []*shoalpb.Proposal{p}}
	results, err := s.m.Apply(s.m.Applied()+1, e, nil)
	if err != nil {
		s.t.Fatal(err)
	}
	return results[0].Batch
}

// do applies a command and returns its answer, nil for "done".
func (s *member) do(c *shoalpb.Command) *shoalpb.Answer {
	s.t.Helper()
	s.n++
	a := s.apply(&shoalpb.Proposal{Batch: &shoalpb.Batch{Node: "x", Boot: 1, Target: s.group, TargetLife: 1, First: s.n, Answered: s.n - 1, Commands: []*shoalpb.Command{c}}})
	if len(a.Answers) == 0 {
		return nil
	}
	return a.Answers[0]
}

func (s *member) save() memory {
	s.t.Helper()
	c := s.m.Freeze()
	if err := c.Write(s.rows, func(step func()) { step() }); err != nil {
		s.t.Fatal(err)
	}
	c.Done(nil)
	return s.rows
}

func (list shards) slots() []uint32 {
	slots := make([]uint32, directory.Slots)
	for i := range slots {
		slots[i] = uint32(i%len(list)) + 1
	}
	return slots
}

func (list shards) of(client string) *member { return list[directory.Slot(client)%len(list)] }

// open opens a session and returns its connection, 0 if the shard refuses it.
func (list shards) open(client string, expiry uint32, will *shoalpb.Will) (conn uint64, present bool) {
	a := list.of(client).do(&shoalpb.Command{Open: &shoalpb.Open{Client: client, ExpiryS: expiry, Window: 100, Will: will}})
	return a.GetOpen().GetConn(), a.GetOpen().GetPresent()
}

func (list shards) subscribe(client string, conn uint64, filters ...string) {
	c := &shoalpb.Subscribe{Client: client, Conn: conn}
	for _, f := range filters {
		c.Subscriptions = append(c.Subscriptions, &shoalpb.Subscription{Filter: f, Qos: 2, Identifier: 7})
	}
	list.of(client).do(&shoalpb.Command{Subscribe: c})
}

// publish gives a message to all shards.
func (list shards) publish(topic, payload string, qos uint32) {
	for _, s := range list {
		s.do(&shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: topic, Payload: []byte(payload), Qos: qos, Publisher: "p"}}})
	}
}

func (list shards) retain(topic, payload string) {
	s := list[directory.RegisterSlot(topic)%len(list)]
	s.do(&shoalpb.Command{Retain: &shoalpb.Retain{Message: &shoalpb.Message{Topic: topic, Payload: []byte(payload), Qos: 1, Retain: true}}})
}

// backup returns a backup of the shards.
func (list shards) backup(t testing.TB) []byte {
	t.Helper()
	blocks := []*shoalpb.BackupBlock{{Head: &shoalpb.BackupHead{Format: Format, Id: "b", AtMs: time.Now().UnixMilli(), Shards: uint32(len(list))}}}
	total := &shoalpb.BackupCounts{}
	for _, s := range list {
		blocks = append(blocks, &shoalpb.BackupBlock{Shard: &shoalpb.BackupShard{Shard: s.group}})
		end, err := new(Source).emitRecords(s.save(), 0, 0, &shoalpb.CopyRequest{Group: s.group, Histories: true}, func(b *shoalpb.BackupBlock) error {
			blocks = append(blocks, b)
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		addCounts(total, end.Counts)
		blocks = append(blocks, &shoalpb.BackupBlock{ShardEnd: end})
	}
	return written(t, append(blocks, &shoalpb.BackupBlock{End: &shoalpb.BackupEnd{Counts: total}})...)
}

var errInterrupted = errors.New("interrupted")

// restore loads a backup. It is interrupted before the load with the number stop, if that is not
// negative; then the shard restarts from its state file after each load.
func (list shards) restore(t testing.TB, file []byte, stop int) error {
	t.Helper()
	return list.restoring(t, file, stop).Run(context.Background())
}

// restoring returns what restore runs.
func (list shards) restoring(t testing.TB, file []byte, stop int) *Restore {
	t.Helper()
	c, err := Read(bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	loads := 0
	r := &Restore{File: bytes.NewReader(file), Contents: c, Slots: list.slots(), Retained: list.slots(), Progress: func(string) {}}
	r.Load = func(_ context.Context, group uint32, load *shoalpb.Load) (*shoalpb.LoadReply, error) {
		if load == nil {
			if m := list[group-1].m; m.Loading().Backup == "" {
				t.Errorf("shard %d is asked for its outbox, which clients fill again", group)
			}
			return &shoalpb.LoadReply{}, nil // nobody empties these outboxes
		}
		if loads == stop {
			return nil, errInterrupted
		}
		loads++
		s := list[group-1]
		data, err := load.MarshalVT()
		if err == nil {
			load = &shoalpb.Load{}
			err = load.UnmarshalVT(data)
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := summarize(load.File, decodePart, s.m.Clock()); err != nil {
			return &shoalpb.LoadReply{Refused: err.Error()}, nil
		}
		s.apply(&shoalpb.Proposal{Load: load})
		if stop >= 0 {
			s.restart(len(list))
		}
		return loadReply(s.m, fmt.Sprintf("shard-%d", group), load), nil
	}
	return r
}

// restart replaces the machine by one that is restored from its rows.
func (s *member) restart(count int) {
	s.t.Helper()
	m := shard.New(s.config(count))
	if err := m.Restore(s.save().Scan); err != nil {
		s.t.Fatal(err)
	}
	if m.Digest() != s.m.Digest() {
		s.t.Fatal("the restored state differs")
	}
	stats := m.Stats()
	if err := stats.Account(); err != nil {
		s.t.Fatal(err)
	}
	s.m = m
}

// owed returns what a client gets when it connects.
func (list shards) owed(client string) string {
	conn, present := list.open(client, 3600, nil)
	var got []string
	list.of(client).m.Entries(client, conn, 0, 1000, 0, func(d session.Delivery, _ shard.Stored) bool {
		what := "released"
		if !d.Released {
			what = string(d.Message.Payload)
		}
		got = append(got, fmt.Sprintf("%d:%s/%d%v", d.Seq, what, d.QoS, d.Identifiers))
		return true
	})
	return fmt.Sprintf("%s %v %s", client, present, strings.Join(got, " "))
}

// text describes what clients see of the cluster. It connects all of them.
func (list shards) text(clients []string) string {
	var lines []string
	for _, client := range clients {
		lines = append(lines, list.owed(client))
	}
	for _, s := range list {
		s.m.Retained().Messages("#", "", 0, func(m *shoalpb.Message, _ shard.Stored) bool {
			lines = append(lines, "retained "+m.Topic+"="+string(m.Payload))
			return true
		})
		s.m.RouteFilters(func(filter string, qos uint8) bool {
			lines = append(lines, fmt.Sprint("route ", filter, qos))
			return true
		})
	}
	slices.Sort(lines)
	return strings.Join(slices.Compact(lines), "\n")
}

// filled returns shards with sessions in all states, and their clients. Each client gets so many
// messages.
func filled(t testing.TB, count, messages int) (list shards, clients []string) {
	list = newShards(t, count)
	conns := map[string]uint64{}
	for i := range 12 {
		client := fmt.Sprintf("c%d", i)
		if i == 0 {
			client = strings.Repeat("long", 200) // its rows have only a hash
		}
		clients = append(clients, client)
		conns[client], _ = list.open(client, 3600, nil)
		list.subscribe(client, conns[client], "all", fmt.Sprint("own/", i))
	}
	for i := range messages {
		list.publish("all", fmt.Sprint("all-", i), uint32(i%2)+1)
	}
	for i := range clients {
		list.publish(fmt.Sprint("own/", i), fmt.Sprint("own-", i), 1)
		list.retain(fmt.Sprint("r/", i), fmt.Sprint("kept-", i))
	}
	for i, client := range clients {
		s, conn := list.of(client), conns[client]
		s.do(&shoalpb.Command{Ack: &shoalpb.Ack{Client: client, Conn: conn, Seqs: []uint64{1, 3, 5}}})
		s.do(&shoalpb.Command{Release: &shoalpb.Release{Client: client, Conn: conn, Seq: 4}})
		s.do(&shoalpb.Command{Received: &shoalpb.Received{Client: client, Conn: conn, Id: 9, Hash: 99, Message: &shoalpb.Message{Topic: "nobody", Qos: 2}}})
		if i%2 == 0 { // the others are connected when the backup is taken
			s.do(&shoalpb.Command{Close: &shoalpb.Close{Client: client, Conn: conn, Drained: true}})
		}
	}
	return list, clients
}

// TestRestoreSizes restores a backup of two shards to clusters with one, two and five.
func TestRestoreSizes(t *testing.T) {
	t.Parallel()
	from, clients := filled(t, 2, 200)
	file := from.backup(t)
	want := from.text(clients)
	for _, count := range []int{1, 2, 5} {
		to := newShards(t, count)
		if err := to.restore(t, file, -1); err != nil {
			t.Fatal(err)
		}
		if stored := to[0].m.Stats().Bodies; count == 1 && stored != 2*197+2*12 { // not three that all have acknowledged
			t.Errorf("%d messages are stored", stored)
		}
		if got := to.text(clients); got != want {
			t.Errorf("%d shards have\n%.2000s\nwant\n%.2000s", count, got, want)
		}
		for _, client := range clients {
			to.exchanges(client)
		}
	}
}

// TestRestoreWhileSlotsMove: shards were added to the new cluster, and get slots until the restore has begun. The
// sessions come to the shards that have the slots in the end.
func TestRestoreWhileSlotsMove(t *testing.T) {
	t.Parallel()
	from, clients := filled(t, 2, 10)
	file := from.backup(t)
	want := from.text(clients)
	to := newShards(t, 4)
	r, looks := to.restoring(t, file, -1), 1
	r.Slots, r.Retained = to[:1].slots(), to[:1].slots()
	r.Look = func(context.Context) (slots, retained []uint32, err error) {
		looks = min(2*looks, len(to))
		return to[:looks].slots(), to[:looks].slots(), nil
	}
	retained := r.Retained
	r.Retained = nil
	if err := r.Run(t.Context()); !errors.Is(err, errOlder) {
		t.Errorf("restored from an older node: %v", err)
	}
	r.Retained = retained
	if err := r.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := to.text(clients); got != want {
		t.Errorf("the new cluster has\n%.2000s\nwant\n%.2000s", got, want)
	}
}

// exchanges repeats a QoS 2 message that got its PUBREC before the backup, and then sends a new
// one with the same Packet Identifier.
func (list shards) exchanges(client string) {
	s := list.of(client)
	s.t.Helper()
	conn := s.m.Conn(client)
	receive := func(hash uint64, dup bool) shoalpb.Code {
		return s.do(&shoalpb.Command{Received: &shoalpb.Received{Client: client, Conn: conn, Id: 9, Hash: hash, Dup: dup, Message: &shoalpb.Message{Topic: "nobody", Qos: 2}}}).GetCode()
	}
	if code := receive(99, true); code != shoalpb.Code_CODE_KNOWN {
		s.t.Errorf("%s: a message that comes again gets %v", client, code)
	}
	s.do(&shoalpb.Command{Released: &shoalpb.Released{Client: client, Conn: conn, Id: 9}})
	if code := receive(98, false); code != shoalpb.Code_CODE_DONE {
		s.t.Errorf("%s: a new message gets %v", client, code)
	}
}

// TestIdentifierUsedSince: a client has ended an exchange after the backup, and used its Packet
// Identifier for another message. It repeats that one.
func TestIdentifierUsedSince(t *testing.T) {
	t.Parallel()
	from, clients := filled(t, 1, 20)
	to := newShards(t, 1)
	if err := to.restore(t, from.backup(t), -1); err != nil {
		t.Fatal(err)
	}
	conn, _ := to.open(clients[1], 3600, nil)
	a := to[0].do(&shoalpb.Command{Received: &shoalpb.Received{Client: clients[1], Conn: conn, Id: 9, Hash: 5, Dup: true, Message: &shoalpb.Message{Topic: "nobody", Qos: 2}}})
	if a != nil {
		t.Errorf("the message gets %v", a)
	}
}

// TestInterruptedRestore interrupts a restore before each of its steps, and runs it again.
func TestInterruptedRestore(t *testing.T) {
	t.Parallel()
	from, clients := filled(t, 2, 20)
	file := from.backup(t)
	want := from.text(clients)
	for stop := 0; ; stop++ {
		to := newShards(t, 3)
		err := to.restore(t, file, stop)
		if err == nil {
			if stop < 10 {
				t.Errorf("a restore has only %d steps", stop)
			}
			return
		}
		if !errors.Is(err, errInterrupted) {
			t.Fatal(err)
		}
		if err := to.restore(t, file, -1); err != nil {
			t.Fatalf("again after step %d: %v", stop, err)
		}
		if got := to.text(clients); got != want {
			t.Fatalf("interrupted before step %d:\n%.2000s\nwant\n%.2000s", stop, got, want)
		}
	}
}

// TestOtherBackupAfterInterruption: wherever the first restore has stopped, the second is refused, and does not wait for the first's messages.
func TestOtherBackupAfterInterruption(t *testing.T) {
	file := spilled(t, 0).backup(t)
	for stop := 1; ; stop++ {
		to := newShards(t, 1)
		if !errors.Is(to.restoring(t, file, stop).Run(t.Context()), errInterrupted) {
			return
		}
		other := to.restoring(t, file, 100)
		other.Contents.Head.Id = "other"
		if err := other.Run(t.Context()); !errors.Is(err, ErrNotEmpty) || errors.Is(err, errInterrupted) {
			t.Fatalf("after step %d: %v", stop, err)
		}
	}
}

// TestRestoreRefuses a cluster with a session. Afterwards clients can connect to all shards.
func TestRestoreRefuses(t *testing.T) {
	t.Parallel()
	from, _ := filled(t, 1, 20)
	file := from.backup(t)
	to := newShards(t, 3)
	clientOf := func(s *member, name string) string {
		for to.of(name) != s {
			name += "x"
		}
		return name
	}
	to.open(clientOf(to[2], "present"), 60, nil)
	if err := to.restore(t, file, -1); !errors.Is(err, ErrNotEmpty) || !strings.Contains(err.Error(), "sessions in shard-3: 1") {
		t.Errorf("a cluster with a session: %v", err)
	}
	for _, s := range to {
		if conn, _ := to.open(clientOf(s, "new"), 60, nil); conn == 0 {
			t.Errorf("shard %d refuses clients", s.group)
		}
	}
}

// TestClientsWait: no client gets a session while a backup is being loaded.
func TestClientsWait(t *testing.T) {
	t.Parallel()
	from, clients := filled(t, 1, 20)
	to := newShards(t, 1)
	if err := to.restore(t, from.backup(t), 3); !errors.Is(err, errInterrupted) {
		t.Fatal(err)
	}
	for _, client := range append(clients, "new") {
		if conn, _ := to.open(client, 60, nil); conn != 0 {
			t.Errorf("%.20s got a session", client)
		}
	}
}

// TestWillsAfterRestore: Wills are due when all is loaded, those with a delay later.
func TestWillsAfterRestore(t *testing.T) {
	t.Parallel()
	from := newShards(t, 1)
	will := func(topic string, delay uint32) *shoalpb.Will {
		return &shoalpb.Will{Message: &shoalpb.Message{Topic: topic, Payload: []byte("gone"), Qos: 1}, DelayS: delay}
	}
	from.open("durable", 60, will("durable", 0))
	from.open("delayed", 60, will("delayed", 30))
	from.open("transient", 0, will("transient", 0))
	to := newShards(t, 2)
	if err := to.restore(t, from.backup(t), -1); err != nil {
		t.Fatal(err)
	}
	var topics []string
	for _, s := range to {
		s.m.Due(func(d shard.Due) bool {
			topics = append(topics, d.Message.Topic)
			return true
		})
	}
	slices.Sort(topics)
	if fmt.Sprint(topics) != "[durable transient]" {
		t.Errorf("due are the Wills %q", topics)
	}
	if at, ok := to.of("delayed").m.NextDeadline(); !ok || at > to.of("delayed").m.Clock()+30_000 {
		t.Errorf("the next deadline is at %d, now is %d", at, to.of("delayed").m.Clock())
	}
}

// TestRestoreAgain: the command did not hear that the last part was loaded, so it runs again. It
// changes nothing, also in a shard that got only a message that is due.
func TestRestoreAgain(t *testing.T) {
	t.Parallel()
	from := newShards(t, 1)
	from.open("transient", 0, &shoalpb.Will{Message: &shoalpb.Message{Topic: "gone", Payload: []byte("gone"), Qos: 1}})
	file := from.backup(t)
	to := newShards(t, 2)
	for range 2 {
		if err := to.restore(t, file, -1); err != nil {
			t.Fatal(err)
		}
	}
	if n := to.due(); n != 1 {
		t.Errorf("%d Wills are due, want 1", n)
	}
}

// TestEndedBetweenRuns: a restore is interrupted when the time of the sessions runs already. One
// ends before the restore goes on, and does not come back.
func TestEndedBetweenRuns(t *testing.T) {
	t.Parallel()
	from := newShards(t, 1)
	from.open("brief", 1, &shoalpb.Will{Message: &shoalpb.Message{Topic: "gone", Payload: []byte("gone"), Qos: 1}})
	file := from.backup(t)
	to := newShards(t, 1)
	if err := to.restore(t, file, 4); !errors.Is(err, errInterrupted) { // only the end is missing
		t.Fatal(err)
	}
	m := to[0].m
	tick := &shoalpb.Entry{Format: logformat.LastFormat, ClockMs: m.Clock() + 60_000, Proposals: []*shoalpb.Proposal{{Tick: &shoalpb.Tick{}}}}
	if _, err := m.Apply(m.Applied()+1, tick, nil); err != nil {
		t.Fatal(err)
	}
	if err := to.restore(t, file, -1); err != nil {
		t.Fatal(err)
	}
	if n, sessions := to.due(), m.Stats().Sessions; n != 1 || sessions != 0 {
		t.Errorf("%d Wills are due, want 1; there are %d sessions, want none", n, sessions)
	}
}

// due returns how many messages are due.
func (list shards) due() (n int) {
	for _, s := range list {
		s.m.Due(func(shard.Due) bool {
			n++
			return true
		})
	}
	return n
}

// TestLastConnection: a client is connected for the last time, so its session is not in the backup,
// nor is its queue, which is long.
func TestLastConnection(t *testing.T) {
	t.Parallel()
	from := newShards(t, 1)
	conn, _ := from.open("last", 60, nil)
	from.subscribe("last", conn, "all")
	for range 200 {
		from.publish("all", "text", 1)
	}
	if _, present := from.open("last", 0, nil); !present {
		t.Fatal("the session is not there")
	}
	to := newShards(t, 1)
	if err := to.restore(t, from.backup(t), -1); err != nil {
		t.Fatal(err)
	}
	if stats := to[0].m.Stats(); stats.Sessions != 0 || stats.Queued != 0 || stats.Bodies != 0 {
		t.Errorf("restored are %d sessions and %d messages in %d queue entries", stats.Sessions, stats.Bodies, stats.Queued)
	}
}

// TestRestoreLeavesSpace: a backup must not fill the disks. A restore can still be given up.
func TestRestoreLeavesSpace(t *testing.T) {
	t.Parallel()
	s := &Source{Full: func(group uint32) bool { return group == 1 }}
	more := &shoalpb.Load{Messages: []*shoalpb.LoadMessage{{Number: 1}}}
	for _, tc := range []struct {
		group uint32
		load  *shoalpb.Load
		want  bool
	}{{1, more, true}, {2, more, false}, {1, &shoalpb.Load{End: true}, false}, {1, &shoalpb.Load{Source: 1, Done: true}, false}} {
		if got := s.lacksSpace(tc.group, tc.load); got != tc.want {
			t.Errorf("shard %d lacks space for %v: %t", tc.group, tc.load, got)
		}
	}
}

// TestRestoredExpiry: time has passed for a message since its shard was copied. That may be later than
// the beginning of the backup, if the shard began again.
func TestRestoredExpiry(t *testing.T) {
	t.Parallel()
	ago := func(d time.Duration) int64 { return time.Now().Add(-d).UnixMilli() }
	minute := uint64(60_000)
	file := written(t,
		&shoalpb.BackupBlock{Head: &shoalpb.BackupHead{Format: Format, Id: "b", AtMs: ago(time.Hour), Shards: 1}},
		&shoalpb.BackupBlock{Shard: &shoalpb.BackupShard{Shard: 1, AtMs: ago(20 * time.Second)}},
		&shoalpb.BackupBlock{Rows: &shoalpb.Load{Retained: []*shoalpb.LoadRetained{{Message: &shoalpb.Message{Topic: "a", Payload: []byte("x"), ExpiryMs: &minute}}}}},
		&shoalpb.BackupBlock{ShardEnd: &shoalpb.BackupShardEnd{Shard: 1}}, &shoalpb.BackupBlock{End: &shoalpb.BackupEnd{}},
	)
	to := newShards(t, 1)
	if err := to.restore(t, file, -1); err != nil {
		t.Fatal(err)
	}
	left := uint64(0)
	to[0].m.Retained().Messages("a", "", 0, func(m *shoalpb.Message, _ shard.Stored) bool {
		left = m.GetExpiryMs()
		return true
	})
	if left == 0 || left > 40_000 {
		t.Errorf("the message expires in %d ms, want 40 s or a little less", left)
	}
}

// TestAwayAfterRestore: operators see for how long a client has been away, also if its session never expires.
func TestAwayAfterRestore(t *testing.T) {
	t.Parallel()
	from, expiries := newShards(t, 1), map[string]uint32{"expires": 3600, "stays": 1<<32 - 1}
	for client, expiry := range expiries {
		from.open(client, expiry, nil)
	}
	to := newShards(t, 1)
	if err := to.restore(t, from.backup(t), -1); err != nil {
		t.Fatal(err)
	}
	m := to[0].m
	for client := range expiries {
		if s := m.Session(&shoalpb.SessionsRequest{Prefix: client, Exact: true}, m.Clock()+60_000); s == nil || s.AwayMs < 60_000 {
			t.Errorf("%s: %v, want a session without a client for a minute", client, s)
		}
	}
}
