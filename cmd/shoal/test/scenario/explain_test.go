package scenario_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/explain"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// explainRules are the access rules of the cluster of TestExplain. The cases name their lines.
const explainRules = `default: allow
rules:
- {deny: [subscribe], topics: [secret/#]}
- {deny: [publish], topics: [nobody/#]}
- {deny: [publish], topics: [guarded/#], clients: ["intruder*"]}
- {deny: [connect], clients: ["outlaw*"]}
`

// Clients that connect so often are banned.
const explainOften = 20

const explainLimits = `limits:
  client: {max-queued-messages: 3}
  flapping: {events: 20, within: 1h, for: 1h}
  users:
    ann: {max-connections: 1}
    bob: {max-sessions: 1}
`

// explainCase is a client that gets no message of a topic for a known reason. It has the
// cluster of all cases.
type explainCase struct {
	*testing.T
	nodes []*node // a drops the oldest message of a full queue, b the new one, c tells the publisher
	id    string  // of the client that misses messages, and the first level of its topics
	// published counts the calls of publish.
	published int
	clients   []*mqtttest.Client
}

// play runs a case, and closes its clients. Virtual time has no subtests.
func (x *explainCase) play(name string, seed func(*explainCase) string, want explain.Reason, facts string) {
	failed := x.Failed()
	defer func() {
		if x.Failed() && !failed {
			x.Log("in the case:", name)
		}
	}()
	topic := seed(x)
	x.expect(topic, want, strings.ReplaceAll(facts, "%s", x.id))
	for _, c := range x.clients {
		c.Close()
	}
}

func (x *explainCase) tryConnect(node int, v packet.Version, id string, options ...mqtttest.Option) (*mqtttest.Client, packet.Code) {
	x.Helper()
	c := x.nodes[node].Dial(v)
	x.clients = append(x.clients, c)
	return c, c.TryConnect(append(options, mqtttest.ID(id))...).Code
}

// ban bans a client as an operator.
func (x *explainCase) ban(flags ...string) {
	x.Helper()
	expectOutput(x.T, x.nodes[2], "is banned", append([]string{"ban", "add"}, flags...)...)
}

// connect connects a client that the node must accept.
func (x *explainCase) connect(node int, v packet.Version, id string, options ...mqtttest.Option) *mqtttest.Client {
	x.Helper()
	c, code := x.tryConnect(node, v, id, options...)
	if code.Failed() {
		x.Fatalf("connect %s: %v", id, code)
	}
	return c
}

// client connects a client with the Client Identifier of the case.
func (x *explainCase) client(node int, options ...mqtttest.Option) *mqtttest.Client {
	x.Helper()
	return x.connect(node, packet.V5, x.id, options...)
}

// flap subscribes and leaves until the client is banned.
func (x *explainCase) flap(options ...mqtttest.Option) {
	x.Helper()
	for range 2 * explainOften { // the count falls with time
		c, code := x.tryConnect(0, packet.V5, x.id, options...)
		if code.Failed() {
			return
		}
		c.Subscribe(x.id+"/#", 1)
		c.Disconnect()
	}
	x.Fatalf("%s is not banned", x.id)
}

// away makes a session that has a subscription and no connection.
func (x *explainCase) away(node int, filter string, qos packet.QoS) {
	x.Helper()
	c := x.client(node, mqtttest.Expiry(3600))
	c.Subscribe(filter, qos)
	c.Disconnect()
}

// refused tries to connect, which must fail.
func (x *explainCase) refused(id string, options ...mqtttest.Option) {
	x.Helper()
	if _, code := x.tryConnect(0, packet.V5, id, options...); !code.Failed() {
		x.Fatalf("%s may connect", id)
	}
}

// publish publishes messages as another client, and returns the last Reason Code.
func (x *explainCase) publish(node int, id string, messages ...packet.Publish) (code packet.Code) {
	x.Helper()
	x.published++ // with one identifier it would be banned
	c := x.connect(node, packet.V5, fmt.Sprintf("%s%s.%d", id, x.id, x.published))
	for _, m := range messages {
		if m.Payload == nil {
			m.Payload = []byte("on")
		}
		if m.QoS > 0 {
			m.PacketID = c.NextID()
		}
		if c.Write(&m); m.QoS > 0 {
			code = mqtttest.Expect[*packet.Ack](c).Code
		}
	}
	c.Disconnect()
	return code
}

func message(topic string, qos packet.QoS) packet.Publish {
	return packet.Publish{Topic: []byte(topic), QoS: qos}
}

func asUser(name, password string) mqtttest.Option {
	return func(p *packet.Connect) {
		p.HasUsername, p.Username, p.HasPassword, p.Password = true, name, true, []byte(password)
	}
}

// with subscribes a connected client with options.
func with(c *mqtttest.Client, s packet.Subscription) { c.SubscribeAll(s) }

// share publishes until the second of two members of a Shared Subscription has got the latest message.
// Both acknowledge what they get.
func (x *explainCase) share(first, second *mqtttest.Client) {
	x.Helper()
	got := make(chan *mqtttest.Client, 100)
	for _, c := range []*mqtttest.Client{first, second} {
		c.AutoAck = true
		go func() {
			for { // until the test closes the connection
				p, err := c.Receive(mqtttest.Timeout)
				if err != nil {
					return
				}
				if _, is := p.(*packet.Publish); is {
					got <- c
				}
			}
		}()
	}
	for taker := first; taker == first; {
		x.publish(1, "p", message(x.id+"/a", 1))
		select {
		case taker = <-got:
		case <-time.After(mqtttest.Timeout):
			x.Fatal("nobody gets the message")
		}
	}
}

// explainCases: seed makes the case and returns the topic below the client's own, or a whole one
// if it begins with =. fact is what the verdict must say besides the reason.
var explainCases = []struct {
	name string
	want explain.Reason
	fact string
	seed func(x *explainCase) (topic string)
}{
	{"no subscription at all", explain.NoSubscription, "%s/t", func(x *explainCase) string {
		x.client(0)
		return "t"
	}},
	{"one level differs", explain.NoSubscription, "line2", func(x *explainCase) string {
		x.client(1).Subscribe(x.id+"/line1/state", 1)
		return "line2/state"
	}},
	{"other case", explain.OtherCase, `"Temp"`, func(x *explainCase) string {
		x.client(1).Subscribe(x.id+"/Temp", 1)
		return "temp"
	}},
	{"+ is one level", explain.OtherDepth, "%s/#", func(x *explainCase) string {
		x.client(0).Subscribe(x.id+"/+", 1)
		return "a/b"
	}},
	{"the topic is deeper", explain.OtherDepth, "%s/a/#", func(x *explainCase) string {
		x.away(2, x.id+"/a", 1)
		return "a/b"
	}},
	{"the filter is deeper", explain.OtherDepth, "3 levels", func(x *explainCase) string {
		x.client(2).Subscribe(x.id+"/+/b", 1)
		return "a"
	}},
	{"the topic has a leading slash", explain.OtherSlash, "begins with a slash", func(x *explainCase) string {
		x.client(2).Subscribe(x.id+"/a", 1)
		return "=/" + x.id + "/a"
	}},
	{"the filter has a leading slash", explain.OtherSlash, `"/%s/a"`, func(x *explainCase) string {
		x.client(2).Subscribe("/"+x.id+"/a", 1)
		return "a"
	}},
	{"the topic has a slash at the end", explain.OtherSlash, "ends with a slash", func(x *explainCase) string {
		x.client(2).Subscribe(x.id+"/a", 1)
		return "a/"
	}},
	{"+ does not match $", explain.DollarTopic, `"$app/#"`, func(x *explainCase) string {
		x.away(0, "+/"+x.id, 1)
		return "=$app/" + x.id
	}},
	{"unsubscribed", explain.Unsubscribed, "%s/a", func(x *explainCase) string {
		c := x.client(1)
		c.Subscribe(x.id+"/a", 1)
		c.Unsubscribe(x.id + "/a")
		return "a"
	}},
	{"unsubscribed from a durable session", explain.Unsubscribed, "%s/#", func(x *explainCase) string {
		c := x.client(1, mqtttest.Expiry(60))
		c.Subscribe(x.id+"/#", 1)
		c.Unsubscribe(x.id + "/#")
		return "a"
	}},

	{"may not subscribe", explain.SubscriptionDenied, "rules.yaml:3", func(x *explainCase) string {
		with(x.client(0), packet.Subscription{Filter: "secret/plan", QoS: 1})
		return "=secret/plan"
	}},
	{"may not receive", explain.ReceiveDenied, "rules.yaml:3", func(x *explainCase) string {
		x.client(0).Subscribe("+/plan", 1)
		return "=secret/plan"
	}},
	{"may not receive while away", explain.ReceiveDenied, "rules.yaml:3", func(x *explainCase) string {
		x.away(0, "+/plan", 1)
		return "=secret/plan"
	}},
	{"may not share", explain.SubscriptionDenied, "$share/g/#", func(x *explainCase) string {
		with(x.client(0), packet.Subscription{Filter: "$share/g/#", QoS: 1})
		return "a"
	}},
	{"the publisher may not", explain.PublisherDenied, "intruder%s", func(x *explainCase) string {
		x.client(1).Subscribe("guarded/+", 1)
		x.publish(0, "intruder", message("guarded/"+x.id, 1))
		return "=guarded/" + x.id
	}},
	{"the publisher may not, with QoS 0", explain.PublisherDenied, "intruder%s", func(x *explainCase) string {
		x.client(1).Subscribe("guarded/+", 1)
		x.publish(0, "intruder", message("guarded/"+x.id, 0))
		return "=guarded/" + x.id
	}},
	{"nobody may publish", explain.NobodyPublishes, "rules.yaml:4", func(x *explainCase) string {
		x.client(1).Subscribe("nobody/#", 1)
		return "=nobody/" + x.id
	}},

	{"never connected", explain.NeverConnected, "%s", func(*explainCase) string { return "a" }},
	{"may not connect", explain.ConnectDenied, "not authorized", func(x *explainCase) string {
		x.id = "outlaw" + x.id
		x.refused(x.id)
		return "a"
	}},
	{"wrong password", explain.BadCredentials, "password", func(x *explainCase) string {
		x.refused(x.id, asUser("ann", "wrong"))
		return "a"
	}},
	{"too many connections of the user", explain.OverQuota, "as many connections", func(x *explainCase) string {
		x.other(0, "first", asUser("ann", "secret"))
		x.refused(x.id, asUser("ann", "secret"))
		return "a"
	}},
	{"too many sessions of the user", explain.OverQuota, "quota", func(x *explainCase) string {
		x.other(0, "first", mqtttest.Expiry(60), asUser("bob", "secret"))
		for i := 0; ; i++ { // each shard has room for one
			id := fmt.Sprint(x.id, i)
			if _, code := x.tryConnect(0, packet.V5, id, mqtttest.Expiry(60), asUser("bob", "secret")); code.Failed() {
				x.id = id
				return "a"
			}
		}
	}},
	{"banned", explain.Banned, "flapping", func(x *explainCase) string {
		x.flap()
		return "a"
	}},
	{"banned while messages wait", explain.Banned, "flapping", func(x *explainCase) string {
		x.flap(mqtttest.Expiry(3600))
		x.publish(1, "p", message(x.id+"/a", 1))
		return "a"
	}},
	{"banned by an operator", explain.Banned, `by an operator: "too loud"`, func(x *explainCase) string {
		x.away(0, x.id+"/#", 1)
		x.ban("--client="+x.id, "--reason=too loud")
		return "a"
	}},
	{"a transient session ended", explain.SessionEnded, "client disconnected", func(x *explainCase) string {
		c := x.client(1)
		c.Subscribe(x.id+"/a", 1)
		c.Disconnect()
		return "a"
	}},
	{"an operator ended the connection", explain.SessionEnded, "operator", func(x *explainCase) string {
		c := x.client(1)
		c.Subscribe(x.id+"/a", 1)
		if _, err := x.nodes[0].Node().Kick(x.Context(), x.id); err != nil {
			x.Fatal(err)
		}
		c.ExpectDisconnect(packet.CodeAdministrativeAction)
		return "a"
	}},
	{"the session expired", explain.SessionExpired, "Expiry", func(x *explainCase) string {
		c := x.client(1, mqtttest.Expiry(1))
		c.Subscribe(x.id+"/a", 1)
		c.Disconnect()
		return "a"
	}},
	{"the session was deleted", explain.SessionDeleted, "operator", func(x *explainCase) string {
		x.away(0, x.id+"/a", 1)
		if _, err := x.nodes[0].Node().DeleteSession(x.Context(), x.id); err != nil {
			x.Fatal(err)
		}
		return "a"
	}},
	{"Clean Start", explain.CleanStart, "Clean Start", func(x *explainCase) string {
		x.away(0, x.id+"/a", 1)
		x.client(1, mqtttest.Expiry(3600))
		return "a"
	}},
	{"taken over", explain.TakenOver, "took the session over", func(x *explainCase) string {
		c := x.client(0)
		c.Subscribe(x.id+"/a", 1)
		x.client(0)
		c.ExpectDisconnect(packet.CodeSessionTakenOver)
		return "a"
	}},
	{"taken over on another node", explain.TakenOver, "took the session over", func(x *explainCase) string {
		c := x.client(0)
		c.Subscribe(x.id+"/a", 1)
		x.client(2)
		c.ExpectDisconnect(packet.CodeSessionTakenOver)
		return "a"
	}},

	{"away, and messages wait", explain.WaitsForClient, "1 message ", func(x *explainCase) string {
		x.away(0, x.id+"/#", 1)
		x.publish(1, "p", message(x.id+"/other", 1), message(x.id+"/a", 1))
		return "a"
	}},
	{"away, and subscribed with QoS 0", explain.OfflineQoS0, `"%s/#" has QoS 0`, func(x *explainCase) string {
		x.away(0, x.id+"/#", 0)
		x.publish(1, "p", message(x.id+"/a", 1))
		return "a"
	}},
	{"away, and published with QoS 0", explain.OfflineQoS0, "QoS 0", func(x *explainCase) string {
		x.away(0, x.id+"/#", 1)
		x.publish(1, "p", message(x.id+"/a", 0))
		return "a"
	}},
	{"waits for the window", explain.WaitsForWindow, "1 at a time", func(x *explainCase) string {
		x.client(2, mqtttest.Expiry(60), mqtttest.ReceiveMaximum(1)).Subscribe(x.id+"/#", 1)
		x.publish(1, "p", message(x.id+"/other", 1), message(x.id+"/a", 1))
		return "a"
	}},
	{"waits for the window of a transient session", explain.WaitsForWindow, "2 at a time", func(x *explainCase) string {
		x.client(1, mqtttest.ReceiveMaximum(2)).Subscribe(x.id+"/#", 1)
		x.publish(1, "p", message(x.id+"/b", 1), message(x.id+"/c", 1), message(x.id+"/a", 1))
		return "a"
	}},
	{"not acknowledged", explain.Unacknowledged, "%s/a", func(x *explainCase) string {
		x.client(1, mqtttest.Expiry(60)).Subscribe(x.id+"/#", 1)
		x.publish(1, "p", message(x.id+"/a", 1))
		return "a"
	}},

	{"the oldest was dropped", explain.DroppedOldest, "at most 3 messages", func(x *explainCase) string {
		x.away(0, x.id+"/#", 1)
		b := message(x.id+"/b", 1)
		x.publish(1, "p", message(x.id+"/a", 1), b, b, b)
		return "a"
	}},
	{"the new one was dropped", explain.DroppedNew, "at most 3 messages", func(x *explainCase) string {
		x.away(1, x.id+"/#", 1)
		b := message(x.id+"/b", 1)
		x.publish(1, "p", b, b, b, message(x.id+"/a", 1))
		return "a"
	}},
	{"the publisher was told", explain.Rejected, "at most 3 messages", func(x *explainCase) string {
		x.away(2, x.id+"/#", 1)
		b := message(x.id+"/b", 1)
		if code := x.publish(1, "p", b, b, b, message(x.id+"/a", 1)); code != packet.CodeQuotaExceeded {
			x.Errorf("the publisher gets %v", code)
		}
		return "a"
	}},
	{"dropped from a transient session", explain.DroppedOldest, "at most 3 messages", func(x *explainCase) string {
		x.client(0, mqtttest.ReceiveMaximum(1)).Subscribe(x.id+"/#", 1)
		b := message(x.id+"/b", 1)
		x.publish(0, "p", b, message(x.id+"/a", 1), b, b, b)
		return "a"
	}},
	{"too large", explain.TooLarge, "100 bytes", func(x *explainCase) string {
		c := x.client(0, func(p *packet.Connect) { p.MaximumPacketSize = 100 })
		c.Subscribe(x.id+"/#", 0)
		m := message(x.id+"/a", 1)
		m.Payload = make([]byte, 200)
		x.publish(0, "p", m)
		return "a"
	}},
	{"expired in the queue", explain.Expired, "expired", func(x *explainCase) string {
		x.away(0, x.id+"/#", 1)
		m := message(x.id+"/a", 1)
		m.HasExpiry, m.MessageExpiry = true, 1
		x.publish(0, "p", m)
		return "a"
	}},
	{"expired in flight", explain.WaitsForClient, "connects again", func(x *explainCase) string {
		c := x.client(0, mqtttest.Expiry(3600))
		c.Subscribe(x.id+"/#", 1)
		m := message(x.id+"/a", 1)
		m.HasExpiry, m.MessageExpiry = true, 1
		x.publish(0, "p", m)
		mqtttest.Expect[*packet.Publish](c)
		c.Close()
		time.Sleep(time.Minute)
		return "a"
	}},
	{"the client does not read", explain.SlowClient, "%s/a", func(x *explainCase) string {
		x.client(0).Subscribe(x.id+"/#", 0)
		m := message(x.id+"/a", 1)
		m.Payload = make([]byte, 1<<19)
		for range 40 { // more than the buffers of node and sockets
			x.publish(0, "p", m, m)
			time.Sleep(time.Second) // a node keeps a burst until the client has not read for a while
			if a := x.ask("a"); a.Reason == explain.SlowClient {
				break
			}
		}
		return "a"
	}},

	{"another member got it", explain.OtherMember, `went to "partner%s"`, func(x *explainCase) string {
		filter := "$share/g/" + x.id + "/#"
		first := x.client(0)
		first.Subscribe(filter, 1)
		c := x.other(2, "partner")
		c.Subscribe(filter, 1)
		x.share(first, c)
		return "a"
	}},
	{"another member of a durable subscription got it", explain.OtherMember, `went to "partner%s"`, func(x *explainCase) string {
		filter := "$share/g/" + x.id + "/#"
		first := x.client(0, mqtttest.Expiry(60))
		first.Subscribe(filter, 1)
		c := x.other(2, "partner", mqtttest.Expiry(60))
		c.Subscribe(filter, 1)
		x.share(first, c)
		return "a"
	}},
	{"Retain Handling 2", explain.RetainHandling, "Retain Handling 2", func(x *explainCase) string {
		m := message(x.id+"/a", 1)
		m.Retain = true
		x.publish(0, "p", m)
		with(x.client(0), packet.Subscription{Filter: x.id + "/a", QoS: 1, RetainHandling: 2})
		return "a"
	}},
	{"the retained message was cleared", explain.RetainedCleared, "p%s", func(x *explainCase) string {
		m, empty := message(x.id+"/a", 1), message(x.id+"/a", 1)
		m.Retain, empty.Retain, empty.Payload = true, true, []byte{}
		x.publish(0, "p", m, empty)
		x.client(0).Subscribe(x.id+"/a", 1)
		return "a"
	}},
	{"No Local", explain.NoLocal, "%s/a", func(x *explainCase) string {
		c := x.client(0)
		with(c, packet.Subscription{Filter: x.id + "/a", QoS: 1, NoLocal: true})
		c.Publish(x.id+"/a", "on", 1)
		return "a"
	}},
	{"QoS 0", explain.LowerQoS, `"%s/+" has QoS 0`, func(x *explainCase) string {
		x.client(0).Subscribe(x.id+"/+", 0)
		x.publish(1, "p", message(x.id+"/a", 1))
		return "a"
	}},
	{"acknowledged", explain.NothingMissing, "acknowledged", func(x *explainCase) string {
		c := x.client(0, mqtttest.Expiry(60))
		c.AutoAck = true
		c.Subscribe(x.id+"/+", 1)
		x.publish(1, "p", message(x.id+"/a", 1))
		mqtttest.Expect[*packet.Publish](c)
		return "a"
	}},
}

// ask asks the HTTP API of any node.
func (x *explainCase) ask(topic string) *explain.Explanation {
	x.Helper()
	if whole, ok := strings.CutPrefix(topic, "="); ok {
		topic = whole
	} else {
		topic = x.id + "/" + topic
	}
	out, err := shoal(x.nodes[2], "explain", "--client="+x.id, "--topic="+topic, "-o=json")
	a := new(explain.Explanation)
	if err == nil {
		err = json.Unmarshal([]byte(out), a)
	}
	if err != nil {
		x.Fatal(err)
	}
	return a
}

// TestExplain: the command names the true reason, and the fact that decides, for clients that
// miss messages for every reason that there is.
func TestExplain(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		nodes := explainCluster(t)
		if len(explainCases) < 50 {
			t.Errorf("only %d cases", len(explainCases))
		}
		for i, tc := range explainCases {
			x := &explainCase{T: t, nodes: nodes, id: fmt.Sprintf("case%d", i)}
			x.play(tc.name, tc.seed, tc.want, tc.fact)
		}
	})
}

func explainCluster(t *testing.T) []*node {
	dir := t.TempDir()
	servertest.WriteFiles(t, dir, map[string]string{"rules.yaml": explainRules, "shoal.yaml": explainLimits})
	c := newCluster(t, 3, "--shards=2", "--config="+dir+"/shoal.yaml", "--acl-rules="+dir+"/rules.yaml", passwordFlag(t, "ann", "bob"), "--allow-anonymous")
	for i, overflow := range []string{"drop-oldest", "drop-new", "reject"} {
		c.Machine(i).Flags = []string{"--queue-overflow=" + overflow}
	}
	return startAll(c)
}
