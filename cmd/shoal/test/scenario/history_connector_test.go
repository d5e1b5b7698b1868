package scenario_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

// listingTarget lists the payloads that it gets, and fails the test if one has two ids.
type listingTarget struct {
	t        *testing.T
	mu       sync.Mutex
	payloads []string
	ids      map[string]string
}

func (*listingTarget) Check(context.Context) error { return nil }
func (*listingTarget) Position() (uint64, bool)    { return 0, false }
func (*listingTarget) Close()                      {}

func (l *listingTarget) Open(context.Context, target.Source) (target.Writer, error) { return l, nil }

func (l *listingTarget) Write(_ context.Context, batch []target.Message) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range batch {
		payload, id := string(m.Payload), m.ID(target.Source{})+m.Received.String()
		if was, has := l.ids[payload]; has && was != id {
			l.t.Errorf("%q was %s, and is %s", payload, was, id)
		}
		l.payloads, l.ids[payload] = append(l.payloads, payload), id
	}
	return nil
}

func (l *listingTarget) expect(want string) {
	l.t.Helper()
	time.Sleep(5 * time.Second)
	l.mu.Lock()
	defer l.mu.Unlock()
	if got := runsOf(slices.Clone(l.payloads)); got != want {
		l.t.Fatalf("the target has got %q, want %q", got, want)
	}
	l.payloads = nil
}

// TestConnectorReadsHistory: it starts in the past, writes a range again, and says so when its history has gone.
func TestConnectorReadsHistory(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, p := startHistory(t, 1, "--shards=3")
		m, to := newMeter(p, "t/a", 20), &listingTarget{t: t, ids: map[string]string{}}
		var times []string
		for range 4 {
			times = append(times, time.Now().UTC().Format(time.RFC3339Nano))
			time.Sleep(time.Second)
			m.publish(50)
			newMeter(p, "t/left-out", 20).publish(5)
			time.Sleep(time.Minute)
		}
		d := connector.Definition{Name: "archive", Topics: []string{"t/#"}, Excluded: []string{"t/left-out"}, History: "h", Start: times[1], KindName: "test", Kind: connector.Writing{Target: to}}
		p.Connectors().Define([]connector.Definition{d})
		to.expect("50-199")
		m.publish(10)
		to.expect("200-209")

		expectOutput(t, p, "writes again", "connector", "rewind", "archive", "--since="+times[2], "--until="+times[3])
		to.expect("100-149")
		d.Hash++
		p.Connectors().Define([]connector.Definition{d})
		to.expect("")
		describe(t, p).ask(200, "POST", "/api/v1/connector/rewind", `{"name": "archive", "since": "`+times[3]+`"}`, nil)
		to.expect("150-209")
		if out, _ := shoal(p, "connector", "show", "archive"); !strings.Contains(out, "h, with 0 messages not looked at yet\n") || !strings.Contains(out, " t/#\n") {
			t.Error(out)
		}

		expectOutput(t, p, "", "history", "remove", "h", "--force")
		time.Sleep(time.Minute)
		expectFailure(t, p, "there is no history h", "health")
		expectOutput(t, p, "", "history", "add", "h", "--topic=t/#")
		m.publish(10)
		to.expect("210-219")
	})
}

// TestConnectorNeedsItsTopicsInTheHistory: it is a problem if one of its filters can match nothing, also after a change
// of the history.
func TestConnectorNeedsItsTopicsInTheHistory(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, p := startHistory(t, 1, "--shards=1")
		to := connector.Writing{Target: &listingTarget{t: t}}
		p.Connectors().Define([]connector.Definition{{Name: "archive", Topics: []string{"energy/#", "+/a"}, History: "h", KindName: "test", Kind: to}})
		time.Sleep(5 * time.Second)
		expectListed(t, p, "connector_degraded", health.Warning, "no new message of energy/#, which history h does not keep")
		expectOutput(t, p, "only those topics of +/a", "connector", "show", "archive")

		expectOutput(t, p, "", "history", "change", "h", "--topic=t/#", "--topic=energy/#")
		time.Sleep(15 * time.Second)
		expectListed(t, p, "connector_degraded", "", "")

		expectOutput(t, p, "", "history", "change", "h", "--topic=t/b")
		time.Sleep(15 * time.Second)
		expectListed(t, p, "connector_degraded", health.Warning, "no new message of energy/#, +/a,")
	})
}
