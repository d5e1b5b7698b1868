package scenario_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/server"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// pickyTable is a target with a position. Until it is mended, it rejects the topics below bad/ as even or odd.
type pickyTable struct {
	mended atomic.Bool

	mu       sync.Mutex
	position uint64
	rows     []int
}

func (x *pickyTable) Check(context.Context) error                                { return nil }
func (x *pickyTable) Open(context.Context, target.Source) (target.Writer, error) { return x, nil }
func (x *pickyTable) Close()                                                     {}

func (x *pickyTable) Position() (uint64, bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.position, true
}

func (x *pickyTable) Write(_ context.Context, batch []target.Message) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	var rejected target.Rejections
	rows := x.rows
	for _, m := range batch {
		if n, _ := strconv.Atoi(string(m.Payload)); strings.HasPrefix(m.Topic, "bad/") && !x.mended.Load() {
			rejected = append(rejected, target.Rejection{Seq: m.Seq, Reason: "it is " + []string{"even", "odd"}[n%2]})
		} else if m.Seq > x.position {
			rows = append(rows, n)
		}
	}
	if len(rejected) > 0 {
		return rejected
	}
	x.rows, x.position = rows, max(x.position, batch[len(batch)-1].Seq)
	return nil
}

func (x *pickyTable) awaitRows(t *testing.T, want []int) {
	t.Helper()
	servertest.Eventually(t, "the rows", func() error {
		x.mu.Lock()
		defer x.mu.Unlock()
		if !slices.Equal(x.rows, want) {
			return fmt.Errorf("the table has %v, want %v", x.rows, want)
		}
		return nil
	})
}

func (x *pickyTable) startNode(t *testing.T, flags ...string) *node {
	c := servertest.NewCluster(t, servertest.Options{Founders: 1, Flags: append(flags, "--shards=1"), Prepare: func(_ *node, _ *config.Config, env *server.Env) {
		env.Connectors = []connector.Definition{{
			Name: "db", Topics: []string{"good", "bad/#"}, Hash: 1, KindName: "model", Kind: connector.Writing{Target: x},
			Queue: &shoalpb.QueueLimits{Messages: connector.DefaultQueuedMessages, Bytes: connector.DefaultQueuedBytes},
		}}
	}})
	c.Tails = servertest.TinyTails
	return c.Start().Process(0)
}

// setAsideNumbers returns the IDs of the messages that are set aside, by their payloads. It reads them in small pages.
func setAsideNumbers(p *node) map[int]uint64 {
	ids := map[int]uint64{}
	for cursor := ""; ; {
		var page report.Page[connector.SetAsideMessage]
		_, body := p.Get("/api/v1/connector/set-aside?name=db&limit=37&cursor=" + cursor)
		must(json.Unmarshal([]byte(body), &page))
		for _, m := range page.Items {
			n, _ := strconv.Atoi(m.Payload)
			ids[n] = m.ID
		}
		if cursor = page.Next; cursor == "" {
			return ids
		}
	}
}

// TestSetAsideMessagesHaveAShare: a forgotten session has taken all the room.
func TestSetAsideMessagesHaveAShare(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := new(pickyTable).startNode(t, "--max-backlog-bytes=512KiB", dropOldest)
		leaveSubscribed(p, "forgotten", "t")
		noisyMeter(p, "t").publishSlowly(300, 300)
		newMeter(p, "bad/a", 8).publishSlowly(200, 100)
		if aside, lost := len(setAsideNumbers(p)), sessionDetails(p, "forgotten").Dropped; aside != 200 || lost == 0 {
			t.Errorf("%d messages are set aside, and the session has lost %d", aside, lost)
		}
	})
}

func TestSetAsideMessagesOnDisk(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		table := &pickyTable{}
		p := table.startNode(t)
		expectOutput(t, p, "", "connector", "pause", "db")
		var rows []int
		aside := map[int]uint64{}
		for n := range 301 {
			must(p.Node().Publish(t.Context(), &shoalpb.Message{Topic: []string{"good", "bad/a", "bad/b"}[n%3], Qos: 1, Payload: fmt.Append(nil, n)}))
			if n%3 == 0 {
				rows = append(rows, n)
			} else {
				aside[n] = uint64(len(aside) + 1)
			}
		}
		p = restart(t, p)
		expectOutput(t, p, "", "connector", "resume", "db")
		table.awaitRows(t, rows)
		table.mended.Store(true)
		if time.Sleep(untilCheckpoint); backlogFileBytes(p) == 0 {
			t.Fatal("the rejected messages have no files")
		}
		for _, wrong := range []string{"--topic=a/#/b", "--topic= --reason=odd", "7 --reason=odd", "--dry-run"} {
			if out, err := shoal(p, strings.Fields("connector discard db "+wrong)...); err == nil {
				t.Fatalf("%s is accepted: %s", wrong, out)
			}
		}
		for _, step := range []struct {
			line, says string
			takes      func(n int) bool
		}{
			{"discard db --reason=odd --dry-run", "100 would be deleted", func(int) bool { return false }},
			{"retry db 199", "1 queued again", func(n int) bool { return n == 298 }},
			{"discard db --topic=+/a --reason=odd", "50 deleted", func(n int) bool { return n%6 == 1 }},
			{"retry db --topic=bad/b", "100 queued again", func(n int) bool { return n%3 == 2 }},
		} {
			expectOutput(t, p, step.says, strings.Fields("connector "+step.line)...)
			for n := range 301 {
				if step.takes(n) {
					if delete(aside, n); strings.HasPrefix(step.line, "retry") {
						rows = append(rows, n)
					}
				}
			}
			table.awaitRows(t, rows)
			if p = restart(t, p); !maps.Equal(setAsideNumbers(p), aside) {
				t.Fatalf("after %s, set aside are %v, want %v", step.line, setAsideNumbers(p), aside)
			}
		}

		file, other := filepath.Join(t.TempDir(), "backup"), &pickyTable{}
		other.mended.Store(true)
		expectOutput(t, p, "", "backup", file)
		restored := other.startNode(t)
		expectOutput(t, restored, "", "restore", file)
		time.Sleep(10 * time.Second) // for the connector to get its new incarnation
		expectOutput(t, restored, "49 queued again", "connector", "retry", "db", "--all")
		other.awaitRows(t, slices.Sorted(maps.Keys(aside)))

		expectOutput(t, p, "49 deleted", "connector", "discard", "db", "--all")
		eventually(t, "the files are gone", func() bool { return backlogFileBytes(p) == 0 })
	})
}
