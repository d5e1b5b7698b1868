package scenario_test

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/logtest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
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

// TestHealthOfAPersistentSessionThatBlocks: health says that publishers wait, and does not speak of losses.
func TestHealthOfAPersistentSessionThatBlocks(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--queue-overflow=block", "--max-queued-messages=50")
		leaveSubscribed(p, "app", "plant/#")
		leaveSubscribed(p, "other", "office/#")
		g := newGateway(p, packet.V5, "plant/1", mqtttest.ID("backend"))
		g.fill(t, 200)
		g.Write(&packet.Publish{Topic: []byte("office/1"), Payload: []byte("1"), QoS: 1, PacketID: 65_000})
		time.Sleep(15 * time.Second)
		problem := findProblem(t, p, "queue_full")
		expectTexts(t, problem.Summary, `Publishers wait for client "app".`)
		expectTexts(t, problem.Action, `"backend"`, "when-stopped: refuse")
	})
}

// TestExplainCountsOnlyAPartOfALongQueue: it does not read the files, so it must not give its count as that of all messages.
func TestExplainCountsOnlyAPartOfALongQueue(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, littleDisk)
		leaveSubscribed(p, "app", "plant/#")
		g := newGateway(p, packet.V5, "plant/1")
		g.size = 60_000
		g.fill(t, 1000)
		expectOutput(t, p, `or more messages of "plant/1" wait`, "explain", "--client=app", "--topic=plant/1")
	})
}

// TestHealthNamesABridgeAtTheLimitForRetainedMessages: its later messages wait too, and arrive after the command that health names.
func TestHealthNamesABridgeAtTheLimitForRetainedMessages(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, "--join=")
		c.Machine(0).Flags = []string{"--shards=1", "--max-retained-messages=20"}
		c.AddMachine().Flags = []string{"--bootstrap-expect=1"}
		c.Start()
		site, cloud, dir := c.Process(0), c.Process(1), t.TempDir()
		servertest.WriteFiles(t, dir, map[string]string{"bridge.yaml": fmt.Sprintf(
			"connectors: [{name: cloud, mqtt: {url: 'mqtt://%s', in: [{topic: down/#}]}}]", cloud.Machine.Host.Addr(servertest.MQTTPort))})
		expectOutput(t, site, "", "connector", "add", "cloud", "--no-check", "--file", dir+"/bridge.yaml")
		app := listenTo(site, "down/command", 1, mqtttest.ID("app"), mqtttest.KeepAlive(0))
		time.Sleep(5 * time.Second)
		g := newGateway(cloud, packet.V5, "")
		g.topic, g.retain = func(i int) string { return fmt.Sprint("down/state/", i) }, true
		g.expectAll(t, 22)
		time.Sleep(5 * time.Second)
		expectOutput(t, cloud, "", "pub", "-L", "mqtt://"+cloud.MQTTAddr()+"/down/command", "-q", "1", "-m", "stop")
		time.Sleep(2 * time.Minute)

		problem := findProblem(t, site, "limit_reached")
		expectTexts(t, problem.Summary, "max-retained-messages", "incoming messages of connector cloud wait")
		expectTexts(t, problem.Action, "shoal retained delete")
		if !slices.Contains(problem.Affected, health.Party{Kind: "connector", Name: "cloud"}) {
			t.Errorf("it affects %v", problem.Affected)
		}
		expectOutput(t, site, "", "retained", "delete", "down/state/#")
		time.Sleep(10 * time.Second)
		app.ExpectPublish("down/command", "stop")
		expectProblems(t, site)
	})
}

// startCommand runs a command until it ends or p does. out has its standard output and error.
func startCommand(p *node, in io.Reader, args ...string) (out *logtest.Buffer, ended <-chan error) {
	root, result := rootCommand(), make(chan error, 1)
	out = &logtest.Buffer{}
	root.SetArgs(args)
	root.SetIn(in)
	root.SetOut(out)
	root.SetErr(out)
	go func() { result <- root.ExecuteContext(p.Context()) }()
	return out, result
}

// TestPubSaysThatItWaits: once, and also while it waits for its next line. A steady flow of messages is no wait.
func TestPubSaysThatItWaits(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--queue-overflow=block", "--max-queued-messages=5")
		leaveSubscribed(p, "app", "full")
		leaveSubscribed(p, "other", "free")
		listenTo(p, "flow", 0)
		newGateway(p, packet.V5, "full").fill(t, 50)
		for _, c := range []struct {
			topic string
			args  []string
			notes int
		}{{"full", []string{"-m=x"}, 1}, {"full", []string{"-l", "-V=311"}, 1}, {"full", []string{"-m=x", "--quiet"}, 0}, {"free", []string{"-l"}, 0},
			{"flow", []string{"-m=x", "--repeat=200", "--repeat-delay=0.1"}, 0}} {
			in, lines := io.Pipe()
			defer lines.Close()
			go fmt.Fprintln(lines, "x")
			out, _ := startCommand(p, in, append([]string{"pub", "-q=1", "-L", "mqtt://" + p.MQTTAddr() + "/" + c.topic}, c.args...)...)
			for range 2 {
				time.Sleep(7 * time.Second)
				if got := out.String(); strings.Count(got, "\n") != c.notes || strings.Count(got, "shoal health") != c.notes {
					t.Errorf("%s %q: %q", c.topic, c.args, got)
				}
			}
		}
	})
}

// TestRejectedPublisherIsNotSaidToBeTold: with MQTT 3 it gets an ordinary PUBACK.
func TestRejectedPublisherIsNotSaidToBeTold(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--queue-overflow=reject", "--max-queued-messages=5")
		leaveSubscribed(p, "app", "plant/#")
		trace, _ := startCommand(p, nil, "trace", "--client=app", "--http-addr="+p.HTTPAddr())
		time.Sleep(time.Second)
		newGateway(p, packet.V311, "plant/1").expectAll(t, 10)
		time.Sleep(5 * time.Second)
		explained, _ := shoal(p, "explain", "--client=app", "--topic=plant/1")
		for name, out := range map[string]string{"explain": explained, "trace": trace.String(), "log": p.Log.String()} {
			out = strings.Join(strings.Fields(out), " ")
			if !strings.Contains(out, "the new message was rejected") || strings.Contains(out, "was told") || strings.Contains(out, "is told") {
				t.Errorf("%s: %s", name, out)
			}
		}
	})
}
