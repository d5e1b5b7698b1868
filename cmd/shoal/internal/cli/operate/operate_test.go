package operate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker/test/logtest"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// scripted is an API that answers one overview after the other, the last for
// ever; nil is a connection that breaks. operated are the commands it got.
type scripted struct {
	t         *testing.T
	overviews []*report.Overview
	refuse    string
	operated  []string
}

func (s *scripted) start() (addr string) {
	h := httptest.NewServer(s)
	s.t.Cleanup(h.Close)
	return h.URL
}

func (s *scripted) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	command, operation := strings.CutPrefix(r.URL.Path, "/api/v1/cluster/")
	var answer any
	switch {
	case operation && r.Method == http.MethodPost:
		var o types.Operation
		if err := json.NewDecoder(r.Body).Decode(&o); err != nil {
			s.t.Error(err)
		}
		if o.Force {
			command += " by force"
		}
		if o.Clients != "" {
			command += fmt.Sprintf(" and %s clients, rate %d", o.Clients, o.Rate)
		}
		s.operated = append(s.operated, strings.TrimSpace(command+" "+o.Node))
		if s.refuse != "" {
			http.Error(w, s.refuse, http.StatusConflict)
			return
		}
		answer = types.Operated{Text: "it will be done"}
	case r.URL.Path == "/api/v1/cluster":
		o := s.overviews[0]
		if len(s.overviews) > 1 {
			s.overviews = s.overviews[1:]
		}
		if o == nil {
			w.Header().Set("Content-Length", "100")
			http.NewResponseController(w).Flush()
			panic(http.ErrAbortHandler)
		}
		answer = o
	case r.URL.Path == "/api/v1/differences": // as in older versions
		http.NotFound(w, r)
		return
	default:
		s.t.Errorf("asked for %s %s", r.Method, r.URL)
	}
	if err := json.NewEncoder(w).Encode(answer); err != nil {
		s.t.Error(err)
	}
}

// apiAt is the client of commands that ask addr.
func apiAt(addr string) *apiClient {
	return &apiClient{apiLocation: apiLocation{addr: addr}, cmd: new(cobra.Command), pollInterval: time.Millisecond}
}

// overview is three nodes, c as given, nil if it is no member.
func overview(c *report.Member, waiting string) *report.Overview {
	o := &report.Overview{Waiting: waiting, Members: []report.Member{
		{Node: "a", Disk: "d1", Boot: 3, State: "up", Ready: true, Lease: true, DiskFree: 20 << 30, Leads: 2, Replicas: 2, Build: "v1", Version: 1, MQTT: "a:1883", Host: "h1", Zone: "z1"},
		{Node: "b", Disk: "d2", State: "down"},
	}}
	if c != nil {
		c.Node, c.State = "c", "up"
		o.Members = append(o.Members, *c)
	}
	return o
}

func TestClusterMembersAndShards(t *testing.T) {
	o := overview(&report.Member{Wish: "drained", Reason: "no lease", DiskFree: 300 << 20}, "b is down")
	o.Shards = []report.Shard{
		{Shard: "shard-1", Leader: "a", Slots: 512, Sessions: 3, Queued: 4, Retained: 5, Outbox: 6, Replicas: []report.Replica{
			{Node: "a", State: "leader"}, {Node: "b", State: "unknown"}, {Node: "c", State: "follower", Change: "joining", Behind: 5000}}},
		{Shard: "shard-2"},
	}
	s := &scripted{t: t, overviews: []*report.Overview{o}}
	addr := s.start()
	for command, want := range map[string]string{
		"members": `NODE  STATE        READY         LEADS  REPLICAS  DISK FREE  BUILD  VERSION  BOOT  DISK  MQTT    HTTP  HOST
a     up           yes           2      2         20 GiB     v1     1        3     d1    a:1883  -     h1 (z1)
b     down         no            0      0         -          -      0        0     d2    -       -     -
c     up, drained  no: no lease  0      0         300 MiB    -      0        0           -       -     -

can lose: no node: the next failure may stop the cluster or a shard

waiting: b is down
`,
		"shards": `SHARD    LEADER  SLOTS  SESSIONS  QUEUED  RETAINED  OUTBOX  REPLICAS
shard-1  a       512    3         4       5         6       a, b (unknown), c (joining, 5000 behind)
shard-2  -       0      0         0       0         0       

can lose: no node: the next failure may stop the cluster or a shard

waiting: b is down
`,
	} {
		if got, err := shoal(t.Context(), nil, "cluster", command, "--http-addr", addr); err != nil || got != want {
			t.Errorf("%s: %v\n%s\nwant\n%s", command, err, got, want)
		}
		got, err := shoal(t.Context(), nil, "cluster", command, "--http-addr", addr, "-o", "json")
		back := new(report.Overview)
		if err != nil || json.Unmarshal([]byte(got), back) != nil || back.Member("c").Wish != "drained" || back.Shards[0].Replicas[2].Behind != 5000 {
			t.Errorf("%s as JSON: %v\n%s", command, err, got)
		}
	}
}

// TestReadyColumn: a drained node is not ready while another one takes its clients, as its /readyz
// says.
func TestReadyColumn(t *testing.T) {
	drained := report.Member{Node: "c", State: "up", Wish: "drained", Ready: true}
	for _, c := range []struct {
		members []report.Member
		want    string
	}{
		{nil, "has not joined the cluster yet"},
		{[]report.Member{drained}, "up, drained  yes "},
		{[]report.Member{{Node: "a", State: "up", Ready: true}, drained}, "up, drained  no: drained "},
	} {
		var out strings.Builder
		if err := writeMembers(&out, &report.Overview{Members: c.members}); err != nil || !strings.Contains(out.String(), c.want) {
			t.Errorf("%v; want %q in\n%s", err, c.want, &out)
		}
	}
}

func TestClusterOperations(t *testing.T) {
	s := &scripted{t: t, overviews: []*report.Overview{nil}} // that no overview comes is no error
	addr := s.start()
	for _, args := range []string{"drain c", "undrain c", "remove c", "remove --force c", "rebalance", "rebalance --clients --rate 50", "rebalance --stop"} {
		got, err := shoal(t.Context(), nil, append(append([]string{"cluster"}, strings.Fields(args)...), "--http-addr="+addr)...)
		if err != nil || !strings.HasPrefix(got, "it will be done\n") || strings.Count(got, "\n") == 1 != (args == "rebalance --stop") {
			t.Errorf("%s: %q, %v", args, got, err)
		}
	}
	if got, want := strings.Join(s.operated, ", "), "drain c, undrain c, remove c, remove by force c, rebalance, rebalance and move clients, rate 50, rebalance and stop clients, rate 0"; got != want {
		t.Errorf("the API got %s; want %s", got, want)
	}
	s.refuse = "c serves: drain it first"
	if _, err := shoal(t.Context(), nil, "cluster", "remove", "c", "--http-addr", addr); err == nil || err.Error() != s.refuse {
		t.Errorf("refused: %v", err)
	}
	for _, args := range [][]string{{"drain"}, {"remove", "a", "b"}, {"rebalance", "a"}, {"rebalance", "--clients", "--stop"}, {"drain", "a", "--force"}} {
		if _, err := shoal(t.Context(), nil, append([]string{"cluster"}, args...)...); err == nil {
			t.Errorf("%q: no error", args)
		}
	}
}

// TestWait: --wait ends when nothing is left to do and not in the moment before
// anything has begun, and bears with a node that restarts.
func TestWait(t *testing.T) {
	idle, moved := overview(&report.Member{Wish: "drained", Replicas: 2}, ""), overview(&report.Member{Wish: "drained"}, "")
	busy := overview(&report.Member{Wish: "leaving", Replicas: 1}, "")
	busy.Shards = []report.Shard{{Shard: "shard-1", Replicas: []report.Replica{{Node: "c", Change: "leaving"}}}}
	leads := overview(&report.Member{Wish: "drained", Leads: 1, Replicas: 2}, "b is down")
	gone := overview(nil, "")
	for _, c := range []struct {
		progress  progress
		overviews []*report.Overview
		want      string
	}{
		{drainProgress, []*report.Overview{leads, idle, busy, nil, busy, moved}, `1 leadership and 2 replicas left; waiting: b is down
0 leaderships and 2 replicas left
0 leaderships and 1 replica left
was cut short
0 leaderships and 1 replica left
0 leaderships and 0 replicas left
done
`},
		{drainProgress, []*report.Overview{idle}, "0 leaderships and 2 replicas left\ndone\n"},
		{removeProgress, []*report.Overview{busy, {}, {}, {}, {}, busy, gone}, // the node that is asked has a new disk
			"1 replica left\nthe node has not joined a cluster yet\n1 replica left\nremoved\ndone\n"},
		{removeProgress, []*report.Overview{idle, busy, gone}, "2 replicas left\n1 replica left\nremoved\ndone\n"},
	} {
		s := &scripted{t: t, overviews: c.overviews}
		a := apiAt(s.start())
		var out logtest.Buffer
		if err := a.await(t.Context(), &out, "c", c.progress); err != nil {
			t.Error(err)
		}
		lines := strings.SplitAfter(out.String(), "\n")
		for i, line := range lines {
			if strings.Contains(line, "was cut short") {
				lines[i] = "was cut short\n"
			}
		}
		if got := strings.Join(lines, ""); got != c.want {
			t.Errorf("got\n%s\nwant\n%s", got, c.want)
		}
	}
	s := &scripted{t: t, overviews: []*report.Overview{nil}}
	a := apiAt(s.start())
	if err := a.await(t.Context(), &logtest.Buffer{}, "c", drainProgress); !errors.As(err, new(unreachableError)) {
		t.Errorf("a node that is silent for good: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := a.await(ctx, &logtest.Buffer{}, "c", drainProgress); err == nil || !strings.Contains(err.Error(), "shoal cluster undrain c") {
		t.Errorf("interrupted: %v", err)
	}
}

// TestWaitForCancelled: --wait ends with an error if another operator lets the node serve again. The node that is
// asked may hear of the command a moment later.
func TestWaitForCancelled(t *testing.T) {
	serves := overview(&report.Member{Replicas: 2}, "")
	for name, progress := range map[string]progress{"drained": drainProgress, "leaving": removeProgress} {
		busy := overview(&report.Member{Wish: name, Leads: 1, Replicas: 1}, "")
		s := &scripted{t: t, overviews: []*report.Overview{serves, serves, busy, serves}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var out logtest.Buffer
		err := apiAt(s.start()).await(ctx, &out, "c", progress)
		if err == nil || !strings.Contains(err.Error(), "cancelled") || strings.Contains(out.String(), "done") {
			t.Errorf("%s: %v\n%s", name, err, &out)
		}
	}
}

func TestAPIErrors(t *testing.T) {
	const addr = "127.0.0.1:1" // nobody listens there
	short := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(short, []byte("secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ args, want string }{
		{"--http-addr " + addr, "no answer from " + addr},
		{"--http-addr a%zz", "want host:port"},
		{"--http-addr " + addr + " --http-token-file " + short, "want at least 16"},
		{"--http-addr " + addr + " --http-token-file " + short + "x", "no such file"},
	} {
		_, err := shoal(t.Context(), nil, append([]string{"cluster", "members"}, strings.Fields(c.args)...)...)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v; want %q", c.args, err, c.want)
		}
	}
}

// TestCursorInShell: a client that chooses its name cannot add a command to the one that continues a list.
func TestCursorInShell(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	l := listCommand[report.Session]{write: writeClients}
	if err := l.print(&out, report.Page[report.Session]{Next: "1:$(reboot)"}); err != nil || !strings.HasSuffix(out.String(), "--cursor '1:$(reboot)'\n") {
		t.Errorf("%v\n%s", err, &out)
	}
}
