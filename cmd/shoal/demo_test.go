package main

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cmd/shoal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/plant"
)

// startDemo runs shoal demo, fifty times as fast as in real time, until stop is called or the test ends.
func startDemo(t *testing.T, d *daemon) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if out, err := shoal(ctx, nil, "demo", "--host="+d.mqtt(), "--interval=20ms"); err != nil {
			t.Errorf("demo: %v\n%s", err, out)
		}
	})
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return stop
}

// awaitStates waits until the retained states of so many presses are "offline", and the others have one too.
func awaitStates(t *testing.T, addr string, offline int) {
	t.Helper()
	eventually(t, "the states of the presses", new(buffer), func() bool {
		out, err := shoal(testContext(t), nil, "sub", "-h", addr, "-t", "plant/+/+/state", "-v", "-C", "6")
		return err == nil && strings.Count(out, `/state {"state":"`) == plant.Presses && strings.Count(out, "offline") == offline
	})
}

// TestDemoBehavesLikeDevices: the historian's queue fills while it is away, a banned press comes back after the
// ban, and presses that stop are offline.
func TestDemoBehavesLikeDevices(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	d, _ := startInside(t, "a", new(atomic.Uint64), "--data-dir="+t.TempDir(), "--gossip-addr=127.0.0.1:0", "--shards=1")
	awaitReady(t, d)
	stop := startDemo(t, d)
	api := describe(t, d.HTTPAddr())
	await := func(client string, is func(cluster.Session) bool) {
		t.Helper()
		eventually(t, client, new(buffer), func() bool {
			var page cluster.Page[cluster.Session]
			api.ask(200, "GET", "/api/v1/sessions?client="+client, "", &page)
			return slices.ContainsFunc(page.Items, is)
		})
	}
	await("demo-historian", func(s cluster.Session) bool { return s.Node == "" && s.Queued > 0 })
	await("demo-press-2", func(s cluster.Session) bool { return s.Node != "" })
	api.ask(200, "POST", "/api/v1/bans", `{"client": "demo-press-2", "seconds": 3600}`, nil)
	await("demo-press-2", func(s cluster.Session) bool { return s.Node == "" })
	api.ask(200, "DELETE", "/api/v1/bans?client=demo-press-2", "", nil)
	await("demo-press-2", func(s cluster.Session) bool { return s.Node != "" })
	awaitStates(t, d.mqtt(), 0)
	stop()
	awaitStates(t, d.mqtt(), plant.Presses)
}

func TestDemoMistakes(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{"-V 311": "MQTT 5", "-q 1": "takes no -q", "--interval 0s": "--interval 0s: want 10ms", "-h ,": "want a host"} {
		if _, err := shoal(testContext(t), nil, strings.Fields("demo "+args)...); !hasCode(err, cli.ExitUsage) || !strings.Contains(err.Error(), want) {
			t.Errorf("demo %s: %v; want %q", args, err, want)
		}
	}
	if _, err := shoal(testContext(t), nil, "demo", "-h", unusedAddr(t)); err == nil || !strings.Contains(err.Error(), "no broker listens there") {
		t.Errorf("without a broker: %v", err)
	}
}
