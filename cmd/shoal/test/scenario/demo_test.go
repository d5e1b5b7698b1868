package scenario_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/plant"
)

// startDemo runs shoal demo, fifty times as fast as in real time, until stop is called or the test ends.
func startDemo(t *testing.T, d *node) (stop func()) {
	ctx, cancel := context.WithCancel(d.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if out, err := clitest.Run(ctx, rootCommand(), nil, "demo", "--interval=20ms"); err != nil {
			t.Errorf("demo: %v\n%s", err, out)
		}
	})
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return stop
}

// awaitStates waits until the retained states of so many presses are "offline", and the others have one too.
func awaitStates(t *testing.T, d *node, offline int) {
	t.Helper()
	eventually(t, "the states of the presses", func() bool {
		out, err := shoal(d, "sub", "-t", "plant/+/+/state", "-v", "-C", "6")
		return err == nil && strings.Count(out, `/state {"state":"`) == plant.Presses && strings.Count(out, "offline") == offline
	})
}

// TestDemoBehavesLikeDevices: the historian's queue fills while it is away, a banned press comes back after the
// ban, and presses that stop are offline.
func TestDemoBehavesLikeDevices(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		d := startNode(t)
		stop := startDemo(t, d)
		api := describe(t, d)
		await := func(client string, is func(report.Session) bool) {
			t.Helper()
			eventually(t, client, func() bool {
				var page report.Page[report.Session]
				api.ask(200, "GET", "/api/v1/sessions?client="+client, "", &page)
				return slices.ContainsFunc(page.Items, is)
			})
		}
		await("demo-historian", func(s report.Session) bool { return s.Node == "" && s.Queued > 0 })
		await("demo-press-2", func(s report.Session) bool { return s.Node != "" })
		api.ask(200, "POST", "/api/v1/bans", `{"client": "demo-press-2", "seconds": 3600}`, nil)
		await("demo-press-2", func(s report.Session) bool { return s.Node == "" })
		api.ask(200, "DELETE", "/api/v1/bans?client=demo-press-2", "", nil)
		await("demo-press-2", func(s report.Session) bool { return s.Node != "" })
		awaitStates(t, d, 0)
		stop()
		awaitStates(t, d, plant.Presses)
	})
}
