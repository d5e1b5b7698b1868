package scenario_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

const (
	backEndHost worldtest.Host = 90
	// backEndCache and backEndGrace are those of startWithBackEnd.
	backEndCache = 10 * time.Second
	backEndGrace = time.Minute
)

// backEnd is a team's own service: a server of net/http, which allows everything until it is told otherwise.
type backEnd struct {
	c     *servertest.Cluster
	stack *worldtest.Stack
	delay atomic.Int64 // of answers about topics

	mu sync.Mutex
	// answers are by "ACTION TOPIC", or "login USER". A number is a status, and a json.RawMessage the whole body.
	answers map[string]any
	asked   map[string]int
	// badEvery, if not 0, is the number of replicas that take turns. One of them answers 404 about all topics.
	badEvery int
}

func (b *backEnd) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var q struct{ Username, Action, Topic string }
	_ = json.NewDecoder(r.Body).Decode(&q)
	question := "login " + q.Username
	if r.URL.Path == "/acl" {
		question = q.Action + " " + q.Topic
		worldtest.Pause(r.Context(), time.Duration(b.delay.Load()))
		if strings.HasPrefix(q.Topic, "hangs/") {
			worldtest.Pause(r.Context(), time.Minute)
		}
	}
	b.mu.Lock()
	answer, isSet := b.answers[question]
	if all, ok := b.answers[r.URL.Path]; ok {
		answer = all
	} else if !isSet {
		answer = "allow"
	}
	if b.badEvery > 0 && r.URL.Path == "/acl" && b.asked["/acl"]%b.badEvery == 0 {
		answer = http.StatusNotFound
	}
	b.asked[question]++
	b.asked[r.URL.Path]++
	b.mu.Unlock()
	if status, ok := answer.(int); ok {
		w.WriteHeader(status)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	if body, ok := answer.(json.RawMessage); ok {
		_, _ = w.Write(body)
		return
	}
	fmt.Fprintf(w, `{"result": %q, "is_superuser": %t}`, answer, q.Username == "root")
}

// set sets the answer to a question, or to all at a path. nil takes that back.
func (b *backEnd) set(question string, answer any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.answers[question] = answer; answer == nil {
		delete(b.answers, question)
	}
}

func (b *backEnd) count(question string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.asked[question]
}

// serveOn starts a server on the machine backEndHost. Kill of the result ends it.
func serveOn(t *testing.T, c *servertest.Cluster, h http.Handler) *worldtest.Stack {
	stack := c.Net.Stack(backEndHost)
	l, err := stack.Listen(backEndHost.Addr(80))
	must(err)
	server := &http.Server{Handler: h}
	go server.Serve(l)
	t.Cleanup(func() { server.Close() })
	return stack
}

func (b *backEnd) start(t *testing.T) { b.stack = serveOn(t, b.c, b) }

func startWithBackEnd(t *testing.T, nodes int, flags ...string) (*backEnd, []*node) {
	return startWithBackEndAnd(t, nodes, "", flags...)
}

// startWithBackEndAnd takes further lines of the configuration.
func startWithBackEndAnd(t *testing.T, nodes int, more string, flags ...string) (*backEnd, []*node) {
	config := more + fmt.Sprintf(`
authentication:
- http:
    url: http://%[1]s/login
    authorization:
      url: http://%[1]s/acl
      body: {username: "${username}", action: "${action}", topic: "${topic}", qos: "${qos}"}
      cache: %s
      grace: %s
`, backEndHost.Addr(80), backEndCache, backEndGrace)
	b := &backEnd{c: newCluster(t, nodes, append(flags, "--config="+tempFile(t, config))...), answers: map[string]any{}, asked: map[string]int{}}
	b.start(t)
	return b, startAll(b.c)
}

func deviceLogin(name string, more ...mqtttest.Option) []mqtttest.Option {
	return append(more, mqtttest.ID(name), servertest.LoginAs(name))
}

func connectDevice(p *node, v packet.Version, name string, more ...mqtttest.Option) *mqtttest.Client {
	c := p.Dial(v)
	c.AutoAck = true
	c.Connect(deviceLogin(name, more...)...)
	return c
}

func healthOf(p *node) string {
	_, body := p.Get("/api/v1/health")
	return body
}

// TestBackEndDecidesTopics: only allow and 204 allow, both the service and the ACL must, and explain names the answer.
func TestBackEndDecidesTopics(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		b, nodes := startWithBackEnd(t, 1, "--acl-rules="+tempFile(t, "default: allow\nrules:\n- {deny: [publish, subscribe], topics: [acl]}"))
		p := nodes[0]
		expectOutput(t, p, "history h keeps", "history", "add", "h", "--topic=t/#")
		c := connectDevice(p, packet.V5, "c")
		for name, answer := range map[string]any{"allow": "allow", "204": 204, "deny": "deny", "ignore": "ignore", "403": 403, "acl": "allow"} {
			b.set("publish "+name, answer)
			b.set("subscribe "+name, answer)
			want := packet.CodeNotAuthorized
			if name == "allow" || name == "204" {
				want = packet.CodeSuccess
			}
			c.Write(&packet.Publish{Topic: []byte(name), QoS: 1, PacketID: 1})
			c.ExpectAck(packet.TypePuback, 1, want)
			codes := c.SubscribeAll(packet.Subscription{Filter: name}, packet.Subscription{Filter: "$share/g/" + name})
			if codes[0] != want || codes[1] != want {
				t.Errorf("%s: SUBACK %v", name, codes)
			}
			will := func(p *packet.Connect) { p.Will = &packet.Will{Topic: name} }
			if ack := p.Dial(packet.V5).TryConnect(deviceLogin("w"+name, will)...); ack.Code.Failed() != (name == "acl") {
				t.Errorf("%s: CONNACK %s for a Will", name, ack.Code)
			}
		}
		expectOutput(t, p, "the HTTP back end has answered ignore", "explain", "--client=c", "--topic=ignore")
		connectDevice(p, packet.V5, "app").Publish("t/1", "old", 1)
		b.set("subscribe t/secret", "deny")
		if codes := c.SubscribeAll(packet.Subscription{Filter: "$stream/h/t/secret"}, packet.Subscription{Filter: "$history/h/earliest/t/+"}); !codes[0].Failed() || codes[1].Failed() {
			t.Errorf("histories: %v", codes)
		}
		c.ExpectPublish("$history/h/earliest/t/1", "old")
		absent := connectDevice(p, packet.V5, "absent", keepsSession)
		absent.Subscribe("$stream/h/t/2", 1)
		absent.Disconnect()
		c.Unsubscribe("$history/h/earliest/t/+")
		c.Publish("t/2", "at QoS 0", 0)
		time.Sleep(time.Second)
		connectDevice(p, packet.V5, "absent", keepsSession).ExpectPublish("t/2", "at QoS 0")
		b.set("subscribe $history/h", "deny")
		if codes := connectDevice(p, packet.V5, "d").SubscribeAll(packet.Subscription{Filter: "$stream/h"}); !codes[0].Failed() {
			t.Errorf("a history that is denied: %v", codes)
		}
		connectDevice(p, packet.V5, "root").Publish("deny", "a superuser is not asked about", 1)
	})
}

// TestBackEndFailureIsNoDenial: a packet that the service has not decided is never acknowledged, nor is one behind it.
func TestBackEndFailureIsNoDenial(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		b, nodes := startWithBackEnd(t, 1)
		p := nodes[0]
		all := connectDevice(p, packet.V311, "root")
		all.Subscribe("#", 1)
		for _, failure := range []any{500, 401, 429, "maybe"} {
			b.set("publish new", failure)
			b.set("subscribe new", failure)
			c := connectDevice(p, packet.V311, "c")
			c.Write(&packet.Publish{Topic: []byte("new"), QoS: 1, PacketID: 1}, &packet.Publish{Topic: []byte("behind"), QoS: 1, PacketID: 2})
			c.ExpectClosed()
			c = connectDevice(p, packet.V311, "c")
			c.Write(&packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: "other"}, {Filter: "new"}}})
			c.ExpectClosed()
			will := func(p *packet.Connect) { p.Will = &packet.Will{Topic: "new"} }
			if ack := p.Dial(packet.V5).TryConnect(deviceLogin("c", will)...); ack.Code != packet.CodeServerUnavailable {
				t.Errorf("%v: CONNACK %s", failure, ack.Code)
			}
		}
		all.ExpectNothing()

		b.set("publish once-denied", "deny")
		steady, listener, denied := connectDevice(p, packet.V311, "steady"), connectDevice(p, packet.V5, "listener"), connectDevice(p, packet.V311, "denied")
		listener.Subscribe("t", 1)
		denied.Publish("once-denied", "", 1)
		steady.Publish("t", "x", 1)
		listener.ExpectPublish("t", "x")
		b.stack.Kill()
		for end := time.Now().Add(backEndCache + backEndGrace - time.Second); time.Now().Before(end); time.Sleep(time.Second) {
			steady.Publish("t", "x", 1)
			listener.ExpectPublish("t", "x")
		}
		if got := healthOf(p); !strings.Contains(got, "back end for topics at "+backEndHost.Addr(80)+" fails") || !strings.Contains(got, "refused") {
			t.Errorf("health: %s", got)
		}
		denied.Write(&packet.Publish{Topic: []byte("once-denied"), QoS: 1, PacketID: 9})
		denied.ExpectClosed()
		time.Sleep(3 * time.Second)
		steady.Write(&packet.Publish{Topic: []byte("t"), QoS: 1, PacketID: 9})
		steady.ExpectClosed()
		listener.ExpectDisconnect(packet.CodeServerBusy)
	})
}

// TestBackEndIsSlow: at a miss only that connection's packets wait, in order. Who has its answer does not wait at all, and
// causes one request in each time of the cache.
func TestBackEndIsSlow(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		b, nodes := startWithBackEnd(t, 1)
		steady, c, app := connectDevice(nodes[0], packet.V5, "steady"), connectDevice(nodes[0], packet.V5, "c"), connectDevice(nodes[0], packet.V5, "root")
		app.Subscribe("t/#", 1)
		steady.Publish("steady", "", 1)
		c.Publish("t/known", "0", 1)
		app.ExpectPublish("t/known", "0")
		b.delay.Store(int64(3 * time.Second))
		began := time.Now()
		c.Write(&packet.Publish{Topic: []byte("t/new"), Payload: []byte("1")}, &packet.Publish{Topic: []byte("t/known"), Payload: []byte("2")})
		c.ExpectNothing()
		if steady.Publish("steady", "", 1); time.Since(began) > 100*time.Millisecond {
			t.Errorf("PINGREQ and another client have waited for %s", time.Since(began))
		}
		c.Write(&packet.Disconnect{})
		c.Close()
		app.ExpectPublish("t/new", "1")
		app.ExpectPublish("t/known", "2")
		for range 60 {
			time.Sleep(time.Second)
			began := time.Now()
			if steady.Publish("steady", "", 1); time.Since(began) > 100*time.Millisecond {
				t.Fatalf("a steady client has waited for %s", time.Since(began))
			}
		}
		if n := b.count("publish steady"); n < 5 || n > 7 {
			t.Errorf("%d requests in 63 s", n)
		}
	})
}

// TestBackEndHangsForSome: clients whose requests hang leave room for the first request of another one.
func TestBackEndHangsForSome(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, nodes := startWithBackEnd(t, 1)
		for i := range 30 {
			c := connectDevice(nodes[0], packet.V5, fmt.Sprint("c", i))
			for n := range 20 {
				c.Write(&packet.Publish{Topic: fmt.Append(nil, "hangs/", n), QoS: 1, PacketID: uint16(n + 1)})
			}
		}
		time.Sleep(time.Second)
		began := time.Now()
		if connectDevice(nodes[0], packet.V5, "healthy").Publish("t", "", 1); time.Since(began) > 500*time.Millisecond {
			t.Errorf("it has waited for %s", time.Since(began))
		}
	})
}

// TestBackEndChangesItsMind: a right ends with the cached answer, also for a subscription and for a client that seldom publishes.
// The queue of a session waits, and a Shared Subscription goes on with its other members.
func TestBackEndChangesItsMind(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		b, nodes := startWithBackEnd(t, 1)
		p := nodes[0]
		app, other := connectDevice(p, packet.V5, "root"), p.Dial(packet.V5)
		clean, durable, member := connectDevice(p, packet.V5, "clean"), connectDevice(p, packet.V5, "durable", keepsSession), connectDevice(p, packet.V5, "member")
		other.Connect(mqtttest.ID("other"), servertest.LoginAs("root"))
		clean.Subscribe("t/#", 1)
		durable.Subscribe("t/#", 1)
		member.Subscribe("$share/g/t/#", 1)
		other.Subscribe("$share/g/t/#", 1)
		clean.Publish("door", "", 1)
		b.set("subscribe t/#", "deny")
		b.set("publish door", "deny")
		time.Sleep(backEndCache + 1100*time.Millisecond)
		b.delay.Store(int64(700 * time.Millisecond))
		clean.Write(&packet.Publish{Topic: []byte("door"), QoS: 1, PacketID: 7})
		clean.ExpectAck(packet.TypePuback, 7, packet.CodeNotAuthorized)
		b.delay.Store(0)
		for i := range 4 {
			app.Publish("t/1", fmt.Sprint(i), 1)
			other.ExpectPublish("t/1", fmt.Sprint(i))
		}
		time.Sleep(time.Second)
		for _, c := range []*mqtttest.Client{clean, durable, member} {
			c.ExpectNothing()
		}
		expectOutput(t, p, "Allow its subscription in your HTTP back end", "explain", "--client=durable", "--topic=t/1")
		durable.Disconnect()
		durable = connectDevice(p, packet.V5, "durable", keepsSession)
		durable.ExpectNothing()
		b.set("subscribe t/#", nil)
		time.Sleep(backEndCache + 2*time.Second)
		for i := range 4 {
			durable.ExpectPublish("t/1", fmt.Sprint(i))
		}
	})
}

// TestBackEndAndResumedSession: its stored filters are asked before CONNACK, and an outage leaves it as it is.
func TestBackEndAndResumedSession(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		b, nodes := startWithBackEnd(t, 3)
		expectOutput(t, nodes[0], "history h keeps", "history", "add", "h", "--topic=h/#")
		app, first := connectDevice(nodes[0], packet.V5, "root"), connectDevice(nodes[1], packet.V5, "c", keepsSession)
		for _, filter := range []string{"t/#", "$share/g/s", "$stream/h/h/+"} {
			first.Subscribe(filter, 1)
		}
		b.set("/acl", 503)
		if ack := nodes[2].Dial(packet.V5).TryConnect(deviceLogin("c", keepsSession)...); ack.Code != packet.CodeServerUnavailable {
			t.Fatalf("CONNACK %s in an outage", ack.Code)
		}
		first.ExpectNothing() // a refusal takes nothing over
		first.Disconnect()
		topics := []string{"t/1", "s", "h/1"}
		for _, name := range topics {
			app.Publish(name, "kept", 1)
		}
		b.set("/acl", nil)
		b.delay.Store(int64(time.Second))
		again := connectDevice(nodes[2], packet.V5, "c", keepsSession)
		for _, name := range topics {
			again.ExpectPublish(name, "kept")
		}
		if n := b.count("subscribe t/#"); n != 3 {
			t.Errorf("%d requests for three connections", n)
		}
	})
}

// TestBackEndAndManyStoredFilters: a CONNECT goes on while answers come, up to connect-timeout, and asks each filter once.
func TestBackEndAndManyStoredFilters(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		const filters = 320
		b, nodes := startWithBackEnd(t, 1)
		first := connectDevice(nodes[0], packet.V5, "c", keepsSession)
		for i := range filters {
			first.Subscribe(fmt.Sprint("t/", i), 1)
		}
		first.Disconnect()
		connectDevice(nodes[0], packet.V5, "root").Publish("t/1", "kept", 1)
		resume := func(delay time.Duration) (*mqtttest.Conn, packet.Code) {
			b.delay.Store(int64(delay))
			nc, err := b.c.Clients.Dial(t.Context(), nodes[0].Machine.Host.Addr(servertest.MQTTPort))
			must(err)
			conn := mqtttest.NewConn(nc, packet.V5)
			t.Cleanup(func() { conn.Close() })
			ack, err := conn.Connect(packet.Connect{ClientID: "c", HasUsername: true, Username: "c", HasSessionExpiry: true, SessionExpiry: 3600}, 3*time.Minute)
			must(err)
			return conn, ack.Code
		}
		conn, code := resume(4 * time.Second) // 80 s in all, which is more than the cache and the grace
		if n := b.count("/acl"); code != packet.CodeSuccess || n != 2*filters {
			t.Fatalf("CONNACK %s after %d requests", code, n-filters)
		}
		if got, err := conn.Receive(mqtttest.Timeout); err != nil {
			t.Fatal(err)
		} else if _, ok := got.(*packet.Publish); !ok {
			t.Fatalf("%v, want PUBLISH", got)
		}
		if got, err := conn.Receive(5 * time.Second); !errors.Is(err, mqtttest.ErrTimeout) {
			t.Fatalf("the connection does not stay: %v, %v", got, err)
		}
		conn.Close()

		b.delay.Store(0)
		again := connectDevice(nodes[0], packet.V5, "c", keepsSession)
		again.ExpectPublish("t/1", "kept")
		for i := range filters {
			again.Subscribe(fmt.Sprint("u/", i), 1)
		}
		again.Disconnect()
		began := time.Now()
		if _, code := resume(4 * time.Second); code != packet.CodeServerUnavailable || time.Since(began).Round(time.Second) != 2*time.Minute {
			t.Errorf("CONNACK %s after %s", code, time.Since(began))
		}
	})
}

// TestBackEndAndUnsubscribedQueue: if no filter covers a queued message, the service is asked about its topic, and the
// queue waits meanwhile, also in an outage.
func TestBackEndAndUnsubscribedQueue(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		b, nodes := startWithBackEnd(t, 1)
		p := nodes[0]
		app, first := connectDevice(p, packet.V5, "root"), p.Dial(packet.V5)
		first.Connect(deviceLogin("c", keepsSession)...)
		topics := []string{"up/a", "up/secret", "revoked/1", "up/a", "kept"}
		for _, filter := range []string{"up/+", "revoked/#", "kept"} {
			first.Subscribe(filter, 1)
		}
		for _, name := range topics {
			app.Publish(name, "x", 1)
			first.ExpectPublish(name, "x")
		}
		first.Unsubscribe("up/+")
		first.Disconnect()
		b.set("subscribe up/a", 503)
		for _, filter := range []string{"up/secret", "revoked/#", "#"} {
			b.set("subscribe "+filter, "deny")
		}
		again := connectDevice(p, packet.V5, "c", keepsSession)
		if codes := again.SubscribeAll(packet.Subscription{Filter: "#"}); !codes[0].Failed() {
			t.Fatalf("SUBACK %v", codes)
		}
		time.Sleep(2 * time.Second)
		again.ExpectNothing()
		b.set("subscribe up/a", nil)
		for _, name := range []string{"up/a", "up/a", "kept"} {
			again.ExpectPublish(name, "x")
		}
		if a, revoked := b.count("subscribe up/a"), b.count("subscribe revoked/1"); a != 2 || revoked != 0 {
			t.Errorf("%d requests about up/a, and %d about a topic of a stored filter", a, revoked)
		}
	})
}

// TestBackEndAndGateway: 1,000 topics are asked side by side, once each, and their messages keep their order.
func TestBackEndAndGateway(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const topics = 1000
		b, nodes := startWithBackEnd(t, 1)
		b.delay.Store(int64(20 * time.Millisecond))
		app, gateway := connectDevice(nodes[0], packet.V311, "root"), connectDevice(nodes[0], packet.V311, "gateway")
		app.Subscribe("#", 1)
		name := func(i int) string { return fmt.Sprintf("plant/north/hall-3/line-12/machine-%04d/temperature", i) }
		for round, most := range []time.Duration{2 * time.Second, 200 * time.Millisecond} {
			began := time.Now()
			for i := range topics {
				gateway.Write(&packet.Publish{Topic: []byte(name(i)), QoS: 1, PacketID: uint16(i + 1)})
			}
			for i := range topics {
				gateway.ExpectAck(packet.TypePuback, uint16(i+1), packet.CodeSuccess)
			}
			took := time.Since(began)
			if t.Logf("round %d: %s", round, took); took > most || b.count("/acl") != topics {
				t.Errorf("round %d: %s, and %d requests", round, took, b.count("/acl"))
			}
			for i := range topics {
				app.ExpectPublish(name(i), "")
			}
		}
	})
}

// TestBackEndAndFailover: 2,000 devices lose their node while the service is down, and come back with cold caches. Each gets
// what was queued for it, and each of its acknowledged messages arrives.
func TestBackEndAndFailover(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const devices = 2000
		b, nodes := startWithBackEnd(t, 3, "--max-queued-messages=10000")
		b.delay.Store(int64(20 * time.Millisecond))
		app := connectDevice(nodes[1], packet.V5, "root", keepsSession)
		app.Subscribe("up/#", 1)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		// each runs a connection for each device, again and again until all of its packets are answered.
		each := func(at func(i int) *node, send func(id string) packet.Packet, answers int) {
			var all sync.WaitGroup
			for i := range devices {
				all.Go(func() {
					for id := fmt.Sprint("d", i); !tryDevice(ctx, b.c, at(i), id, send(id), answers); {
						if !worldtest.Pause(ctx, time.Second) {
							t.Errorf("%s is not served", id)
							return
						}
					}
				})
			}
			all.Wait()
		}
		each(func(int) *node { return nodes[0] }, func(id string) packet.Packet {
			return &packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: "down/" + id, QoS: 1}}}
		}, 1)
		b.set("/acl", 502)
		nodes[0].Machine.Kill()
		for i := range devices {
			app.Write(&packet.Publish{Topic: fmt.Append(nil, "down/d", i), QoS: 1, PacketID: uint16(i + 1)})
		}
		for range devices {
			mqtttest.Expect[*packet.Ack](app)
		}
		before, back := b.count("/acl"), time.Now().Add(5*time.Second)
		time.AfterFunc(time.Until(back), func() {
			t.Logf("%d requests in the outage", b.count("/acl")-before)
			b.set("/acl", nil)
		})
		each(func(i int) *node { return nodes[1+i%2] }, func(id string) packet.Packet {
			return &packet.Publish{Topic: []byte("up/" + id), QoS: 1, PacketID: 1}
		}, 2) // PUBACK, and the queued message
		t.Logf("all are served %s after the service is back", time.Since(back))
		for seen := map[string]bool{}; len(seen) < devices; {
			seen[string(mqtttest.Expect[*packet.Publish](app).Topic)] = true
		}
	})
}

// tryDevice resumes a session of MQTT 3, sends a packet, and reports whether so many packets have come back. It stays connected.
func tryDevice(ctx context.Context, c *servertest.Cluster, at *node, id string, send packet.Packet, answers int) bool {
	nc, err := c.Clients.Dial(ctx, at.Machine.Host.Addr(servertest.MQTTPort))
	if err != nil {
		return false
	}
	conn := mqtttest.NewConn(nc, packet.V311)
	ack, err := conn.Connect(packet.Connect{ClientID: id, HasUsername: true, Username: id}, mqtttest.Timeout)
	ok := err == nil && ack.Code == packet.CodeSuccess && conn.Send(send) == nil
	for ; ok && answers > 0; answers-- {
		_, err := conn.Receive(mqtttest.Timeout)
		ok = err == nil
	}
	if !ok {
		conn.Close()
	}
	return ok
}

// TestBackEndFailuresAreTold: health names a service that is down. One that fails for deleted devices keeps nobody else out,
// although all have one address.
func TestBackEndFailuresAreTold(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		b, nodes := startWithBackEnd(t, 3)
		logIn := func(at int, name string) packet.Code {
			c := nodes[at%3].Dial(packet.V5)
			defer c.Close()
			return c.TryConnect(deviceLogin(name)...).Code
		}
		for second := range 90 {
			for i := range 10 {
				b.set(fmt.Sprint("login deleted", i), 500)
				logIn(second+i, fmt.Sprint("deleted", i))
			}
			if code := logIn(second, fmt.Sprint("known", second)); code != packet.CodeSuccess {
				t.Fatalf("known device %d: %s", second, code)
			}
			time.Sleep(time.Second)
		}
		expectOutput(t, nodes[0], "answers others, but has failed for client \"deleted", "health")
		b.set("/login", 503)
		before := b.count("/login")
		for i := range 700 {
			if code := logIn(i, fmt.Sprint("known", i%90)); code != packet.CodeServerUnavailable {
				t.Fatalf("in an outage: %s", code)
			}
			time.Sleep(100 * time.Millisecond)
		}
		if t.Logf("%d requests for 700 logins", b.count("/login")-before); b.count("/login")-before > 700/3 {
			t.Error("the service is not spared")
		}
		if out, err := shoal(nodes[0], "health"); err == nil || !strings.Contains(out, backEndHost.Addr(80)) || !strings.Contains(out, "503") {
			t.Errorf("health: %v\n%s", err, out)
		}
		b.set("/login", nil)
		for i := range 90 {
			logIn(i, fmt.Sprint("known", i))
			time.Sleep(400 * time.Millisecond)
		}
		if got := healthOf(nodes[0]); strings.Contains(got, "login_service_failing") {
			t.Errorf("health afterwards: %s", got)
		}
	})
}
