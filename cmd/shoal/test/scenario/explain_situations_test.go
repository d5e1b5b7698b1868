package scenario_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/explain"
)

// situation is something that happens to users, after which they ask why a client got no message of the topic
// "temp" below its own name. seed may return another topic, as in explainCases. facts are separated by |.
type situation struct {
	name  string
	want  explain.Reason
	facts string
	seed  func(x *explainCase) (topic string)
}

// does is a seed for the usual topic.
func does(f func(x *explainCase)) func(*explainCase) string {
	return func(x *explainCase) string {
		f(x)
		return "temp"
	}
}

// publishesTo is a seed with a subscriber that is right, and a publisher that has this topic.
func publishesTo(topic string) func(*explainCase) string {
	return does(func(x *explainCase) {
		x.reader(0)
		x.publish(1, "p", message(fmt.Sprintf(topic, x.id), 1))
	})
}

// subscribesTo is a seed with a publisher that is right, and a subscriber that has this filter.
func subscribesTo(filter, topic string) func(*explainCase) string {
	return func(x *explainCase) string {
		with(x.client(0), packet.Subscription{Filter: strings.ReplaceAll(filter, "%s", x.id), QoS: 1})
		name := fmt.Sprintf(topic, x.id)
		x.publish(1, "p", message(name, 1))
		return "=" + name
	}
}

// reader connects the client, and subscribes it to the usual topic.
func (x *explainCase) reader(node int, options ...mqtttest.Option) *mqtttest.Client {
	x.Helper()
	c := x.client(node, options...)
	c.Subscribe(x.id+"/temp", 1)
	return c
}

// other connects a client whose name begins with prefix.
func (x *explainCase) other(node int, prefix string, options ...mqtttest.Option) *mqtttest.Client {
	x.Helper()
	return x.connect(node, packet.V5, prefix+x.id, options...)
}

// send publishes a message to the usual topic, after the changes.
func (x *explainCase) send(qos packet.QoS, changes ...func(*packet.Publish)) {
	x.Helper()
	m := message(x.id+"/temp", qos)
	for _, change := range changes {
		change(&m)
	}
	x.publish(1, "p", m, message(x.id+"-barrier", 1)) // its answer shows that the first one has been handled
}

func retained(p *packet.Publish) { p.Retain = true }

func expiresAtOnce(p *packet.Publish) { p.HasExpiry, p.MessageExpiry = true, 1 }

// awaitSession waits until what explain says about the session has this text.
func (x *explainCase) awaitSession(text string) {
	x.Helper()
	eventually(x.T, text, func() bool { return strings.Contains(x.ask("temp").Steps[0].Text, text) })
}

// leaves makes a durable session with a subscription to the usual topic, whose client is away.
func (x *explainCase) leaves(qos packet.QoS) {
	x.Helper()
	x.away(0, x.id+"/temp", qos)
	x.awaitSession("is not connected")
}

// returns connects the client to its durable session.
func (x *explainCase) returns() *mqtttest.Client {
	x.Helper()
	return x.client(1, mqtttest.Resume(), mqtttest.Expiry(3600))
}

// acknowledge takes the next message of a client, and answers it.
func acknowledge(c *mqtttest.Client, code packet.Code) {
	c.Write(&packet.Ack{Type: packet.TypePuback, PacketID: mqtttest.Expect[*packet.Publish](c).PacketID, Code: code})
	c.Ping()
}

// situations run in order, in one cluster.
var situations = []situation{
	{"nobody has published", "not_published", `No client has published to "%s/temp"`, does(func(x *explainCase) { x.reader(0) })},
	{"a clean session was away", "not_there", "was away when|clean session", does(func(x *explainCase) {
		x.reader(0).Disconnect()
		x.awaitSession("has no session")
		x.send(1)
		x.reader(2)
	})},
	{"published before the subscription", "subscribed_later", "too late|not retained", does(func(x *explainCase) {
		c := x.client(0)
		x.send(1)
		c.Subscribe(x.id+"/temp", 1)
	})},
	{"the publisher has another case", "other_case", `"%s/Temp"|"p%s.1"`, publishesTo("%s/Temp")},
	{"the publisher has a leading slash", "other_slash", `"/%s/temp"`, publishesTo("/%s/temp")},
	{"the publisher has a trailing slash", "other_slash", `"%s/temp/"`, publishesTo("%s/temp/")},
	{"the publisher has a space", "other_spelling", `"%s/temp "|space`, publishesTo("%s/temp ")},
	{"the publisher has a level too many", "other_depth", `"%s/temp/value"`, publishesTo("%s/temp/value")},
	{"the filter has another case", "other_case", `"Temp"`, subscribesTo("%s/Temp", "%s/temp")},
	{"+ is one level", "other_depth", "exactly one level", subscribesTo("%s/+", "%s/line1/temp")},
	{"* is no wildcard", "other_spelling", "* is no wildcard", subscribesTo("%s/*", "%s/temp")},
	{"# does not match $", "dollar_topic", "begin with $", func(x *explainCase) string {
		x.client(0).Subscribe("#", 0)
		x.publish(1, "p", message("$"+x.id+"/temp", 1))
		return "=$" + x.id + "/temp"
	}},
	{"the subscription is denied", "subscription_denied", "rules.yaml:3", subscribesTo("secret/%s", "secret/%s")},
	{"the publish is denied in MQTT 3", "publisher_denied", `"intruder%s"|not authorized`, func(x *explainCase) string {
		x.client(0).Subscribe("guarded/"+x.id, 1)
		x.connect(1, packet.V311, "intruder"+x.id).Publish("guarded/"+x.id, "on", 1)
		return "=guarded/" + x.id
	}},
	{"it did not subscribe again", "not_resubscribed", `not subscribed again|"%s/temp"`, does(func(x *explainCase) {
		x.reader(0).Disconnect()
		x.awaitSession("has no session")
		x.client(1)
		x.send(1)
	})},
	{"two devices have one identifier", "taken_over", "from each other", does(func(x *explainCase) {
		c := x.reader(0)
		for i := range 4 {
			next := x.reader(i % 2)
			c.ExpectDisconnect(packet.CodeSessionTakenOver)
			c = next
		}
		x.send(1)
		acknowledge(c, 0)
	})},
	{"away, and published with QoS 0", "offline_qos0", "was away|with QoS 0", does(func(x *explainCase) {
		x.leaves(1)
		x.send(0)
		x.returns()
	})},
	{"away, and subscribed with QoS 0", "offline_qos0", `was away|"%s/temp" has QoS 0`, does(func(x *explainCase) {
		x.leaves(0)
		x.send(1)
		x.returns()
	})},
	{"Clean Start 0 without an expiry", "not_there", "Session Expiry Interval is 0", does(func(x *explainCase) {
		x.reader(0, mqtttest.Resume()).Disconnect()
		x.awaitSession("has no session")
		x.send(1)
		x.reader(0, mqtttest.Resume())
	})},
	{"the session expired", "session_expired", "Session Expiry Interval", does(func(x *explainCase) {
		x.reader(0, mqtttest.Expiry(1)).Disconnect()
		x.send(1)
		x.awaitSession("has no session")
		x.reader(0, mqtttest.Resume(), mqtttest.Expiry(1))
	})},
	{"the message expired", "expired", "Expiry Interval", does(func(x *explainCase) {
		x.leaves(1)
		x.send(1, expiresAtOnce)
		eventually(x.T, "the expiry", func() bool { return x.ask("temp").Reason != explain.WaitsForClient })
		x.returns().Ping()
	})},
	{"the queue was full", "dropped_oldest", "at most 3 messages", does(func(x *explainCase) {
		x.leaves(1)
		for range 4 {
			x.send(1)
		}
		c := x.returns()
		c.AutoAck = true
		for range 3 {
			mqtttest.Expect[*packet.Publish](c)
		}
	})},
	{"another member got it", "other_member", `went to "partner%s"`, func(x *explainCase) string {
		first, second := x.client(0), x.other(2, "partner")
		first.Subscribe("$share/g/"+x.id+"/#", 1)
		second.Subscribe("$share/g/"+x.id+"/#", 1)
		x.share(first, second)
		return "a"
	}},
	{"No Local", "no_local", "published itself", does(func(x *explainCase) {
		c := x.client(0)
		with(c, packet.Subscription{Filter: x.id + "/temp", QoS: 1, NoLocal: true})
		c.Publish(x.id+"/temp", "on", 1)
	})},
	{"too large for the subscriber", "too_large", "100 bytes", does(func(x *explainCase) {
		x.reader(0, func(p *packet.Connect) { p.MaximumPacketSize = 100 })
		x.send(1, func(p *packet.Publish) { p.Payload = make([]byte, 200) })
	})},
	{"too large for the server", "publisher_denied", `"p%s"|max-packet-bytes`, does(func(x *explainCase) {
		x.reader(0)
		c, m := x.other(1, "p"), message(x.id+"/temp", 0)
		m.Payload = make([]byte, 2<<20)
		c.WriteRaw(m.Append(nil, packet.V5)[:1000]...)
		c.ExpectDisconnect(packet.CodePacketTooLarge)
	})},
	{"the subscriber does not acknowledge", "waits_for_window", "1 at a time", does(func(x *explainCase) {
		x.reader(0, mqtttest.ReceiveMaximum(1))
		x.send(1)
		x.send(1)
	})},
	{"the retained message was cleared", "retained_cleared", `"p%s.2"`, does(func(x *explainCase) {
		x.send(1, retained)
		x.send(1, retained, func(p *packet.Publish) { p.Payload = []byte{} })
		x.reader(0)
	})},
	{"the publisher has a typing mistake", "other_spelling", `"%s/tmep"`, publishesTo("%s/tmep")},
	{"the publisher has a wildcard", "publisher_denied", `"%s/+"|wildcard`, does(func(x *explainCase) {
		x.reader(0)
		c, m := x.other(1, "p"), message(x.id+"/+", 0)
		c.Write(&m)
		mqtttest.Expect[*packet.Disconnect](c)
	})},
	{"the publisher has changed its topic", "other_case", `"%s/TEMP"`, does(func(x *explainCase) {
		c := x.reader(0)
		x.send(1)
		acknowledge(c, 0)
		x.publish(1, "p", message(x.id+"/TEMP", 1))
	})},
	{"the filter is not valid", "subscription_denied", "not valid", subscribesTo("%s/te#", "%s/temp")},
	{"the filter has a space", "other_spelling", "space", subscribesTo(" %s/#", "%s/temp")},
	{"Clean Start discarded the queue", "clean_start", "Clean Start|subscribed again only", does(func(x *explainCase) {
		x.leaves(1)
		x.send(1)
		x.reader(1, mqtttest.Expiry(3600))
	})},
	{"away between two messages", "not_there", "missed messages while it was away", does(func(x *explainCase) {
		x.reader(0).Disconnect()
		x.awaitSession("has no session")
		x.send(1)
		c := x.reader(0)
		x.send(1)
		acknowledge(c, 0)
	})},
	{"the client answers with an error", "dropped", "answered it with an error", does(func(x *explainCase) {
		c := x.reader(0)
		x.send(1)
		acknowledge(c, packet.CodePayloadFormatInvalid)
	})},
	{"a Shared Subscription gets no retained message", "retain_handling", "Shared Subscription", does(func(x *explainCase) {
		x.send(1, retained)
		x.client(0).Subscribe("$share/g/"+x.id+"/temp", 1)
	})},
	{"the publisher has failed", "publisher_gone", `"p%s"|without DISCONNECT`, does(func(x *explainCase) {
		c, p := x.reader(0), x.other(1, "p")
		p.Publish(x.id+"/temp", "on", 1)
		acknowledge(c, 0)
		p.Close()
	})},
	{"DISCONNECT discards the Will", "will_not_due", `Will of "p%s"|sent DISCONNECT`, does(func(x *explainCase) {
		x.reader(0)
		x.other(1, "p", func(p *packet.Connect) { p.Will = &packet.Will{Topic: x.id + "/temp", Payload: []byte("off")} }).Disconnect()
	})},
	{"published over HTTP before the subscription", "subscribed_later", "HTTP API", does(func(x *explainCase) {
		describe(x.T, x.nodes[1]).ask(200, "POST", "/api/v1/publish", `{"topic": "`+x.id+`/temp", "payload": "on"}`, nil)
		x.reader(0)
	})},
	{"delivered", "nothing_missing", "has acknowledged messages since", does(func(x *explainCase) {
		c := x.reader(0)
		x.send(1)
		acknowledge(c, 0)
	})},
	{"delivered as a retained message", "nothing_missing", "the message is retained", does(func(x *explainCase) {
		x.send(1, retained)
		acknowledge(x.reader(0), 0)
	})},
	{"delivered to a persistent session that subscribes each time", "nothing_missing", "was subscribed then", does(func(x *explainCase) {
		x.leaves(1)
		x.send(1)
		c := x.returns()
		acknowledge(c, 0)
		c.Subscribe(x.id+"/temp", 1)
	})},
	{"the filter has the $queue prefix of another broker", "other_spelling", "$queue|$share", subscribesTo("$queue/%s/temp", "%s/temp")},
	{"$share lacks the Share Name", "other_spelling", "Share Name", subscribesTo("$share/%s/temp", "%s/temp")},
	{"two topics in one filter", "other_spelling", "a list", subscribesTo("%s/temp,%s/rpm", "%s/temp")},
	{"the filter has a placeholder", "other_spelling", "placeholder", subscribesTo("%s/${device}/temp", "%s/press/temp")},
	{"the publisher has encoded its topic for a URL", "other_spelling", "URL", publishesTo("%s%%2Ftemp")},
	{"the publisher has decomposed a letter", "other_spelling", "Unicode", func(x *explainCase) string {
		x.client(0).Subscribe(x.id+"/k\u00fchlung", 1)
		x.publish(1, "p", message(x.id+"/ku\u0308hlung", 1))
		return "k\u00fchlung"
	}},
	{"the operator has the wrong case of the client", "never_connected", `Probably you mean "line`, func(x *explainCase) string {
		x.reader(0)
		topic := "=" + x.id + "/temp"
		x.id = strings.ToUpper(x.id)
		return topic
	}},
	{"the subscriber never sends PUBCOMP", "waits_for_window", "1 at a time", does(func(x *explainCase) {
		c := x.client(0, mqtttest.ReceiveMaximum(1))
		c.Subscribe(x.id+"/temp", 2)
		p := x.other(1, "p")
		p.Publish(x.id+"/temp", "on", 2)
		c.Write(&packet.Ack{Type: packet.TypePubrec, PacketID: mqtttest.Expect[*packet.Publish](c).PacketID})
		p.Publish(x.id+"/temp", "on", 2)
	})},
	{"an operator has banned the publisher", "publisher_gone", "banned by an operator", does(func(x *explainCase) {
		c, p := x.reader(0), x.other(1, "p")
		p.Publish(x.id+"/temp", "on", 1)
		acknowledge(c, 0)
		x.ban("--client=p" + x.id)
		p.ExpectDisconnect(packet.CodeAdministrativeAction)
	})},
	{"a stranger has no Client Identifier", "not_published", "No client has published", does(func(x *explainCase) {
		x.reader(0)
		x.nodes[1].Dial(packet.V311).TryConnect(mqtttest.ID(""), mqtttest.Resume())
	})},
	{"the publisher has a wrong password", "publisher_refused", `"sensor%s"|password`, func(x *explainCase) string {
		x.client(1).Subscribe(x.id+"/+", 1)
		x.refused("sensor"+x.id, asUser("ann", "wrong"))
		return "sensor" + x.id
	}},
	{"the subscriber has a wrong password", "bad_credentials", "password", does(func(x *explainCase) {
		x.refused(x.id, asUser("ann", "wrong"))
		x.send(1)
	})},
	{"the publisher's password has changed", "publisher_refused", `publisher cannot connect|"p%s"|password`, does(func(x *explainCase) {
		c, p := x.reader(2), x.other(1, "p")
		p.Publish(x.id+"/temp", "on", 1)
		acknowledge(c, 0)
		p.Disconnect()
		x.refused("p"+x.id, asUser("ann", "wrong"))
		x.refused("stranger"+x.id, asUser("ann", "wrong"))
	})},
}

// TestExplainSituations: explain names the cause also if the message never reached a queue, and the client
// is back. The publisher, the subscriber and the operator are at different nodes.
func TestExplainSituations(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		nodes := explainCluster(t)
		for i, s := range situations {
			x := &explainCase{T: t, nodes: nodes, id: fmt.Sprintf("line%d", i)}
			x.play(s.name, s.seed, s.want, s.facts)
		}
	})
}

// expect asks until the answer has the reason and the facts, which are separated by |.
func (x *explainCase) expect(topic string, want explain.Reason, facts string) (a *explain.Explanation) {
	x.Helper()
	for end := time.Now().Add(10 * time.Second); ; time.Sleep(100 * time.Millisecond) { // a shard hears later that a client has gone
		a = x.ask(topic)
		lacks := func(fact string) bool { return !strings.Contains(a.Verdict, fact) }
		if a.Reason == want && !slices.ContainsFunc(strings.Split(facts, "|"), lacks) {
			break
		}
		if time.Now().After(end) {
			x.Errorf("%s: want %s with %q, got %s: %s", x.id, want, facts, a.Reason, a.Verdict)
			break
		}
	}
	return a
}

// TestExplainClusterUsers: explain names a user that is disabled or has expired, and the cluster's rule that denies.
func TestExplainClusterUsers(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		n := startUsersNode(t, t.TempDir(), "")
		of := func(client string) *explainCase {
			return &explainCase{T: t, nodes: []*node{n.d, n.d, n.d}, id: client}
		}
		secrets := map[string]string{}
		login := func(name string, options ...mqtttest.Option) *mqtttest.Client {
			secrets[name] = n.post("users", `{"name": "`+name+`"}`)
			return n.login(packet.CodeSuccess, name, secrets[name], name, options...)
		}
		reader, writer := login("reader"), login("writer")
		n.post("rules/add", `{"user": "writer", "rule": {"deny": ["publish"], "topics": ["reader/guarded"]}}`)
		n.post("rules/add", `{"user": "reader", "rule": {"deny": ["subscribe"], "topics": ["reader/secret"]}}`)
		reader.Subscribe("reader/+", 0)
		of("reader").expect("secret", explain.ReceiveDenied, `may not receive "reader/secret": user reader, rule 1`)
		writer.Publish("reader/guarded", "on", 0)
		of("reader").expect("guarded", explain.PublisherDenied, `"writer"|(user writer, rule 1)`)
		writer.Publish("reader/temp", "on", 1)
		n.post("user/change", `{"name": "writer", "disabled": true}`)
		of("reader").expect("temp", explain.PublisherRefused, `user "writer"|is disabled`)

		for name, c := range map[string]struct{ change, fact string }{
			"disabled": {`"disabled": true`, "the user is disabled"},
			"expired":  {`"expires": "2001-01-01T00:00:00Z"`, "end date has passed"},
		} {
			login(name, mqtttest.Expiry(3600)).Subscribe(name+"/temp", 1)
			n.post("user/change", `{"name": "`+name+`", `+c.change+`}`)
			of(name).expect("temp", explain.ConnectDenied, "ended the connection|"+c.fact)
			n.login(packet.CodeNotAuthorized, name, secrets[name], name)
			of(name).expect("temp", explain.ConnectDenied, "refused the connection|"+c.fact)
		}
	})
}
