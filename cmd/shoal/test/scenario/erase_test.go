package scenario_test

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

var markerPattern = regexp.MustCompile(`marker\d{6}`)

func marker(n int) string { return fmt.Sprintf("marker%06d", n) }

// markersOnDisk returns the markers in all files of some data directories, each with the name of a file that has it.
func markersOnDisk(t *testing.T, dirs ...string) map[string]string {
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	must(err)
	defer decoder.Close()
	found := map[string]string{}
	for _, dir := range dirs {
		must(filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
			data, _ := os.ReadFile(path) // a directory, or a file that has just gone
			if bytes.HasPrefix(data, []byte("SHOALPRT")) && strings.HasSuffix(path, ".part") {
				data = unpackPart(t, decoder, data)
			}
			for _, m := range markerPattern.FindAll(data, -1) {
				found[string(m)] = path
			}
			return nil
		}))
	}
	return found
}

// unpackPart returns the blocks of a file in the format of storage/internal/partfile.
func unpackPart(t *testing.T, decoder *zstd.Decoder, file []byte) (data []byte) {
	end := 32 + 24*int(binary.BigEndian.Uint32(file[12:]))
	blocks := file[end+4:]
	for e := range slices.Chunk(file[32:end], 24) {
		size, stored := binary.BigEndian.Uint32(e[8:]), binary.BigEndian.Uint32(e[16:])
		var err error
		if stored == size {
			data = append(data, blocks[:stored]...)
		} else if data, err = decoder.DecodeAll(blocks[:stored], data); err != nil {
			t.Fatal(err)
		}
		blocks = blocks[stored:]
	}
	return data
}

func eraseNow(t *testing.T, p *node, args ...string) (e types.Erased) {
	t.Helper()
	out, err := shoal(p, append([]string{"erase", "-ojson"}, args...)...)
	if (err == nil) != slices.Contains(args, "--force") || json.NewDecoder(strings.NewReader(out)).Decode(&e) != nil {
		t.Fatalf("erase %q: %v\n%s", args, err, out)
	}
	return e
}

// listed is a message of the plain list.
type listed struct {
	topic, payload string
	offset         uint64
	at             time.Time
}

// eraseModel has what a cluster with the history h should have.
type eraseModel struct {
	t       *testing.T
	c       *servertest.Cluster
	r       *rand.Rand
	history []listed
	// queues are those of offline clients with the filter t/#.
	queues   map[string][]listed
	retained map[string]listed
	sent     int
	erased   []string
}

func (x *eraseModel) node() *node {
	running := x.c.Processes()
	return running[x.r.IntN(len(running))]
}

func (x *eraseModel) publish() {
	c := x.node().Dial(packet.V5)
	c.Connect(mqtttest.KeepAlive(0))
	defer c.Disconnect()
	names := [][]string{{"t/a/1"}, {"t/b/2"}, {"t/a/1", "t/a/2", "t/b/1", "t/b/2"}}[min(x.r.IntN(6), 2)]
	for range []int{3, 30, 120}[x.r.IntN(3)] {
		m := listed{names[x.r.IntN(len(names))], marker(x.sent), uint64(x.sent), time.Now()}
		p := &packet.Publish{Topic: []byte(m.topic), Payload: []byte(m.payload), QoS: 1, PacketID: c.NextID(), Retain: x.r.IntN(10) == 0}
		c.Write(p)
		c.ExpectAck(packet.TypePuback, p.PacketID, 0)
		x.sent, x.history = x.sent+1, append(x.history, m)
		for client := range x.queues {
			x.queues[client] = append(x.queues[client], m)
		}
		if p.Retain {
			x.retained[m.topic] = m
		}
	}
}

// erase erases some topics and minutes. disturb, if not nil, runs in the middle, and leaves the node p alone.
func (x *eraseModel) erase(p *node, disturb func()) {
	filter, since, until := []string{"t/a/1", "t/a/#", "t/+/2", "t/#", "t/b/1"}[x.r.IntN(5)], time.Time{}, time.Now().Add(time.Hour)
	args := []string{filter}
	if len(x.history) > 0 && x.r.IntN(2) == 0 {
		since = x.history[x.r.IntN(len(x.history))].at.Truncate(time.Minute).Add(-2 * time.Second)
		until = since.Add(time.Duration(1+x.r.IntN(3)) * time.Minute)
		args = append(args, "--since="+since.Format(time.RFC3339), "--until="+until.Format(time.RFC3339))
	}
	selects := func(m listed) bool { return topic.MatchOne(filter, m.topic) && m.at.After(since) && m.at.Before(until) }
	without := func(list []listed, count *uint64) []listed {
		rest := slices.DeleteFunc(slices.Clone(list), selects)
		*count += uint64(len(list) - len(rest))
		return rest
	}
	for _, m := range x.history {
		if selects(m) {
			x.erased = append(x.erased, m.payload)
		}
	}
	var stored, queued uint64
	x.history = without(x.history, &stored)
	for client, list := range x.queues {
		x.queues[client] = without(list, &queued)
	}
	retained := len(x.retained)
	maps.DeleteFunc(x.retained, func(_ string, m listed) bool { return selects(m) })
	check := func(e types.Erased) {
		if gone := uint64(retained - len(x.retained)); e.QueuedMessages != queued || e.RetainedMessages != gone || e.Messages() != stored+queued+gone {
			x.t.Fatalf("erase %q counts %+v, want %d stored, %d queued and %d retained", args, e, stored, queued, gone)
		}
	}
	check(eraseNow(x.t, p, args...))
	if disturb == nil {
		check(eraseNow(x.t, p, append(args, "--force", "--wait")...))
		return
	}
	done := make(chan struct{})
	time.AfterFunc(time.Duration(x.r.IntN(60))*time.Millisecond, func() {
		defer close(done)
		disturb()
	})
	eraseNow(x.t, p, append(args, "--force", "--wait")...)
	<-done
}

func (x *eraseModel) checkQueries(p *node) {
	var stored []histories.Message
	out, err := shoal(p, "history", "read", "h", "-ojson")
	if err != nil || json.Unmarshal([]byte(out), &stored) != nil {
		x.t.Fatalf("history read: %v\n%s", err, out)
	}
	if !slices.EqualFunc(stored, x.history, func(a histories.Message, b listed) bool { return a.Payload == b.payload && a.Offset == b.offset }) {
		x.t.Fatalf("the history has %d messages, want %d:\n%v\n%v", len(stored), len(x.history), stored, x.history)
	}
	if got := historyStatus(p).Messages; int(got) != len(x.history) {
		x.t.Fatalf("the history counts %d messages, want %d", got, len(x.history))
	}
	for client, list := range x.queues {
		if got := sessionDetails(p, client).Queued; int(got) != len(list) {
			x.t.Fatalf("%s counts %d messages, want %d", client, got, len(list))
		}
	}
	c := connectReader(p, packet.V5)
	defer c.Disconnect()
	c.Subscribe("t/#", 1)
	x.expect("the retained messages", slices.Sorted(slices.Values(payloadsOf(untilQuiet(c)))),
		slices.SortedFunc(maps.Values(x.retained), func(a, b listed) int { return strings.Compare(a.payload, b.payload) }))
	c.Subscribe("$history/h/earliest/t/#", 1)
	x.expect("a reader of the history", payloadsOf(untilQuiet(c)), x.history)
}

func (x *eraseModel) expect(what string, got []string, want []listed) {
	x.t.Helper()
	if !slices.EqualFunc(got, want, func(payload string, m listed) bool { return payload == m.payload }) {
		x.t.Fatalf("%s: %d messages, want %d:\n%v\n%v", what, len(got), len(want), got, want)
	}
}

func (x *eraseModel) drain(p *node, client string) {
	c := connectReader(p, packet.V311, mqtttest.ID(client), mqtttest.Resume())
	x.expect(client, payloadsOf(untilQuiet(c)), x.queues[client])
	c.Disconnect()
	x.queues[client] = nil
}

// checkFiles expects no erased marker on the running nodes, and all others.
func (x *eraseModel) checkFiles() {
	var dirs []string
	for _, p := range x.c.Processes() {
		dirs = append(dirs, p.Config.DataDir)
	}
	found := markersOnDisk(x.t, dirs...)
	for _, m := range x.erased {
		if found[m] != "" {
			x.t.Fatalf("%s still has %s", found[m], m)
		}
	}
	for _, m := range x.history {
		if found[m.payload] == "" {
			x.t.Fatalf("the search does not find %s, which is not erased", m.payload)
		}
	}
}

// TestEraseAgainstAList: after random publishes, erases, kills and restarts, every query, queue and replay gives exactly the rest.
func TestEraseAgainstAList(t *testing.T) {
	skipIfShort(t)
	for seed, engine := range []string{"segments", "segments", "bbolt"} {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) { eraseAgainstAList(t, uint64(seed), engine) })
		})
	}
}

func eraseAgainstAList(t *testing.T, seed uint64, engine string) {
	c, p := startHistory(t, 3, "--shards=3", "--log-engine="+engine)
	x := &eraseModel{t: t, c: c, r: rand.New(rand.NewPCG(seed, 1)), queues: map[string][]listed{"app": nil, "late": nil}, retained: map[string]listed{}}
	for client := range x.queues {
		leaveSubscribed(p, client, "t/#")
	}
	nextMinute := func() { time.Sleep(time.Until(time.Now().Truncate(time.Minute).Add(time.Minute))) }
	for round := range 5 {
		for range 1 + x.r.IntN(2) {
			nextMinute() // so a range of whole minutes cuts no burst
			x.publish()
		}
		if round == 2 {
			x.drain(x.node(), "app")
		}
		at := x.r.IntN(3)
		victim := c.Machine((at + 1) % 3)
		switch p = c.Process(at); x.r.IntN(3) {
		case 0:
			x.erase(p, nil)
		case 1:
			x.erase(p, victim.Kill)
		case 2:
			victim.Kill()
			time.Sleep(10 * time.Second)
			x.erase(p, nil)
		}
		x.checkFiles()
		x.checkQueries(p)
		if victim.Process() == nil {
			_, err := victim.Start()
			must(err)
			c.AwaitReady()
			time.Sleep(15 * time.Second)
			x.checkFiles()
		}
	}
	x.publish()
	for _, m := range c.Machines() {
		m.Kill()
	}
	p = startAll(c)[0]
	x.checkQueries(p)
	file := filepath.Join(t.TempDir(), "backup")
	expectOutput(t, p, "", "backup", file)
	restored, queues := restoreTiny(t, file), maps.Clone(x.queues)
	x.checkQueries(restored)
	x.drain(restored, "late")
	x.queues = queues
	x.drain(p, "app")
	x.drain(p, "late")
	app := connectReader(p, packet.V311, mqtttest.ID("app"), mqtttest.Resume())
	replayed := followInBackground(p, replayArgs("app"))
	x.expect("a replay", payloadsOf(untilQuiet(app)), x.history)
	if out, err := replayed(); err != nil {
		t.Fatal(out, err)
	}
}

// TestEraseReachesConnectedClients: those that hang get none of the messages later, and one that keeps up stays connected.
func TestEraseReachesConnectedClients(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, p := startHistory(t, 1)
		connect := func(client string, qos packet.QoS, options ...mqtttest.Option) *mqtttest.Client {
			c := p.Dial(packet.V5)
			c.Connect(append(options, mqtttest.ID(client), mqtttest.ReceiveMaximum(1), mqtttest.KeepAlive(0))...)
			c.Subscribe("t/#", qos)
			return c
		}
		clean, exact := connect("clean", 1), connect("exact", 2, mqtttest.Expiry(1000))
		healthy := connectApp(p, packet.V5, "healthy", 1, "t/#")
		sensor := connectReader(p, packet.V5)
		var kept []string
		for n := range 20 {
			if sensor.Publish([]string{"t/secret", "t/kept"}[n%2], marker(n), 2); n%2 == 1 {
				kept = append(kept, marker(n))
			}
		}
		untilQuiet(healthy)
		sent, open := clean.ExpectPublish("t/secret", marker(0)).PacketID, exact.ExpectPublish("t/secret", marker(0)).PacketID

		if e := eraseNow(t, p, "t/secret", "--force", "--wait"); e.Disconnected != 1 || e.QueuedMessages != 10 {
			t.Errorf("%+v, want 10 queued messages of 1 client", e)
		}
		if found := markersOnDisk(t, p.Config.DataDir); !slices.Equal(slices.Sorted(maps.Keys(found)), kept) {
			t.Errorf("the files have %v", found)
		}
		healthy.ExpectNothing()
		clean.AutoAck = true
		clean.Write(&packet.Ack{Type: packet.TypePuback, PacketID: sent})
		if got := payloadsOf(untilQuiet(clean)); !slices.Equal(got, kept) {
			t.Errorf("the clean session gets %v", got)
		}
		exact.ExpectDisconnect(packet.CodeAdministrativeAction)
		exact = p.Dial(packet.V5)
		exact.Connect(mqtttest.ID("exact"), mqtttest.Resume(), mqtttest.Expiry(1000), mqtttest.KeepAlive(0))
		exact.ExpectAck(packet.TypePubrel, open, 0)
		exact.Write(&packet.Ack{Type: packet.TypePubcomp, PacketID: open})
		if exact.AutoAck = true; !slices.Equal(payloadsOf(untilQuiet(exact)), kept) {
			t.Error("the persistent session does not get the rest")
		}
		expectOutput(t, p, "erased them", "cluster", "drops")
	})
}

// TestEraseDeadLetters: the others keep their IDs, and the connector goes on with the rest of its queue.
func TestEraseDeadLetters(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		table := &pickyTable{}
		p := table.startNode(t)
		var rows, retried []int
		aside := map[int]uint64{}
		for n := range 300 {
			if n == 210 {
				table.awaitRows(t, rows)
				time.Sleep(untilCheckpoint)
				expectOutput(t, p, "", "connector", "pause", "db")
			}
			must(p.Node().Publish(t.Context(), &shoalpb.Message{Topic: []string{"good", "bad/a", "bad/b"}[n%3], Qos: 1, Payload: fmt.Append(nil, n)}))
			if n%3 == 0 {
				rows = append(rows, n)
			} else if n%3 == 2 && n < 210 {
				aside[n], retried = uint64(n/3*2+2), append(retried, n)
			}
		}
		expectOutput(t, p, "2 deleted", "connector", "discard", "db", "101", "102")
		delete(aside, 152)
		if e := eraseNow(t, p, "bad/a", "--force"); e.DeadLetters != 69 || e.QueuedMessages != 30 {
			t.Errorf("%+v, want 69 dead letters and 30 queued messages", e)
		}
		if p = restart(t, p); !maps.Equal(setAsideNumbers(p), aside) {
			t.Fatalf("set aside are %v, want %v", setAsideNumbers(p), aside)
		}
		expectOutput(t, p, "", "connector", "resume", "db")
		table.awaitRows(t, rows)
		time.Sleep(time.Second)
		table.mended.Store(true)
		expectOutput(t, p, "99 queued again", "connector", "retry", "db", "--all")
		for n := 212; n < 300; n += 3 {
			retried = append(retried, n)
		}
		table.awaitRows(t, append(rows, slices.DeleteFunc(retried, func(n int) bool { return n == 152 })...))
	})
}

// TestEraseCommand: what it says, what it refuses, and what the pages show afterwards.
func TestEraseCommand(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c, p := startHistory(t, 3)
		shows := func(text string) (paths []string) {
			for _, path := range []string{"/api/v1/topics?filter=t/%23", "/api/v1/topic/messages?topic=t/door", "/api/v1/readings?filter=t/%23"} {
				if _, body := p.Get(path); strings.Contains(body, text) || strings.Contains(body, base64.StdEncoding.EncodeToString([]byte(text))) {
					paths = append(paths, path)
				}
			}
			return paths
		}
		shows("")
		sensor := connectReader(p, packet.V5)
		sensor.Publish("t/door", "11111", 1)
		time.Sleep(10 * time.Second)
		since := "--since=" + time.Now().Add(-time.Second).Format(time.RFC3339)
		sensor.Publish("t/door", "77777", 1)
		time.Sleep(3 * time.Second)
		if paths := shows("77777"); len(paths) != 3 {
			t.Fatalf("only %q show the message", paths)
		}
		c.Machine(2).Kill()
		expectFailure(t, p, "history h          1\n", "erase", "t/door", since)
		expectFailure(t, p, "add --force", "erase", "nothing")
		for _, flag := range []string{"--since=", "--until=", "--until=0001-01-01T00:00:00Z"} {
			expectFailure(t, p, "is empty", "erase", "t/door", "--force", flag)
		}
		expectFailure(t, p, `FILTER "a/#/b"`, "erase", "a/#/b", "--force")
		expectOutput(t, p, "wiped them from their files.\nThese nodes are down, and wipe their files when they return: "+c.Machine(2).Name+".\nBackups and the targets of connectors are not covered.",
			"erase", "t/door", since, "--force", "--wait")
		if paths := shows("77777"); len(paths) > 0 {
			t.Errorf("%q still show the message", paths)
		}
		eventually(t, "the reading before it is the latest", func() bool { return len(shows("11111")) == 1 })
	})
}

// TestRemovedTenantIsErased: but the operator keeps what is older than the tenant, and its own topics beside the mountpoint.
func TestRemovedTenantIsErased(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, p := startHistory(t, 1)
		leaveSubscribed(p, "app", "t/#")
		sensor := connectReader(p, packet.V5)
		sensor.Publish("t/acme/temp", marker(0), 1)
		time.Sleep(time.Second)
		expectOutput(t, p, "", "tenant", "add", "acme", "--mountpoint=t/acme/")
		for n, name := range []string{"t/acme", "t/acme2/temp", "t/acme/temp", "t/acme/a/b"} {
			sensor.Publish(name, marker(n+1), 1)
		}
		expectFailure(t, p, "has 2 queued messages, 2 history messages", "tenant", "remove", "acme")
		expectOutput(t, p, "removed, with 2 queued messages, 2 history messages", "tenant", "remove", "acme", "--force")
		time.Sleep(5 * time.Second)
		if found := markersOnDisk(t, p.Config.DataDir); !slices.Equal(slices.Sorted(maps.Keys(found)), []string{marker(0), marker(1), marker(2)}) {
			t.Errorf("the files have %v", found)
		}
	})
}
