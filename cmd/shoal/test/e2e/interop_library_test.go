package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	paho5 "github.com/eclipse/paho.golang/paho"
)

// libraryFilters are what the program subscribes to, at QoS 2 and in this order. The flow of
// Node-RED has an input for each.
const libraryFilters = "x/door x/# config/# request in/+ $share/workers/jobs"

// burstSize is the number of messages that each stream has in each phase of the scenario. All
// phases together fit into Mosquitto's queue of 1,000.
const burstSize = 40

// libraryRun is one run of libraryScenario. testdata/interop/README.md says what the program
// does, and which lines it reads and prints.
type libraryRun struct {
	t    *testing.T
	site *site
	app  *application
	peer *counterpart
	sent []string // the payloads that each stream has had so far
	seen observations
}

// libraryScenario has a program with a persistent session receive and publish at QoS 1 and 2,
// and makes its broker fail in the middle.
func libraryScenario(t *testing.T, s *site, l launcher) observations {
	r := &libraryRun{t: t, site: s}
	r.peer = connectCounterpart(t, s, "peer", 3600, "status", "out/+", "reply/+", "$share/workers/jobs")
	must(t, r.peer.send(&paho5.Publish{Topic: "config/rate", QoS: 1, Retain: true, Payload: []byte("10")}))
	r.app = l.start(t, t.TempDir(), "BROKER="+s.url(), fmt.Sprint("VERSION=", s.protocol.version),
		"CLIENT=app-"+s.protocol.name, "FILTERS="+libraryFilters)
	r.awaitSubscriptions()
	r.overlap("before")
	r.burst()
	r.flush("before")

	s.failDuring(t, 1000, r.burst)
	r.burst() // while the program is away
	r.app.await("the program is back", func() bool { return countOf(r.peer.payloads("status"), "online") > 1 })
	r.burst()
	r.flush("after")

	r.overlap("after")
	r.observeOverlap()
	if s.protocol.version == 5 {
		r.request()
	}
	r.countStreams()
	r.countJobs()
	r.observeRetained()
	r.observeWills()
	t.Logf("%d connections, status %v", s.balancer.connections(), r.peer.payloads("status"))
	return r.seen
}

func countOf(list []string, s string) (n int) {
	for _, x := range list {
		if x == s {
			n++
		}
	}
	return n
}

// The words of a "message" line.
const (
	wordHandler = iota
	wordTopic
	wordQoS
	wordRetain
	wordPayload
	wordResponseTopic
	wordCorrelation
	wordContentType
	wordUserProperty
)

// messages returns what the program has received with this topic.
func (r *libraryRun) messages(topic string) [][]string {
	return slices.DeleteFunc(r.app.events("message"), func(m []string) bool { return m[wordTopic] != topic })
}

func (r *libraryRun) payloads(topic string) (payloads []string) {
	for _, m := range r.messages(topic) {
		payloads = append(payloads, m[wordPayload])
	}
	return payloads
}

// awaitSubscriptions publishes until the program receives. Not every program tells of SUBACK.
func (r *libraryRun) awaitSubscriptions() {
	r.app.awaitLong("the program starts", func() bool { return r.site.balancer.connections() > 0 })
	r.app.await("the program connects", func() bool { return len(r.peer.payloads("status")) > 0 })
	for _, topic := range []string{"x/probe", "in/probe", "jobs"} {
		r.app.await("the program receives "+topic, func() bool {
			r.peer.publish(topic, 1, "probe")
			return len(r.messages(topic)) > 0
		})
	}
}

// burst starts more messages in each stream, and does not wait for them.
func (r *libraryRun) burst() {
	first := len(r.sent)
	for i := range burstSize {
		r.sent = append(r.sent, fmt.Sprintf("m%04d", first+i))
	}
	payloads := r.sent[first:]
	r.peer.enqueue("in/1", 1, payloads)
	r.peer.enqueue("in/2", 2, payloads)
	r.peer.enqueue("jobs", 1, payloads)
	for _, payload := range payloads {
		r.app.tell("out/1", "1", payload, "", "")
		r.app.tell("out/2", "2", payload, "", "")
	}
}

// flush sends a marker through each stream. Streams keep their order, so a message that has not
// arrived before the marker is lost.
func (r *libraryRun) flush(marker string) {
	r.peer.awaitAcknowledged()
	for qos := byte(1); qos <= 2; qos++ {
		in, out := fmt.Sprint("in/", qos), fmt.Sprint("out/", qos)
		r.peer.publish(in, qos, marker)
		r.app.tell(out, fmt.Sprint(qos), marker, "", "")
		r.app.await("the program receives the marker of "+in, func() bool { return slices.Contains(r.payloads(in), marker) })
		r.app.await("the program publishes the marker of "+out, func() bool {
			return slices.Contains(r.peer.payloads(out), marker) && slices.Contains(r.acknowledged(out), marker)
		})
	}
}

// acknowledged returns the payloads that the program has published with success.
func (r *libraryRun) acknowledged(topic string) (payloads []string) {
	for _, e := range r.app.events("acked") {
		if e[0] == topic {
			payloads = append(payloads, e[1])
		}
	}
	return payloads
}

func (r *libraryRun) countStreams() {
	unconfirmed := 0
	for qos := 1; qos <= 2; qos++ {
		in, out := fmt.Sprint("in/", qos), fmt.Sprint("out/", qos)
		r.countStream("received", qos, r.sent, r.payloads(in))
		r.countStream("published", qos, r.acknowledged(out), r.peer.payloads(out))
		missing, _ := lostAndDoubled(r.sent, r.acknowledged(out))
		unconfirmed += missing
	}
	r.seen.add("published without confirmation", unconfirmed, "0")
}

func (r *libraryRun) countStream(direction string, qos int, acked, arrived []string) {
	name := fmt.Sprintf("%s at QoS %d", direction, qos)
	lost, doubled := lostAndDoubled(acked, arrived)
	r.t.Logf("%s: %d acknowledged, %d lost, %d doubled", name, len(acked), lost, doubled)
	r.seen.add(name+": lost", lost, "0")
	if qos == 2 {
		r.seen.add(name+": doubled", doubled, "0")
	}
	var firsts []string
	for _, payload := range arrived {
		if slices.Contains(r.sent, payload) && !slices.Contains(firsts, payload) {
			firsts = append(firsts, payload)
		}
	}
	r.seen.add(name+": in order", slices.IsSorted(firsts), "true")
}

// countJobs counts the messages of the Shared Subscription, whose members are the program and
// the peer. A marker would reach only one of them.
func (r *libraryRun) countJobs() {
	var lost, doubled int
	r.app.settles(func() bool {
		lost, doubled = lostAndDoubled(r.sent, slices.DeleteFunc(append(r.payloads("jobs"), r.peer.payloads("jobs")...),
			func(s string) bool { return s == "probe" }))
		return lost == 0
	})
	r.t.Logf("shared: %d acknowledged, %d lost, %d doubled", len(r.sent), lost, doubled)
	r.seen.add("shared: lost", lost, "0")
	r.seen.add("shared: the program is still a member", r.app.settles(func() bool {
		r.peer.publish("jobs", 1, "again")
		return slices.Contains(r.payloads("jobs"), "again")
	}), "true")
}

// overlap publishes a message that matches two subscriptions.
func (r *libraryRun) overlap(payload string) {
	r.peer.publish("x/door", 2, payload)
	r.peer.publish("x/marker", 2, payload)
	r.app.await("the program receives x/marker", func() bool { return slices.Contains(r.payloads("x/marker"), payload) })
}

// What overlapping subscriptions should give to a program with one handler, and to one with a
// handler for each filter; and what two copies give to handlers that go by the topic alone.
const (
	onceInAll   = "after:any before:any"
	onceInEach  = "after:x/# after:x/door before:x/# before:x/door"
	twiceInEach = "after:x/# after:x/# after:x/door after:x/door before:x/# before:x/# before:x/door before:x/door"
)

func (r *libraryRun) observeOverlap() {
	var calls []string
	for _, m := range r.messages("x/door") {
		calls = append(calls, m[wordPayload]+":"+m[wordHandler])
	}
	slices.Sort(calls)
	want := onceInEach
	if r.messages("x/marker")[0][wordHandler] == "any" {
		want = onceInAll
	}
	r.seen.add("overlapping subscriptions", strings.Join(calls, " "), want)
}

// request sends a request with properties, and has the program answer it.
func (r *libraryRun) request() {
	must(r.t, r.peer.send(&paho5.Publish{Topic: "request", QoS: 1, Payload: []byte("ping"), Properties: &paho5.PublishProperties{
		ResponseTopic: "reply/7", CorrelationData: []byte("c-7"), ContentType: "text/plain", User: paho5.UserProperties{{Key: "unit", Value: "°C"}}}}))
	r.app.await("the request arrives", func() bool { return len(r.messages("request")) > 0 })
	m := r.messages("request")[0]
	r.seen.add("request", strings.Join(m[wordPayload:], " "), "ping reply/7 c-7 text/plain °C")

	r.app.tell(m[wordResponseTopic], "1", "pong", m[wordCorrelation], m[wordUserProperty])
	r.app.await("the response arrives", func() bool { return len(r.peer.payloads("reply/7")) > 0 })
	all := r.peer.messages()
	p := all[slices.IndexFunc(all, func(m *paho5.Publish) bool { return m.Topic == "reply/7" })]
	r.seen.add("response", fmt.Sprintf("%s %s %s", p.Payload, p.Properties.CorrelationData, p.Properties.User.Get("unit")), "pong c-7 °C")
}

func (r *libraryRun) observeRetained() {
	r.app.await("the retained message arrives", func() bool { return len(r.messages("config/rate")) > 0 })
	m := r.messages("config/rate")[0]
	r.seen.add("retained message", fmt.Sprintf("%s, QoS %s, retain %s", m[wordPayload], m[wordQoS], m[wordRetain]), "10, QoS 1, retain 1")
}

// observeWills checks the usual way to show whether a device is there: it retains "online"
// after each CONNACK, and has "offline" as its retained Will. The Will of the broken connection
// must not overwrite the "online" of the next one.
func (r *libraryRun) observeWills() {
	wills := func() int { return countOf(r.peer.payloads("status"), "offline") }
	r.seen.add("Will at the failure", r.app.settles(func() bool { return wills() > 0 }), "true")
	r.seen.add("retained status after the failure", r.retainedStatus(), "online")
	status := r.peer.payloads("status")
	r.seen.add("last status after the failure", status[len(status)-1], "online")

	before := wills()
	r.app.kill()
	eventually(r.t, "the Will of the killed program", func() error {
		if wills() == before {
			return fmt.Errorf("status %v", r.peer.payloads("status"))
		}
		return nil
	})
}

// retainedStatus returns what a new subscriber gets.
func (r *libraryRun) retainedStatus() string {
	c := connectCounterpart(r.t, r.site, "newcomer", 0, "status")
	r.app.await("the retained status arrives", func() bool { return len(c.payloads("status")) > 0 })
	return c.payloads("status")[0]
}
