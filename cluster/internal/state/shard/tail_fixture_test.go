package shard

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// memRows keeps the files of parts in this bucket: each record under its spool and offset.
const filesBucket = "files"

func recordKey(id, offset uint64) string { return fmt.Sprint(id, "/", offset) }

func (r memRows) PutBlock(id, from, to uint64, data []byte) error {
	if r.isByTopic(id) {
		return r.putPage(id, from, to, data)
	}
	for offset := from; offset < to; offset++ {
		record, rest, n := spool.Split(data, 1, 0)
		if n != 1 || r[filesBucket][recordKey(id, offset)] != nil {
			return fmt.Errorf("record %d is missing, or is written twice", offset)
		}
		if err := r.Put(filesBucket, []byte(recordKey(id, offset)), record); err != nil {
			return err
		}
		data = rest
	}
	return nil
}

func (r memRows) SealPart(id, from, to uint64) error {
	if r[filesBucket][recordKey(id, from)] == nil || r[filesBucket][recordKey(id, to-1)] == nil {
		return fmt.Errorf("part %d lacks a block", from)
	}
	return nil
}

// PutPart keeps a whole file, which nothing here reads: package backup tests these.
func (r memRows) PutPart(id, from, _ uint64, data []byte) error {
	return r.Put(filesBucket, []byte("part "+recordKey(id, from)), data)
}

func (r memRows) DropBlocks(id, from, to uint64) error {
	for offset := from; offset < to; offset++ {
		delete(r[filesBucket], recordKey(id, offset))
	}
	return nil
}

// records reads the records from <= n < to, from memory or from files.
func (r memRows) records(t failer, m *Machine, id, from, to uint64) (records []byte) {
	t.Helper()
	for from < to {
		data, n := r[filesBucket][recordKey(id, from)], 1
		if first, _, block, ok := m.SpoolBlock(id, from); ok {
			_, block, _ = spool.Split(block, int(from-first), math.MaxInt)
			data, _, n = spool.Split(block, int(to-from), math.MaxInt)
		}
		if len(data) == 0 {
			t.Fatal("neither memory nor a file has record", recordKey(id, from))
		}
		records, from = append(records, data...), from+uint64(n)
	}
	return records
}

// refills returns what a leader would propose now.
func (r memRows) refills(t failer, m *Machine) (list []*shoalpb.Proposal) {
	t.Helper()
	for want := range m.Refills {
		records, _, _ := spool.Split(r.records(t, m, want.Spool, want.From, min(want.To, want.From+uint64(want.Messages))), want.Messages, want.Bytes)
		list = append(list, &shoalpb.Proposal{Refill: &shoalpb.Refill{Spool: want.Spool, From: want.From, Records: records, Rewrites: want.Rewrites}})
	}
	return list
}

// checkFiles checks that there is a file for each part in the manifests, and no other.
func (r memRows) checkFiles(t failer) {
	t.Helper()
	views, err := spool.Views(r.scan)
	if err != nil {
		t.Fatal(err)
	}
	var want []string
	for id, v := range views {
		for _, p := range v.Parts {
			for offset := p.From; offset < p.To; offset++ {
				want = append(want, recordKey(id, offset))
			}
		}
	}
	slices.Sort(want)
	if got := slices.Sorted(maps.Keys(r[filesBucket])); !slices.Equal(got, want) {
		t.Fatal("files have", got, "and the manifests", want)
	}
}

// tinyTails gives heads of 2, and parts of about 3 short messages.
var tinyTails = Limits{HeadMessages: 2, BlockBytes: 20, PartBytes: 45}

// spillFixture is a fixture with a disk, and a leader that refills. Its messages are numbers.
type spillFixture struct {
	*fixture
	rows memRows
	// last is the number of the last message, and padding how many spaces follow each.
	last, padding int
}

func newSpillFixture(t testing.TB, limits Limits, budget uint64) *spillFixture {
	f := &spillFixture{fixture: newFixture(t, New(testConfig())), rows: memRows{}}
	f.enable(limits, budget)
	return f
}

func (f *spillFixture) enable(limits Limits, budget uint64) {
	f.propose(limits.Or(Limits{QueueMessages: shoalpb.NoLimit, QueueBytes: shoalpb.NoLimit}).Proposal())
	f.propose(roomOf(budget))
}

// roomOf returns what the leader of the only shard proposes for a disk of so many bytes, as long as nobody has to pay.
func roomOf(bytes uint64) *shoalpb.Proposal {
	return &shoalpb.Proposal{Room: &shoalpb.Room{Capacity: bytes, Limit: bytes, Full: bytes}}
}

// evict lets a queue or a history pay so many bytes, as a leader would, and keeps the limits.
func (f *spillFixture) evict(client string, bytes uint64) {
	r := proto.CloneOf(f.m.RoomUsage().Limits)
	r.Evictions = bytesOf(client, bytes)
	f.propose(&shoalpb.Proposal{Room: r})
}

// away makes a session whose client subscribes to a topic and leaves.
func (f *spillFixture) away(client, topic string, payer uint64, limits *shoalpb.QueueLimits) {
	conn := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: client, ExpiryS: neverExpires, Payer: payer, Limits: limits}}).Open.Conn
	f.subscribe(client, conn, topic, 1)
	f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: client, Conn: conn, Drained: true}})
}

func (f *spillFixture) next(topic string) *shoalpb.Command {
	f.last++
	return &shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{
		Topic: topic, Payload: []byte(strconv.Itoa(f.last) + strings.Repeat(" ", f.padding)), Qos: 1,
	}}}
}

// publish appends count messages, and returns how many were refused to their publisher.
func (f *spillFixture) publish(topic string, count int) (rejected int) {
	for range count {
		rejected += boolToInt(f.do(f.next(topic)) != nil)
		f.refill()
	}
	return rejected
}

func (f *spillFixture) refill() {
	for list := f.rows.refills(f.t, f.m); len(list) > 0; list = f.rows.refills(f.t, f.m) {
		f.propose(list[0])
	}
}

// wait lets time pass.
func (f *spillFixture) wait(ms uint64) {
	f.index++
	if _, err := f.m.Apply(f.index, &shoalpb.Entry{Format: logformat.LastFormat, ClockMs: f.m.Clock() + ms}, f.eff); err != nil {
		f.t.Fatal(err)
	}
}

// restart continues from a checkpoint.
func (f *spillFixture) restart() {
	f.t.Helper()
	save(f.t, f.m, f.rows)
	f.rows.checkFiles(f.t)
	before := f.m.Digest()
	if f.m = load(f.t, f.m.cfg, f.rows); f.m.Digest() != before {
		f.t.Fatal("the restored state differs")
	}
}

// drain connects a client, and returns the numbers of all messages that it gets.
func (f *spillFixture) drain(client string) (numbers []int) {
	f.t.Helper()
	conn := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: client, ExpiryS: neverExpires, Window: 500}}).Open.Conn
	for {
		f.refill()
		list, _ := f.rows.entries(f.t, f.m, scriptConn{client: client, conn: conn}, 0, math.MaxInt, f.m.Clock())
		if len(list) == 0 {
			break
		}
		ack := &shoalpb.Ack{Client: client, Conn: conn}
		for _, d := range list {
			n, _ := strconv.Atoi(strings.TrimSpace(string(d.Message.Payload)))
			numbers, ack.Seqs = append(numbers, n), append(ack.Seqs, d.Seq)
		}
		f.do(&shoalpb.Command{Ack: ack})
	}
	stats := f.m.Stats()
	if _, left := f.m.Tail(client); left || stats.Account() != nil {
		f.t.Fatalf("after draining %s: tail %t, %v", client, left, stats.Account())
	}
	return numbers
}

// expectRun checks that numbers are those from first to last.
func (f *spillFixture) expectRun(numbers []int, first, last int) {
	f.t.Helper()
	for i, n := range numbers {
		if n != first+i {
			f.t.Fatalf("message %d is %d, want %d", i, n, first+i)
		}
	}
	if len(numbers) != last-first+1 {
		f.t.Fatalf("%d messages came, want %d", len(numbers), last-first+1)
	}
}

func (f *spillFixture) queued(client string) int {
	return int(f.m.Session(&shoalpb.SessionsRequest{Prefix: client}, f.m.Clock()).Queued)
}
