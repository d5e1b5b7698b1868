package scenario_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

// findProblem returns the problem of a kind that health lists.
func findProblem(t *testing.T, p *node, kind string) health.Problem {
	t.Helper()
	out, err := shoal(p, "health", "-o", "json")
	var r health.Report
	if json.Unmarshal([]byte(out), &r) != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, problem := range r.Problems {
		if problem.Kind == kind {
			return problem
		}
	}
	t.Fatalf("health lacks %s:\n%s", kind, out)
	return health.Problem{}
}

// TestHealthNamesTheCommandThatFreesPublishers runs the last command of the problem, for one session and for a fleet.
func TestHealthNamesTheCommandThatFreesPublishers(t *testing.T) {
	for name, sessions := range map[string]int{"one": 1, "fleet": 20} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				p := startNode(t, littleMemory)
				for i := range sessions {
					listenTo(p, "plant/#", 1, mqtttest.ID("app"+strings.Repeat("x", i)), mqtttest.Expiry(86400)).Disconnect()
				}
				time.Sleep(10 * time.Minute)
				g := newGateway(p, packet.V311, "plant/1")
				g.fill(t, 5000)
				problem := expectProblems(t, p, "critical publishers_stopped "+findProblem(t, p, "publishers_stopped").Affected[0].Name).Problems[0]
				expectTexts(t, problem.Summary, `client "app`, "offline for 10 minutes", "max-total-queued-messages")
				commands := strings.Split(problem.Action, "`")
				if _, err := shoal(p, strings.Fields(commands[len(commands)-2])[1:]...); err != nil {
					t.Fatalf("%s: %v", problem.Action, err)
				}
				g.expectAll(t, 100)
			})
		})
	}
}

func TestHealthTellsOfAStopDaysAhead(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--shards=1", "--max-backlog-bytes=1GiB")
		listenTo(p, "plant/#", 1, mqtttest.ID("app"), mqtttest.Expiry(1<<30)).Disconnect()
		g := newGateway(p, packet.V311, "plant/1")
		g.size = 10_000
		g.expectAll(t, 4000) // the queue continues in files
		for severity, span := range []time.Duration{20 * time.Minute, 45 * time.Minute} {
			for began := time.Now(); time.Since(began) < span; time.Sleep(4 * time.Second) {
				g.expectAll(t, 1)
			}
			problem := findProblem(t, p, "queue_filling")
			expectTexts(t, problem.Summary, "in about 3 days", `client "app"`, "has been offline for", "publishers will then wait")
			expectTexts(t, problem.Action, "shoal session limit app --queue-overflow drop-oldest", "shoal session delete app")
			if want := []health.Severity{health.Notice, health.Warning}[severity]; problem.Severity != want {
				t.Errorf("it is a %s, want a %s", problem.Severity, want)
			}
		}
	})
}

func TestHealthOfACleanSessionThatBlocks(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--queue-overflow=block")
		viewer := p.Dial(packet.V311)
		viewer.Connect(mqtttest.ID("viewer"), mqtttest.KeepAlive(0))
		viewer.Subscribe("plant/#", 1)
		g := newGateway(p, packet.V311, "plant/1")
		g.size = 10
		for waiting := 0; waiting == 0; { // then it has waited for ten seconds
			_, _, waiting = g.offer(100)
		}
		expectTexts(t, findProblem(t, p, "publishers_stopped").Action, "shoal session delete viewer")
	})
}

// TestHealthNamesTheLargestQueue: on disk that is not the one with the most messages.
func TestHealthNamesTheLargestQueue(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, littleDisk, refusing(t))
		for _, name := range []string{"large", "long"} {
			listenTo(p, name, 1, persistent(name)...).Disconnect()
		}
		g := newGateway(p, packet.V5, "large")
		g.size = 10_000
		g.fill(t, 500)
		g.topic, g.size = func(int) string { return "long" }, 100
		g.fill(t, 10_000)
		problem := findProblem(t, p, "publishers_stopped")
		if expectTexts(t, problem.Action, "shoal session delete large"); len(problem.Affected) != 2 {
			t.Errorf("it affects %v", problem.Affected)
		}
		expectOutput(t, p, `The full queue of "long" stops`, "explain", "--topic", "long")
	})
}
