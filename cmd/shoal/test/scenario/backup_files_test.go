package scenario_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/backup"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// backUpFiles takes a backup that has files.
func backUpFiles(t *testing.T, p *node) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "backup")
	expectOutput(t, p, "", "backup", name)
	file, err := os.Open(name)
	must(err)
	defer file.Close()
	if c, err := backup.Read(file); err != nil || !c.HasFiles() {
		t.Fatalf("the backup has no file: %v", err)
	}
	return name
}

func storedMessages(t *testing.T, p *node) (stored []histories.Message) {
	t.Helper()
	if out, err := shoal(p, "history", "read", "h", "-ojson"); err != nil || json.Unmarshal([]byte(out), &stored) != nil {
		t.Fatalf("history read: %v\n%s", err, out)
	}
	return stored
}

// TestRestoredFilesKeepTheirTimes: messages expire when they would have, and keep their offsets and times, through two restores whose
// shards have other clocks. The first cluster is read before it has written the files, and the second after all its nodes have died.
func TestRestoredFilesKeepTheirTimes(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		_, p := startHistory(t, 1)
		for _, client := range []string{"first", "second"} {
			leaveSubscribed(p, client, "t/#")
		}
		time.Sleep(40 * time.Second)
		lasts := func(n int) uint32 { return []uint32{0, 30, 90, 200}[n%4] }
		c, sent, ends := connectReader(p, packet.V5), time.Now(), map[int]time.Time{}
		for n := range 400 {
			m := &packet.Publish{Topic: fmt.Append(nil, "t/", n/100, "/", n%3), Payload: fmt.Append(nil, n), QoS: 1, PacketID: c.NextID()}
			m.HasExpiry, m.MessageExpiry, ends[n] = lasts(n) > 0, lasts(n), time.Now().Add(time.Duration(lasts(n))*time.Second)
			c.Write(m)
			c.ExpectAck(packet.TypePuback, m.PacketID, 0)
		}
		isErased := func(int) bool { return false }
		// The interval is rounded up to seconds, and a shard's clock may leave out the time without a leader.
		const transit = time.Second / 2
		var outage time.Duration
		expect := func(what string, c *mqtttest.Client) {
			t.Helper()
			for n := range 400 {
				if isErased(n) || lasts(n) > 0 && time.Now().After(ends[n]) {
					continue
				}
				m := mqtttest.Expect[*packet.Publish](c)
				late := time.Duration(m.MessageExpiry)*time.Second - time.Until(ends[n])
				if string(m.Payload) != fmt.Sprint(n) || m.HasExpiry != (lasts(n) > 0) || m.HasExpiry && (late < 0 || late > time.Second+transit+outage) {
					t.Fatalf("%s: message %s has %d s left, want message %d with %v", what, m.Payload, m.MessageExpiry, n, time.Until(ends[n]))
				}
			}
			c.ExpectNothing()
		}
		stored := storedMessages(t, p)
		check := func(p *node, client string) {
			t.Helper()
			expect(client, connectReader(p, packet.V5, mqtttest.ID(client), mqtttest.Resume()))
			reader := connectReader(p, packet.V5)
			reader.Subscribe("$history/h/earliest/t/#", 1)
			expect("the history", reader)
			if got := storedMessages(t, p); !slices.EqualFunc(got, stored, func(a, b histories.Message) bool { return a.Offset == b.Offset && a.Time.Equal(b.Time) }) {
				t.Fatalf("the history has %v, want %v", got, stored)
			}
		}

		time.Sleep(20 * time.Second)
		file := backUpFiles(t, p)
		time.Sleep(20 * time.Second)
		p = restoreTiny(t, file)
		check(p, "first")

		eraseNow(t, p, "t/1/2", "--force", "--wait") // replaces some restored files
		isErased = func(n int) bool { return n/100 == 1 && n%3 == 2 }
		stored = slices.DeleteFunc(stored, func(m histories.Message) bool { return m.Topic == "t/1/2" })
		time.Sleep(time.Until(sent.Add(75 * time.Second)))
		file = backUpFiles(t, p)
		time.Sleep(25 * time.Second)
		three := newCluster(t, 3, "--shards=2")
		three.Tails = servertest.TinyTails
		expectOutput(t, startAll(three)[0], "\nrestored\n", "restore", file)
		for _, m := range three.Machines() {
			m.Kill()
		}
		killed := time.Now()
		p = three.Start().Process(1)
		outage = time.Since(killed)
		time.Sleep(untilCheckpoint)
		check(p, "second")
	})
}

// TestRestoreKeepsOffsetsBehindRetention: a history has lost its oldest messages for size, and others by an erase.
func TestRestoreKeepsOffsetsBehindRetention(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t)
		expectOutput(t, p, "", "history", "add", "h", "--topic=t/#", "--max-bytes=1Mi")
		c := connectReader(p, packet.V5)
		for n := range 200 {
			c.Publish(fmt.Sprint("t/", n%2), fmt.Sprintf("%08000d", n), 1)
		}
		eraseNow(t, p, "t/1", "--force")
		want, file := storedMessages(t, p), filepath.Join(t.TempDir(), "backup")
		expectOutput(t, p, "", "backup", file)
		got := storedMessages(t, restoreTiny(t, file))
		if want[0].Offset == 0 || !slices.EqualFunc(got, want, func(a, b histories.Message) bool { return a.Offset == b.Offset }) {
			t.Errorf("%d messages from offset %d on, want %d from %d on", len(got), got[0].Offset, len(want), want[0].Offset)
		}
	})
}
