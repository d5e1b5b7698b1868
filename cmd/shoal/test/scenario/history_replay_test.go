package scenario_test

import (
	"encoding/json"
	"fmt"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// replayArgs returns the command line that replays the last day of the history h, unless more says otherwise.
func replayArgs(client string, more ...string) []string {
	if !slices.ContainsFunc(more, func(arg string) bool {
		return strings.HasPrefix(arg, "--since") || arg == "--status" || arg == "--cancel"
	}) {
		more = append(more, "--since=1d")
	}
	return append([]string{"history", "replay", "h", "--to=" + client}, more...)
}

func replayOf(p *node, client string) (r histories.Replay) {
	_, body := p.Get("/api/v1/history/replay?client=" + url.QueryEscape(client))
	must(json.Unmarshal([]byte(body), &r))
	return r
}

// followInBackground runs a replay's command. The result waits for all that it has printed, and its error.
func followInBackground(p *node, args []string) func() (string, error) {
	root, out, done := rootCommand(), new(strings.Builder), make(chan error, 1)
	root.SetOut(out)
	root.SetErr(out)
	root.SetArgs(append(args, fmt.Sprint("--http-addr=127.0.0.1:", servertest.HTTPPort)))
	go func() { done <- root.ExecuteContext(p.Context()) }()
	time.Sleep(time.Second)
	return func() (string, error) {
		err := <-done
		return out.String(), err
	}
}

// connectApp resumes a persistent session, and subscribes with a QoS.
func connectApp(p *node, v packet.Version, client string, qos packet.QoS, filters ...string) *mqtttest.Client {
	options := []mqtttest.Option{mqtttest.ID(client), mqtttest.Resume()}
	if v == packet.V5 {
		options = append(options, mqtttest.Expiry(3600), mqtttest.ReceiveMaximum(10))
	}
	c := connectReader(p, v, options...)
	for _, filter := range filters {
		c.Subscribe(filter, qos)
	}
	return c
}

// takePayloads reads so many messages.
func takePayloads(t *testing.T, c *mqtttest.Client, count int) (payloads []string) {
	t.Helper()
	for len(payloads) < count {
		p, err := c.Receive(time.Minute)
		if err != nil {
			t.Fatalf("after %q: %v", runsOf(payloads), err)
		}
		if m, ok := p.(*packet.Publish); ok {
			payloads = append(payloads, string(m.Payload))
		}
	}
	return payloads
}

func payloadsOf(list []*packet.Publish) (payloads []string) {
	for _, m := range list {
		payloads = append(payloads, string(m.Payload))
	}
	return payloads
}

func timeFlag(name string) string {
	time.Sleep(time.Second)
	defer time.Sleep(time.Second)
	return "--" + name + "=" + time.Now().UTC().Format(time.RFC3339Nano)
}

// TestReplayToOneSession: an ordinary application of each version and QoS gets the range in order, from files and from memory,
// and nobody else gets anything.
func TestReplayToOneSession(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c, p := startHistory(t, 3, "--shards=3")
		m := newMeter(p, "t/a", 20)
		m.publish(50)
		since := timeFlag("since")
		m.publish(200)
		time.Sleep(untilCheckpoint)
		newMeter(p, "t/unsubscribed", 20).publish(7)
		newMeter(p, "t/unasked", 20).publish(9)
		m.publish(100)
		until := timeFlag("until")
		m.publish(50)
		clean, other := connectReader(p, packet.V5), connectApp(p, packet.V5, "other", 1, "t/#")
		clean.Subscribe("t/#", 1)
		for i := range 6 {
			client, qos := fmt.Sprint("app-", i), packet.QoS(i%3)
			app := connectApp(c.Process(i%3), []packet.Version{packet.V311, packet.V5}[i/3], client, qos, "t/a", "t/unasked")
			wait := followInBackground(p, replayArgs(client, since, until, "--topic=t/a", "--topic=t/unsubscribed"))
			for _, got := range expectRuns(t, app, "50-349") {
				if string(got.Topic) != "t/a" || got.QoS != qos {
					t.Fatalf("%s gets %s", client, mqtttest.Describe(got))
				}
			}
			if out, err := wait(); err != nil || !strings.Contains(out, ": done\n300 messages queued") || !strings.Contains(out, "7 messages matched none") {
				t.Errorf("%v\n%s", err, out)
			}
			if s := sessionDetails(p, client); len(s.Filters) != 2 || s.Subscriptions != 2 || s.Queued+s.Dropped > 0 {
				t.Errorf("%+v", s)
			}
		}
		expectRuns(t, clean, "")
		expectRuns(t, other, "")
		expectStored(t, p, "0-399", "--topic=t/a")
	})
}

// TestReplayKeepsMessagesAsTheyWere: but for RETAIN. Expired ones stay out, the options of subscriptions apply, and the old
// values follow the newer ones.
func TestReplayKeepsMessagesAsTheyWere(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, p := startHistory(t, 1)
		device, app := connectReader(p, packet.V5), connectApp(p, packet.V5, "app", 0)
		own := packet.MessageProperties{UserProperties: []packet.UserProperty{{Key: "ts", Value: "mine"}}}
		for i, m := range []*packet.Publish{
			{QoS: 1, Retain: true, Forward: own.AppendForward(nil)}, {QoS: 1, HasExpiry: true, MessageExpiry: 10}, {QoS: 1, HasExpiry: true, MessageExpiry: 1000}, {},
		} {
			m.Topic, m.Payload, m.PacketID = []byte("t/a"), fmt.Appendf(nil, "%08d", i), uint16(m.QoS)*device.NextID()
			device.Write(m)
		}
		app.Publish("t/a", "00000099", 1)
		until := timeFlag("until")
		time.Sleep(time.Minute)
		app.SubscribeWith(packet.Subscribe{SubscriptionID: 7, Subscriptions: []packet.Subscription{{Filter: "t/#", QoS: 1, RetainAsPublished: true, NoLocal: true, RetainHandling: 2}}})
		device.Write(&packet.Publish{Topic: []byte("t/a"), Payload: []byte("00000050"), QoS: 1, PacketID: device.NextID(), Retain: true})
		expectRuns(t, app, "50-50")

		expectOutput(t, p, ": done\n3 messages queued", replayArgs("app", until)...)
		first := app.ExpectPublish("t/a", "00000000")
		properties, err := packet.ParseForward(first.Forward)
		if first.Retain || err != nil || len(properties.UserProperties) != 3 || properties.UserProperties[0] != own.UserProperties[0] ||
			properties.UserProperties[1].Key != "history-time" || !slices.Equal(first.SubscriptionIDs, []uint32{7}) {
			t.Errorf("%s with %+v", mqtttest.Describe(first), properties)
		}
		if left := app.ExpectPublish("t/a", "00000002").MessageExpiry; left == 0 || left > 940 {
			t.Errorf("it expires in %d s", left)
		}
		expectRuns(t, app, "3-3")
		late := connectReader(p, packet.V5)
		late.Subscribe("t/#", 1)
		expectRuns(t, late, "50-50")
	})
}

// TestReplayObeysTheRules: the application needs no right to the history, and a topic that it never could get is no loss.
func TestReplayObeysTheRules(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		f := startFactory(t, 1)
		f.run("history add h --topic=t/#")
		f.run("rule add --group=line allow publish t/#")
		f.run("rule add --group=apps deny subscribe t/secret")
		f.run("rule add --group=apps allow subscribe t/#")
		sensor := f.connect("sensor")
		for i, topic := range []string{"t/secret", "t/a", "t/secret", "t/b"} {
			sensor.Publish(topic, fmt.Sprintf("%08d", i), 1)
		}
		app := f.connect("app")
		app.Subscribe("t/#", 1)
		f.run("history replay h --since=1d --to=app-1")
		expectRuns(t, app, "1-1 3-3")
		f.expectQueue(0, 0)

		f.run("rule add --group=apps --position=1 deny subscribe t/a")
		time.Sleep(5 * time.Second)
		f.run("history replay h --since=1d --to=app-1")
		expectRuns(t, app, "3-3")
		f.expectQueue(0, 0)
	})
}

// TestReplayNeverFillsTheQueue: live messages find room beside it, and it waits while the application is offline.
func TestReplayNeverFillsTheQueue(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--max-queued-messages=40")
		expectOutput(t, p, "", "history", "add", "h", "--topic=t/#")
		m := newMeter(p, "t/a", 20)
		m.publish(1000)
		leaveSubscribed(p, "app", "t/#")
		expectOutput(t, p, ": waiting\n0 messages queued; at most 1000 to go; it waits until", replayArgs("app")...)
		time.Sleep(10 * time.Minute)
		if s := sessionDetails(p, "app"); s.Queued > 0 || s.Subscriptions != 1 {
			t.Errorf("%+v", s)
		}
		app := connectApp(p, packet.V311, "app", 0)
		got := takePayloads(t, app, 100)
		time.Sleep(5 * time.Second)
		if r := replayOf(p, "app"); r.State != "running" || r.QueueLength == 0 || r.QueueLength > 5 || r.Queued != 100+r.QueueLength || *r.Remaining != 1000-r.Queued {
			t.Errorf("%+v", r)
		}
		m.publish(35)
		got = append(got, payloadsOf(untilQuiet(app))...)
		isLive := func(payload string) bool { return payload >= "00001000" }
		if old := runsOf(slices.DeleteFunc(slices.Clone(got), isLive)); old != "0-999" || len(got) != 1035 || isLive(got[1034]) {
			t.Errorf("the application gets %s", runsOf(got))
		}
		if s := sessionDetails(p, "app"); s.Dropped > 0 || replayOf(p, "app").State != "done" {
			t.Errorf("%+v", s)
		}
	})
}

// TestReplayStaysWithOneMember: neither its absence nor the end of its session passes a replayed message on.
func TestReplayStaysWithOneMember(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, p := startHistory(t, 1)
		newMeter(p, "t/a", 20).publish(300)
		app, other := connectApp(p, packet.V5, "app", 1, "$share/g/t/#"), connectApp(p, packet.V5, "other", 1, "$share/g/t/#")
		expectOutput(t, p, "goes on in the cluster", replayArgs("app", "--detach")...)
		time.Sleep(time.Minute)
		app.Close()
		time.Sleep(time.Minute)
		app = connectApp(p, packet.V5, "app", 1)
		expectRuns(t, app, "0-299")

		expectOutput(t, p, "goes on in the cluster", replayArgs("app", "--detach")...)
		if time.Sleep(time.Second); sessionDetails(p, "app").Queued == 0 {
			t.Fatal("nothing is queued")
		}
		expectOutput(t, p, "", "session", "delete", "app")
		time.Sleep(time.Minute)
		expectRuns(t, other, "")
	})
}

// TestReplayOutlastsLeaders kills the leader of the history's shard, and then that of the session's. The command goes on too.
func TestReplayOutlastsLeaders(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c, p := startHistory(t, 3, "--shards=3")
		newMeter(p, "t/a", 20).publish(900)
		time.Sleep(untilCheckpoint)
		leaderOf := func(shard string) *servertest.Machine {
			for _, s := range p.Node().Overview(t.Context()).Shards {
				if s.Shard == shard {
					return c.Machines()[slices.IndexFunc(c.Machines(), func(m *servertest.Machine) bool { return m.Name == s.Leader })]
				}
			}
			panic("no " + shard)
		}
		client, ofHistory := "app", leaderOf(historyStatus(p).Shard)
		for leaveSubscribed(p, client, "t/#"); leaderOf(sessionDetails(p, client).Shard) == ofHistory; leaveSubscribed(p, client, "t/#") {
			client += "+"
		}
		ofSession := leaderOf(sessionDetails(p, client).Shard)
		p = c.Processes()[slices.IndexFunc(c.Processes(), func(p *node) bool { return p.Machine != ofHistory && p.Machine != ofSession })]
		app := connectApp(p, packet.V5, client, 2, "t/#")
		wait := followInBackground(p, replayArgs(client))
		var got []string
		for _, m := range []*servertest.Machine{ofHistory, ofSession} {
			got = append(got, takePayloads(t, app, 100)...)
			if r := replayOf(p, client); r.Queued > uint64(len(got)+150) || m == ofSession && leaderOf(sessionDetails(p, client).Shard) != m {
				t.Fatalf("the kill of %v would not be in the middle: %+v", m, r)
			}
			m.Kill()
			got = append(got, takePayloads(t, app, 200)...)
			if _, err := m.Start(); err != nil {
				t.Fatal(err)
			}
			c.AwaitReady()
			time.Sleep(10 * time.Second)
		}
		if got = append(got, payloadsOf(untilQuiet(app))...); runsOf(got) != "0-899" {
			t.Errorf("the application gets %s", runsOf(got))
		}
		if out, err := wait(); err != nil || !strings.Contains(out, " to go\n") || !strings.Contains(out, ": done\n900 messages queued") {
			t.Errorf("%v\n%s", err, out)
		}
	})
}

// publishSlowly gives each of so many messages a time of its own.
func publishSlowly(m *meter, count int) {
	for range count {
		m.publish(1)
		time.Sleep(10 * time.Millisecond)
	}
}

var beginAgain = regexp.MustCompile(`begin again with (--since \S+ --until \S+)`)

// TestReplaySaysWhereToBeginAgain: after it is cancelled, and after a Clean Start has discarded it with the queue.
func TestReplaySaysWhereToBeginAgain(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, p := startHistory(t, 1)
		publishSlowly(newMeter(p, "t/a", 20), 400)
		app := connectApp(p, packet.V5, "app", 1, "t/#")
		expectFailure(t, p, "has had no replay", replayArgs("app", "--status")...)
		wait := followInBackground(p, replayArgs("app"))
		expectFailure(t, p, "has not ended", replayArgs("app")...)
		second := connectApp(p, packet.V5, "second", 1, "t/#")
		expectOutput(t, p, "", replayArgs("second", "--detach")...)
		expectRuns(t, second, "0-399")
		expectFailure(t, p, "is of history h, not of g", "history", "replay", "g", "--to=app", "--cancel")
		expectOutput(t, p, ": cancelled\n", replayArgs("app", "--cancel")...)
		expectFailure(t, p, "is under way", replayArgs("app", "--cancel")...)
		out, err := wait()
		flags := beginAgain.FindStringSubmatch(out)
		if err == nil || flags == nil {
			t.Fatalf("%v\n%s", err, out)
		}
		last := replayOf(p, "app").Queued - 1
		expectRuns(t, app, fmt.Sprint("0-", last))

		wait = followInBackground(p, replayArgs("app", strings.Fields(flags[1])...))
		var got []string
		for range 4 {
			got = append(got, takePayloads(t, app, 50)...)
			time.Sleep(3 * time.Second)
		}
		if runsOf(got) != fmt.Sprint(last, "-", last+199) {
			t.Fatalf("after %d come %s", last, runsOf(got))
		}
		app = connectReader(p, packet.V5, mqtttest.ID("app"), mqtttest.Expiry(3600))
		app.Subscribe("t/#", 1)
		expectRuns(t, app, "")
		if out, err = wait(); err == nil || !beginAgain.MatchString(err.Error()) {
			t.Fatalf("%v\n%s", err, out)
		}
		expectOutput(t, p, "", replayArgs("app", append(strings.Fields(beginAgain.FindStringSubmatch(err.Error())[1]), "--detach")...)...)
		rest := payloadsOf(untilQuiet(app))
		if first, _ := strconv.ParseUint(rest[0][:8], 10, 64); first <= last || first > last+200 || runsOf(rest) != fmt.Sprint(first, "-399") {
			t.Errorf("the application had %s, and gets %s", runsOf(got), runsOf(rest))
		}
	})
}

// TestReplayWaitsForASubscription: an application may unsubscribe before it subscribes.
func TestReplayWaitsForASubscription(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, p := startHistory(t, 1)
		newMeter(p, "t/a", 20).publish(300)
		app := connectApp(p, packet.V5, "app", 1, "t/#")
		expectOutput(t, p, "", replayArgs("app", "--detach")...)
		time.Sleep(time.Second)
		app.Write(&packet.Unsubscribe{PacketID: app.NextID(), Filters: []string{"t/#"}})
		got := payloadsOf(untilQuiet(app))
		expectOutput(t, p, ": waiting\n", replayArgs("app", "--status")...)
		app.Write(&packet.Subscribe{PacketID: app.NextID(), Subscriptions: []packet.Subscription{{Filter: "t/+", QoS: 1}}})
		if got = append(got, payloadsOf(untilQuiet(app))...); runsOf(got) != "0-299" {
			t.Errorf("the application gets %s", runsOf(got))
		}
	})
}

// TestReplaySaysWhatItMisses: retention or the removal of the history makes it incomplete. The session has lost nothing by that.
func TestReplaySaysWhatItMisses(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, p := startHistory(t, 1)
		expectOutput(t, p, "", "history", "change", "h", "--max-age=10m")
		m := newMeter(p, "t/a", 20)
		m.publish(100)
		time.Sleep(4 * time.Minute)
		since := timeFlag("since")
		m.publish(100)
		time.Sleep(4 * time.Minute)
		m.publish(300)
		leaveSubscribed(p, "app", "t/#")
		expectOutput(t, p, "waiting", replayArgs("app", since)...)
		time.Sleep(4 * time.Minute)
		expectOutput(t, p, "at most 400 to go", replayArgs("app", "--status")...) // what has gone was before the range
		time.Sleep(4 * time.Minute)
		expectFailure(t, p, "incomplete: up to 100 messages", replayArgs("app", "--status")...)
		app := connectApp(p, packet.V5, "app", 1)
		expectRuns(t, app, "200-499")
		if r := replayOf(p, "app"); r.State != "done" || r.Missed != 100 {
			t.Errorf("%+v", r)
		}

		wait := followInBackground(p, replayArgs("app", since))
		expectOutput(t, p, "", "history", "remove", "h", "--force")
		got := len(untilQuiet(app))
		if out, err := wait(); err == nil || !strings.Contains(err.Error(), fmt.Sprint("incomplete: up to ", 300-got, " messages")) {
			t.Errorf("after %d messages: %v\n%s", got, err, out)
		}
		if s := sessionDetails(p, "app"); s.Dropped > 0 {
			t.Errorf("%+v", s)
		}
	})
}

// TestReplayMovesWithItsSession: through a restart, to new shards, and through a backup without histories.
func TestReplayMovesWithItsSession(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, p := startHistory(t, 1, "--shards=1")
		newMeter(p, "t/a", 20).publish(300)
		var clients []string
		for i := range 6 {
			client := fmt.Sprint("app-", i)
			app := connectApp(p, packet.V5, client, 1, "t/#")
			expectOutput(t, p, "", replayArgs(client, "--detach")...)
			takePayloads(t, app, 100)
			time.Sleep(time.Second)
			app.Close()
			clients = append(clients, client)
		}
		time.Sleep(untilCheckpoint)
		p = restart(t, p)
		expectOutput(t, p, "", "cluster", "shards", "--count=4", "--force", "--wait")
		if !slices.ContainsFunc(clients[:3], func(c string) bool { return sessionDetails(p, c).Shard != historyStatus(p).Shard }) {
			t.Fatal("no session has moved")
		}
		for _, client := range clients[:3] {
			expectReadings(t, p, client, 100, 300)
		}
		file := filepath.Join(t.TempDir(), "backup")
		expectOutput(t, p, "", "backup", "--histories=false", file)
		p = restoreTiny(t, file, "--shards=2")
		for _, client := range clients[3:] {
			expectReadings(t, p, client, 100, 300)
			expectOutput(t, p, ": done\n300 messages queued", replayArgs(client, "--status")...)
		}
	})
}

// TestReplayInATenant: its client gets its own messages, with its names, from the time when the tenant was added.
func TestReplayInATenant(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := startWithTenantListeners(t, 1, "")
		p := c.Process(0)
		expectOutput(t, p, "", "history", "add", "h", "--topic=#")
		newMeter(p, "acme/t/former", 20).publish(3)
		time.Sleep(time.Second)
		c.AddTenants("acme", "globex")
		connectAt(p, globexPort).Publish("t/a", "00000007", 1)
		connectAt(p, acmePort).Publish("t/a", "00000009", 1)
		app := connectAt(p, acmePort, mqtttest.ID("app"), mqtttest.Expiry(3600), mqtttest.KeepAlive(0))
		app.Subscribe("#", 1)
		expectFailure(t, p, "no persistent session", replayArgs("app")...)
		expectFailure(t, p, "no persistent session", replayArgs("app", "--tenant=globex")...)
		for _, args := range [][]string{replayArgs("app", "--tenant=acme", "--topic=t/#"), replayArgs("app", "--tenant=acme"), replayArgs("$tenant/acme/app")} {
			expectOutput(t, p, ": done\n1 message queued", args...)
			if got := expectRuns(t, app, "9-9")[0]; string(got.Topic) != "t/a" {
				t.Errorf("%q: %s", args, mqtttest.Describe(got))
			}
		}
	})
}

// TestReplayRefusals: what could not work is refused.
func TestReplayRefusals(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--shards=1")
		expectOutput(t, p, "", "history", "add", "h", "--topic=t/#")
		newMeter(p, "t/a", 20).publish(5)
		leaveSubscribed(p, "app", "t/+")
		expectFailure(t, p, "has had no replay", replayArgs("app", "--cancel")...)
		connectReader(p, packet.V311, mqtttest.ID("clean")).Subscribe("t/#", 1)
		leaveSubscribed(p, "reader", "$history/h/latest/t/#")
		for want, args := range map[string][]string{
			`"clean" has no persistent session`: replayArgs("clean"),
			`"none" has no persistent session`:  replayArgs("none"),
			`"reader" subscribes to none`:       replayArgs("reader"),
			`"app" subscribes to none`:          replayArgs("app", "--topic=t/a/b"),
			"no unexpired message":              replayArgs("app", "--topic=t/b"),
			"in this range":                     replayArgs("app", "--since=2h", "--until=1h"),
			"--topic: ":                         replayArgs("app", "--topic=#/a"),
			"--to is missing":                   replayArgs(""),
			"each go alone":                     replayArgs("app", "--cancel", "--topic=t/a"),
			"--since: is missing":               {"history", "replay", "h", "--to=app"},
			`there is no history "g"`:           {"history", "replay", "g", "--to=app", "--since=1d"},
		} {
			expectFailure(t, p, want, args...)
		}
		expectOutput(t, p, "waiting", replayArgs("app")...)
		expectReadings(t, p, "app", 0, 5)
	})
}

// askReplays needs the history h with a message of kept/#.
func (d *described) askReplays(p *node) {
	d.t.Helper()
	leaveSubscribed(p, "repaired", "kept/#")
	const start = `{"name": "h", "client": "repaired", "topics": ["kept/+"], "since": "1999-01-01T00:00:00Z"}`
	d.ask(200, "GET", "/api/v1/history/replay?client=repaired", "", nil)
	d.ask(200, "POST", "/api/v1/history/replay", start, nil)
	d.ask(409, "POST", "/api/v1/history/replay", start, nil)
	d.ask(400, "POST", "/api/v1/history/replay", `{"name": "h", "client": "repaired"}`, nil)
	d.ask(200, "POST", "/api/v1/history/replay/cancel", `{"client": "repaired"}`, nil)
	d.ask(404, "GET", "/api/v1/history/replay?client=nobody", "", nil)
	d.ask(400, "GET", "/api/v1/history/replay", "", nil)
	d.ask(200, "DELETE", "/api/v1/sessions?client=repaired", "", nil)
}
