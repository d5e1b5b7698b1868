package scenario_test

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// partFiles returns the files of a node's long queues, by their first offsets.
func partFiles(p *node) []string {
	files, _ := filepath.Glob(filepath.Join(p.Config.DataDir, "parts-*", "*.part"))
	slices.SortStableFunc(files, func(a, b string) int { return cmp.Compare(firstOffset(a), firstOffset(b)) })
	return files
}

func firstOffset(file string) (offset int) {
	_, err := fmt.Sscanf(filepath.Base(file), "%d-%d", new(uint64), &offset)
	must(err)
	return offset
}

// shardMetric returns a metric of the first shard, 0 if the node does not report it.
func shardMetric(p *node, name string) int64 {
	_, text := p.Get("/metrics")
	_, rest, _ := strings.Cut(text, name+`{group="shard-1"} `)
	var v float64
	_, _ = fmt.Sscan(rest, &v)
	return int64(v)
}

// expectQueue runs "queue show" for app, and checks that it lists the readings from <= n < to.
func expectQueue(t *testing.T, p *node, from, to int, args ...string) (page types.QueuePage) {
	t.Helper()
	if !hasFlag(args, "--limit") {
		args = append(args, "--limit=5000")
	}
	out, err := shoal(p, append([]string{"queue", "show", "app", "-ojson"}, args...)...)
	if err != nil || json.Unmarshal([]byte(out), &page) != nil || len(page.Items) != to-from {
		t.Fatalf("queue show %q: %v, %d messages, want %d", args, err, len(page.Items), to-from)
	}
	for i, m := range page.Items {
		if !strings.HasPrefix(m.Payload, fmt.Sprintf("%08d", from+i)) {
			t.Fatalf("queue show %q: %+v, want reading %d", args, m, from+i)
		}
	}
	return page
}

func expectFailure(t *testing.T, p *node, want string, args ...string) {
	t.Helper()
	if out, err := shoal(p, args...); err == nil || !strings.Contains(out+err.Error(), want) {
		t.Fatalf("%q: %v\n%s\nwant a failure with %q", args, err, out, want)
	}
}

// TestLookIntoAQueue pages through the head, the files and the open part, on all nodes.
func TestLookIntoAQueue(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		b := newBacklog(t, 3, 100)
		p := b.node()
		b.publish("t/alarm", 3)
		time.Sleep(untilCheckpoint)
		b.publish("t", 47)
		var page types.QueuePage
		for i := range 30 {
			page = expectQueue(t, b.Process(i%3), 5*i, 5*i+5, "--limit=5", "--cursor="+page.Next)
		}
		if page.Next != "" || page.Queued != 150 || page.OnDisk < 100 {
			t.Errorf("the last page: %+v", page)
		}
		expectQueue(t, p, 103, 150, "--newer-than=10s")
		m := expectQueue(t, p, 100, 103, "--filter=+/alarm", "--payload-bytes=8").Items[0]
		if age := time.Since(m.QueuedAt).Round(time.Second); m.Payload != "00000100" || !m.Truncated || m.Bytes != 60 || age != untilCheckpoint {
			t.Errorf("%+v, %v old", m, age)
		}

		page = expectQueue(t, p, 0, 12, "--limit=12")
		p.Dial(packet.V311).Connect(mqtttest.ID("app"), mqtttest.Resume())
		time.Sleep(time.Second)
		if next := expectQueue(t, p, 12, 150, "--cursor="+page.Next).Items[0]; !page.Items[11].OnDisk || next.OnDisk || !next.InFlight {
			t.Errorf("the cursor should have moved from the tail to the head: %+v", next)
		}
		for args, want := range map[string]string{
			"show": "want either", "show app --connector=x": "want either", "show nobody": "no persistent session", "show --connector=x": `no connector "x"`,
			"show app --cursor=1.2": "invalid cursor", "show app --filter=#/a": "--filter", "show app --newer-than=soon": "--newer-than", "show \xff": "not UTF-8",
			"cut app --force": "--older-than", "cut app --force --older-than=-1h": "--older-than", "cut app --force --older-than=5": "--older-than",
		} {
			expectFailure(t, p, want, strings.Fields("queue "+args)...)
		}
	})
}

// TestSearchInAQueueIsBounded: one request reads only some of the large messages, and the command goes on.
func TestSearchInAQueueIsBounded(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		b := newBacklog(t, 1, 0)
		newMeter(b.node(), "t", 500<<10).publish(20)
		b.publish("t/alarm", 1)
		if _, body := b.node().Get("/api/v1/queue?client=app&filter=t/alarm"); !strings.Contains(body, `"items": []`) || !strings.Contains(body, `"next"`) {
			t.Errorf("the first page: %s", body)
		}
		expectQueue(t, b.node(), 0, 1, "--filter=t/alarm")
	})
}

// TestCutAQueue cuts within the head, within a file, and within the open part.
func TestCutAQueue(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		b := newBacklog(t, 3, 0)
		counts := []int{3, 100, 101, 2}
		for _, n := range counts {
			b.publish("t", n)
			time.Sleep(10 * time.Second)
		}
		expectOutput(t, b.node(), "nothing to delete", "queue", "cut", "app", "--older-than=2d", "--force")
		gone := 0
		for i, n := range counts[:3] {
			p, age := b.Process(i), fmt.Sprintf("--older-than=%ds", 35-10*i)
			expectFailure(t, p, fmt.Sprintf("would delete %d messages, queued from 20", n), "queue", "cut", "app", age)
			expectOutput(t, p, fmt.Sprintf("deleted %d messages", n), "queue", "cut", "app", age, "--force")
			gone += n
			expectQueue(t, p, gone, b.sent)
		}
		expectOutput(t, b.node(), `204 messages lost for client "app": an operator has cut the queue`, "health")
		expectOutput(t, b.node(), `204; "shoal cluster drops" has the reasons`, "session", "show", "app")
		b.publish("t", 100)
		expectReadings(t, b.node(), "app", gone, b.sent)
	})
}

func TestQueueNeedsRoles(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		token := func(role string) string { return role + ":" + role + ":0123456789abcdef" + role + "\n" }
		as := func(role string) string { return "--http-token-file=" + tempFile(t, token(role)) }
		audit := filepath.Join(t.TempDir(), "audit")
		p := newBacklog(t, 1, 1100, "--http-audit-file="+audit, "--http-token-file="+tempFile(t, token("view")+token("operate")+token("admin"))).node()
		expectFailure(t, p, "this needs read", "queue", "show", "app", as("view"))
		expectQueue(t, p, 0, 1100, as("operate")) // in two requests
		expectFailure(t, p, "this needs admin", "queue", "cut", "app", "--older-than=0s", "--force", as("operate"))
		expectFailure(t, p, "this needs admin", "queue", "skip", "app", "--force", as("operate"))
		expectFailure(t, p, "this needs admin", "queue", "skip", "app", "--oldest", "--force", as("operate"))
		expectOutput(t, p, "; 0 left", "queue", "cut", "app", "--older-than=0s", "--force", as("admin"))
		text := string(mustRead(audit))
		if strings.Count(text, `"role":"operate","client":"app"`) != 1 || !strings.Contains(text, `"older_than":"0s","client":"app","messages":1100`) {
			t.Errorf("the audit log:\n%s", text)
		}
	})
}

// TestSkipMissingMessages: two files in the middle of a queue are gone on all disks.
func TestSkipMissingMessages(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		b := newBacklog(t, 3, 200)
		time.Sleep(untilCheckpoint)
		p, files := b.node(), partFiles(b.node())
		page := expectQueue(t, p, 0, 200)
		head := int(page.Queued - page.OnDisk)
		from, to := head+firstOffset(files[5]), head+firstOffset(files[7])
		expectOutput(t, p, "nothing to delete", "queue", "skip", "app", "--force")
		for _, n := range b.Processes() {
			files := partFiles(n)
			must(errors.Join(os.Remove(files[5]), os.Remove(files[6])))
		}

		b.Machine(2).Kill()
		time.Sleep(10 * time.Second)
		expectFailure(t, p, "not repaired yet", "queue", "show", "app", "--limit=200")
		time.Sleep(10 * time.Second)
		expectFailure(t, p, "may be intact on c", "queue", "skip", "app", "--force")
		expectFailure(t, p, "The repair waits for c", "health")

		b.start(b.Machine(2))
		time.Sleep(time.Minute)
		expectFailure(t, p, fmt.Sprintf(`No replica can read %d messages for client "app", queued from %s`, to-from, page.Items[from].QueuedAt.Format("2006-01-02T15:04")), "health")
		expectOutput(t, p, fmt.Sprintf("missing on all replicas: %d messages", to-from), "queue", "show", "app", "--limit=200")
		expectFailure(t, p, `shard-1: no replica can read some queued messages of "app"`, "backup", "-")
		if !slices.ContainsFunc(b.Processes(), func(n *node) bool {
			return shardMetric(n, "shoal_backlog_missing_messages") == int64(to-from) && strings.Contains(n.Log.String(), fmt.Sprintf("client=app messages=%d from=", to-from))
		}) {
			t.Error("no node has the metric and the log line")
		}
		expectReadings(t, p, "app", 0, from)
		expectFailure(t, p, fmt.Sprintf("would delete %d messages", to-from), "queue", "skip", "app")
		expectOutput(t, p, fmt.Sprintf("deleted %d messages", to-from), "queue", "skip", "app", "--force")
		expectOutput(t, p, "shoal backup", "backup", "-")
		expectReadings(t, p, "app", to, 200)
		expectProblems(t, p, "warning messages_lost app")
	})
}
