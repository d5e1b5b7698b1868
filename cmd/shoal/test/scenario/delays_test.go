package scenario_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/nodecmd"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/explain"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// keepWriting writes a packet at each interval, until stop closes the connection.
func keepWriting(c *mqtttest.Client, interval time.Duration, p packet.Packet) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var writer sync.WaitGroup
	writer.Go(func() {
		for ctx.Err() == nil && c.Send(p) == nil {
			time.Sleep(interval)
		}
	})
	return func() {
		cancel()
		c.Close()
		writer.Wait()
	}
}

func expectExplained(t *testing.T, p *node, want explain.Reason, text string, args ...string) {
	t.Helper()
	var x explain.Explanation
	out, err := shoal(p, append([]string{"explain", "-o", "json"}, args...)...)
	if json.Unmarshal([]byte(out), &x) != nil || x.Reason != want || !strings.Contains(x.Verdict+x.Todo, text) {
		t.Fatalf("explain %q: %v\n%s\nwant %s with %q", args, err, out, want, text)
	}
}

// startWithGroups starts nodes with these limits, which have users of the cluster.
func startWithGroups(t *testing.T, nodes int, limits string) *servertest.Cluster {
	return servertest.NewCluster(t, servertest.Options{Founders: nodes, Flags: []string{"--shards=1"}, Config: "authentication: [{cluster: {}}]\nlimits: " + limits}).Start()
}

func changeUser(p *node, args ...string) (string, error) {
	cmd := nodecmd.User()
	cmd.SetErr(io.Discard)
	return clitest.Run(p.Context(), cmd, nil, append(args, fmt.Sprint("--http-addr=127.0.0.1:", servertest.HTTPPort))...)
}

// addGateway adds the user gw to the group devices, and returns its login.
func addGateway(p *node) mqtttest.Option {
	secret, err := changeUser(p, "add", "gw", "--group=devices")
	must(err)
	return func(c *packet.Connect) {
		c.ClientID, c.KeepAlive, c.HasUsername, c.Username, c.HasPassword, c.Password = "gw-1", 0, true, "gw", true, []byte(strings.TrimSpace(secret))
	}
}

// TestGatewayAtItsRateLimit: all tools show it at once. Health waits for most of a minute, also across reconnects, and its cure works.
func TestGatewayAtItsRateLimit(t *testing.T) {
	skipIfShort(t)
	const devices = "devices: {publish-rate: 1000, publish-bytes-rate: 64KiB}"
	for name, groups := range map[string]string{"with gateways": devices + ", gateways: {publish-bytes-rate: 16MiB}", "without": devices} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				c := startWithGroups(t, 3, "{groups: {"+groups+"}}")
				p := c.Process(0)
				login := addGateway(p)
				send := func() (stop func()) { // 100 kB a second
					gw := c.Process(1).Dial(packet.V311)
					gw.Connect(login)
					return keepWriting(gw, 100*time.Millisecond, &packet.Publish{Topic: []byte("devices/gw/oven"), Payload: make([]byte, 10_000)})
				}
				reader := p.Dial(packet.V311)
				reader.Connect(mqtttest.ID("screen"), mqtttest.KeepAlive(0))
				stop := send()
				time.Sleep(4 * time.Second)
				reader.Subscribe("devices/gw/oven", 0)
				time.Sleep(time.Second)
				const limit = `publish-bytes-rate: 64KiB for all clients of user "gw"`
				expectOutput(t, p, limit, "client", "show", "gw-1")
				expectOutput(t, p, limit, "top", "--interval=100ms")
				for _, args := range [][]string{{"--client=gw-1"}, {"--topic=devices/gw/oven"}, {"--client=gw-1", "--topic=devices/gw/oven"}, {"--client=screen", "--topic=devices/gw/oven"}} {
					expectExplained(t, p, explain.RateLimited, limit, args...)
				}
				reader.Close()
				time.Sleep(15 * time.Second)
				stop()
				for range 8 { // that was a burst
					expectProblems(t, p)
					time.Sleep(10 * time.Second)
				}
				expectExplained(t, p, explain.SessionEnded, "", "--client=gw-1")

				for range 3 {
					stop()
					stop = send()
					time.Sleep(18 * time.Second)
				}
				expectExplained(t, p, explain.RateLimited, limit, "--client=gw-1")
				x := expectProblems(t, p, "warning rate_limited gw-1").Problems[0]
				expectTexts(t, x.Summary+x.Action, limit, "limits.groups.devices", "reconnect")
				if strings.Contains(x.Action, "gateways") != (name == "with gateways") {
					t.Errorf("the cure is %q", x.Action)
				}
				if stop(); name == "with gateways" {
					_, err := changeUser(p, "set", "gw", "--add-group", "gateways", "--remove-group", "devices")
					must(err)
					defer send()()
					time.Sleep(time.Minute)
					expectProblems(t, p)
					if out, err := shoal(p, "client", "show", "gw-1"); err != nil || strings.Contains(out, "is held back") {
						t.Errorf("%v\n%s", err, out)
					}
				}
			})
		})
	}
}

// TestRateLimitOfUserWithChangingIdentifiers: no connection lasts for more than 7 s.
func TestRateLimitOfUserWithChangingIdentifiers(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		p := startWithGroups(t, 1, "{groups: {devices: {publish-bytes-rate: 64KiB}}}").Process(0)
		login := addGateway(p)
		for i := range 9 {
			if i == 3 {
				expectProblems(t, p)
			}
			gw := p.Dial(packet.V311)
			gw.Connect(login, mqtttest.ID(fmt.Sprint("gw-", i)))
			stop := keepWriting(gw, 100*time.Millisecond, &packet.Publish{Topic: []byte("devices/gw/oven"), Payload: make([]byte, 7_500)})
			time.Sleep(7 * time.Second)
			stop()
		}
		time.Sleep(11 * time.Second)
		out, _ := shoal(p, "health")
		expectTexts(t, out, "A rate limit has held back", `user "gw"`, "other Client Identifiers")
		time.Sleep(time.Minute)
		expectProblems(t, p)
	})
}

// TestExplainNamesWhatHoldsAClientBack has the limits that delay or refuse, and let the connection live.
func TestExplainNamesWhatHoldsAClientBack(t *testing.T) {
	message := &packet.Publish{Topic: []byte("t"), Payload: []byte("12345678")}
	flood := func(p packet.Packet) func(*node, *mqtttest.Client) {
		return func(_ *node, c *mqtttest.Client) {
			for range 100 {
				c.Write(p)
			}
		}
	}
	publish := func(count int, qos packet.QoS, retain bool) func(*node, *mqtttest.Client) {
		return func(p *node, c *mqtttest.Client) {
			leaveSubscribed(p, "app", "t/#")
			for i := range count {
				c.Write(&packet.Publish{Topic: fmt.Append(nil, "t/", i), Payload: []byte("1"), QoS: qos, PacketID: c.NextID(), Retain: retain})
				time.Sleep(100 * time.Millisecond)
			}
		}
	}
	for name, tc := range map[string]struct {
		config string
		act    func(*node, *mqtttest.Client)
		want   explain.Reason
		text   string
	}{
		"publish-rate":       {"limits: {client: {publish-rate: 5, publish-bytes-rate: 1MiB}}", flood(message), explain.RateLimited, "publish-rate: 5 for each client"},
		"publish-bytes-rate": {"limits: {client: {publish-rate: 50, publish-bytes-rate: 20}}", flood(message), explain.RateLimited, "raise publish-bytes-rate under limits.client"},
		"request-rate":       {"limits: {client: {request-rate: 2}}", flood(&packet.Pingreq{}), explain.RateLimited, "request-rate: 2"},
		"block":              {"max-queued-messages: 5\nqueue-overflow: block", publish(20, 1, false), explain.HeldBack, `the full queue of "app"`},
		"reject":             {"max-queued-messages: 5\nqueue-overflow: reject", publish(20, 1, false), explain.PublishRefused, "queue of a subscriber is full"},
		"retained":           {"max-retained-messages: 2", publish(5, 1, true), explain.PublishRefused, "retained message"},
		"receive-maximum":    {"limits: {client: {receive-maximum: 3}}", publish(3, 2, false), explain.HeldBack, "receive-maximum"},
		"max-payload-bytes":  {"limits: {client: {max-payload-bytes: 4}}", flood(message), explain.PublisherDenied, "max-payload-bytes"},
		"memory": {"memory-limit: 512MiB", func(p *node, c *mqtttest.Client) {
			p.Machine.UsedBytes.Store(410 << 20)
			time.Sleep(time.Second)
			for range 10 {
				c.Write(&packet.Publish{Topic: []byte("t"), Payload: make([]byte, 40_000), QoS: 1, PacketID: c.NextID()})
			}
		}, explain.HeldBack, "memory-limit"},
		"disk": {"", func(p *node, c *mqtttest.Client) {
			leaveSubscribed(p, "app", "t")
			p.Machine.Disk.Fill()
			time.Sleep(10 * time.Second)
			c.Write(&packet.Publish{Topic: []byte("t"), QoS: 1, PacketID: 1})
		}, explain.HeldBack, "disk space"},
		"slow reader": {"", func(p *node, c *mqtttest.Client) {
			c.Subscribe("t", 1)
			newMeter(p, "t", 500_000).publish(16)
		}, explain.HeldBack, "its own reading"},
		"no limit": {"limits: {client: {publish-rate: 500}}", flood(message), explain.Connected, ""},
	} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				p := servertest.NewCluster(t, servertest.Options{Founders: 1, Flags: []string{"--shards=1"}, Config: tc.config}).Start().Process(0)
				c := p.Dial(packet.V5)
				c.Connect(mqtttest.ID("slow"), mqtttest.KeepAlive(0))
				tc.act(p, c)
				time.Sleep(2 * time.Second)
				expectExplained(t, p, tc.want, tc.text, "--client=slow")
			})
		})
	}
}

// TestConnectionsShareTheRateOfTheirUser: a load generator with one user is one problem. A quiet client of that user is not named.
func TestConnectionsShareTheRateOfTheirUser(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		p := startWithGroups(t, 1, "{groups: {devices: {publish-rate: 1000, publish-bytes-rate: 64KiB}}}").Process(0)
		login := addGateway(p)
		for i := range 21 {
			c, interval := p.Dial(packet.V311), 50*time.Millisecond
			c.Connect(login, mqtttest.ID(fmt.Sprint("load-", i)))
			if i == 20 {
				interval = 10 * time.Second
			}
			defer keepWriting(c, interval, &packet.Publish{Topic: []byte("devices/gw/load"), Payload: make([]byte, 256)})()
		}
		time.Sleep(50 * time.Second)
		expectOutput(t, p, "and at least 1", "top", "--interval=100ms")
		out, _ := shoal(p, "health")
		expectTexts(t, out, "rate limit has held back", "and 19 more", `64KiB for all clients of user "gw"`)
	})
}
