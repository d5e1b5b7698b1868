//test:package slow

package devices

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/test/logtest"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/report"
)

// world is a cluster of registries with one clock. The test acts for their brokers.
type world struct {
	t        *testing.T
	now      time.Time
	maxBytes int
	dirs     map[string]string
	up       map[string]*Registry
	mute     string // a node that is up and does not answer
	sessions []report.Session
	users    *directory.Users
	log      logtest.Buffer
}

func newWorld(t *testing.T, maxBytes int) *world {
	return &world{t: t, now: time.Unix(1_800_000_000, 0), maxBytes: maxBytes, dirs: map[string]string{}, up: map[string]*Registry{}}
}

// start starts a node. If it runs, that is a crash and a restart.
func (w *world) start(node string) *Registry {
	if w.dirs[node] == "" {
		w.dirs[node] = w.t.TempDir()
	}
	w.up[node] = Open(Config{
		Node: node, DataDir: w.dirs[node], MaxBytes: w.maxBytes, Log: slog.New(slog.NewTextHandler(&w.log, nil)),
		Now: func() time.Time { return w.now }, Cluster: w, Peers: worldPeers{w, node}, ReportActivity: func(time.Duration) {},
		Place: func() (int, int) { return slices.Index(slices.Sorted(maps.Keys(w.up)), node), len(w.up) },
	})
	return w.up[node]
}

func (w *world) pass(d time.Duration) { w.now = w.now.Add(d) }

func (w *world) Users() *directory.Users { return cmp.Or(w.users, directory.NoUsers()) }

func (w *world) Sessions(context.Context, report.SessionQuery) (report.Page[report.Session], error) {
	return report.Page[report.Session]{Items: w.sessions}, nil
}

type worldPeers struct {
	w    *world
	node string
}

func (p worldPeers) Up() ([]string, error) {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p.w.up)), func(node string) bool { return node == p.node }), nil
}

func (p worldPeers) Changes(_ context.Context, node string, q ChangesQuery) (Changes, error) {
	if node == p.w.mute {
		return Changes{}, errors.New("no answer")
	}
	return p.w.up[node].Changes(q), nil
}

func (p worldPeers) Announce(_ context.Context, node string) error {
	return p.w.up[node].FetchFrom(p.node)
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// save returns the size of the file.
func (w *world) save(r *Registry) int {
	defer r.hurry()()
	w.must(r.save(w.t.Context(), false))
	info, err := os.Stat(r.file.path)
	w.must(err)
	return int(info.Size())
}

// list reads all pages.
func (w *world) list(r *Registry, q Query) (all []Device) {
	for q.Limit = 1500; ; {
		page, err := r.List(w.t.Context(), q)
		w.must(err)
		if all, q.Cursor = append(all, page.Items...), page.Next; q.Cursor == "" {
			return all
		}
	}
}

func (w *world) expect(r *Registry, q Query, want string) {
	w.t.Helper()
	var got []string
	for _, d := range w.list(r, q) {
		got = append(got, d.Client+":"+d.State)
	}
	if strings.Join(got, " ") != want {
		w.t.Fatalf("%s lists %q, want %q", r.config.Node, got, want)
	}
}

func connect(r *Registry, client string) bool {
	return r.Connected(broker.Login{Client: client, User: client, Address: netip.AddrFrom4([4]byte{10, 0, 0, 1})})
}

var onePublish = broker.Activity{Published: 1}

// visit connects, publishes and disconnects.
func visit(r *Registry, client string) {
	if connect(r, client) {
		r.Disconnected(client, "gone", onePublish)
	}
}
