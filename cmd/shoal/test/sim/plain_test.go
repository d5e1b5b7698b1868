package sim

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// This file has the rules of plainBroker: whatever the cluster does, one broker could have done.

const (
	lastWord     = "the last word stays the last"
	presentValue = "a subscriber has the present value"
	stillServed  = "a connected client is served"
)

// finding is a broken rule. The events of two clients around a time explain it.
type finding struct {
	promise, text  string
	at             time.Time
	client, writer string
}

// kind is the same for findings that differ only in their clients and messages.
func (f finding) kind() string { return f.promise + f.text[strings.LastIndexByte(f.text, ']')+1:] }

// check judges the connected clients when the run has come to rest, and then sends each of them a probe.
func (b *plainBroker) check() {
	if b.await(b.judgeAll) {
		probes := b.sendProbes()
		b.await(func() []finding { return b.judgeProbes(probes) })
	}
}

// await waits for the last deliveries, as long as the findings get fewer. It reports the first finding of each kind that stays.
func (b *plainBroker) await(judge func() []finding) (ok bool) {
	var found []finding
	for fewest, since := math.MaxInt, time.Now(); ; time.Sleep(2 * time.Second) {
		if found = judge(); len(found) < fewest {
			fewest, since = len(found), time.Now()
		}
		if len(found) == 0 || time.Since(since) > 2*grace {
			break
		}
	}
	slices.SortFunc(found, func(a, b finding) int { return a.at.Compare(b.at) })
	counts := map[string]int{}
	for _, f := range found {
		counts[f.kind()]++
	}
	for _, f := range found {
		if n := counts[f.kind()]; n > 0 {
			b.w.ViolateAt(f.promise, f.at, []string{f.client, f.writer}, "%s %s (1 of %d)", f.client, f.text, n)
			delete(counts, f.kind())
		}
	}
	return len(found) == 0
}

// connected returns the sessions whose clients are connected. The caller holds mu.
func (b *plainBroker) connected() []*plainSession {
	return slices.DeleteFunc(slices.Collect(maps.Values(b.sessions)), func(s *plainSession) bool { return s.wire.isEnded })
}

func (b *plainBroker) judgeAll() (found []finding) {
	dropped := map[*wire][]finding{} // by full queues
	b.with(func() {
		found = slices.Concat(b.judgeDoubts(), b.judgeHeldBack(), b.judgeDrops())
		for _, s := range b.connected() {
			if servertest.SharedHasNoOrder.If(s.isOpaque) || len(s.subscriptions) == 0 {
				continue
			}
			found = append(found, b.judgeEndings(s)...)
			mayOverflow := b.mayOverflow(s)
			for name, words := range b.topics {
				if subs := slices.DeleteFunc(s.matching(name), func(x *subscription) bool { return x.held.IsZero() }); len(subs) > 0 {
					found = append(found, b.judgeValue(s, subs, words, mayOverflow)...)
					for _, m := range s.gaps(subs, words) {
						f := finding{servertest.NoLoss, "never gets " + m.String(), m.acked, s.wire.client, m.writer()}
						if servertest.QueueOverflows.If(mayOverflow(m)) {
							f.text += ", and does not count it as lost"
							dropped[s.wire] = append(dropped[s.wire], f)
						} else {
							found = append(found, f)
						}
					}
				}
			}
		}
	})
	for x, list := range dropped {
		if uint64(len(list)) > b.w.droppedFor(x.client) {
			found = append(found, list...)
		}
	}
	return found
}

// droppedFor returns how many messages the session of a client counts as lost.
func (w *world) droppedFor(client string) uint64 {
	if s, _ := w.ready()[0].Node().Session(w.running, client); s != nil {
		return s.Dropped
	}
	return 0
}

// spaceNewsTime is how long messages may go on waiting when the disks have space again: a second each for a node's look at its
// disk, for gossip to tell the others, and for their next look.
const spaceNewsTime = 3 * time.Second

// judgeEndings finds the messages that have ended behind a later one of their connection and topic. No counter excuses that.
func (b *plainBroker) judgeEndings(s *plainSession) (found []finding) {
	for _, e := range s.endings {
		m, later := e.last, e.newest
		switch {
		case m == later:
		case m.isRepeated: // then it is the later one
		case e.isRetained && slices.ContainsFunc(s.matching(m.topic), func(x *subscription) bool { return later.number <= x.replaysAfter }):
			// A later SUBSCRIBE has asked for it.
		case e.isRedeliver && (e.newestQoS == packet.QoS0 || s.skipsAnswers):
			// Any broker repeats just what has no answer.
		case qos0Overtakes.If(e.newestQoS == packet.QoS0 && m.qos > packet.QoS0 && (!e.isRetained && e.at.Sub(m.sent) > time.Second || b.wasBehind(s, e.newestAt) || b.w.wasFullSince(m.lineBegan().Add(-spaceNewsTime)))):
		default:
			text := fmt.Sprintf("ends with %s, behind %s", m, later)
			if e.isRetained {
				text += ", as the retained value"
			}
			if slices.ContainsFunc(s.matching(m.topic), func(x *subscription) bool { return later.sent.Before(x.renewed) }) {
				text += "; the later one was sent before SUBACK"
			}
			found = append(found, finding{lastWord, text, e.at, s.wire.client, m.writer()})
		}
	}
	return found
}

// wasBehind reports whether a session still lacked a message of its queue at a time that had been due for a second.
func (b *plainBroker) wasBehind(s *plainSession, at time.Time) bool {
	return b.getsLater(s, at, func(a arrival) bool { return at.Sub(a.due) >= time.Second })
}

// getsLater reports whether a session has got a message of its queue from a time on for which match holds.
func (b *plainBroker) getsLater(s *plainSession, from time.Time, match func(arrival) bool) bool {
	return slices.ContainsFunc(b.wires, func(x *wire) bool {
		return x.session == s && slices.ContainsFunc(x.arrivals, func(a arrival) bool { return !a.due.IsZero() && !a.at.Before(from) && match(a) })
	})
}

// judgeValue applies to a topic with one writer, whose last message was retained. A session that has asked for it has that value.
func (b *plainBroker) judgeValue(s *plainSession, subs []*subscription, words []*word, mayOverflow func(*word) bool) []finding {
	m, has, x := words[len(words)-1], s.last[words[0].topic], s.wire
	if !m.retain || has == m || has == nil && m.isEmpty || slices.ContainsFunc(words, func(other *word) bool {
		return other.number > m.number || twoWriters.If(m.from != nil && other.writer() != m.writer())
	}) {
		return nil
	}
	// No broker keeps messages of QoS 0 for a client that is away, and a SUBSCRIBE does not tell of a deletion.
	i := slices.IndexFunc(subs, func(sub *subscription) bool {
		return min(sub.qos, m.qos) > packet.QoS0 || sub.askedOn == x && !m.isEmpty || m.number > sub.since && m.sent.After(x.accepted)
	})
	if i < 0 {
		return nil
	}
	switch isQoS0 := min(subs[i].qos, m.qos) == packet.QoS0; {
	case retainedQoS0IsLost.If(m.qos == packet.QoS0 && !b.hasOutlived(m)), unansweredValue.If(m.qos > packet.QoS0 && m.acked.IsZero()):
	case fullDiskLosesValue.If(isQoS0 && b.w.wasFullDuring(period{m.sent.Add(-grace), b.routedBy(m)})):
	case onlyFirstValue.If(!isQoS0 && mayOverflow(m)):
	case servertest.QoS0HasOneConnection.If(has != nil && has.from != m.from && max(has.qos, m.qos) == packet.QoS0):
	case orderOfOneQoS.If(has != nil && (has.from != m.from || has.isRepeated) && (has.qos != m.qos || m.from == nil) && has.acked.IsZero()):
	case orderOfOneQoS.If(m.isRepeated && m.qos == packet.QoS2 && slices.ContainsFunc(words, func(other *word) bool {
		// No broker takes the repeat of a QoS 2 message again, so that of an earlier one with QoS 1 comes last.
		return other.isRepeated && other.qos == packet.QoS1 && (other == has || has == nil && other.isEmpty)
	})):
	default:
		return []finding{{presentValue, fmt.Sprintf("has %v, but the value is %s", has, m), latest(latest(m.sent, m.acked), subs[i].renewed), x.client, m.writer()}}
	}
	return nil
}

// gaps returns the acknowledged messages of a topic that the session lacks, although they were sent after its SUBACK.
func (s *plainSession) gaps(subs []*subscription, words []*word) (list []*word) {
	seen := map[*word]bool{}
	for _, m := range words {
		isOwed := func(sub *subscription) bool { return sub.owes(m) }
		if !s.got[m] && !m.acked.IsZero() && m.from != nil && !seen[m] && slices.ContainsFunc(subs, isOwed) {
			seen[m], list = true, append(list, m)
		}
	}
	return list
}

// lastProbe is a message that one of some sessions has to get. There are several only for a Shared Subscription.
type lastProbe struct {
	*packet.Publish
	sessions []*plainSession
	qos      packet.QoS // the lowest of their subscriptions
}

// sendProbes publishes a message for each Topic Filter of the connected clients. The readers of a history get these too,
// which settleHistories checks.
func (b *plainBroker) sendProbes() []*lastProbe {
	const name = "last-probe"
	w, byTopic, byReader := b.w, map[string]*packet.Publish{}, map[[2]string]*lastProbe{}
	c := w.newController(name, packet.V5, true)
	b.with(func() {
		for _, s := range b.connected() {
			for filter, sub := range s.subscriptions {
				reader := [2]string{s.wire.client, filter}
				if levels := strings.SplitN(filter, "/", 3); levels[0] == "$share" {
					reader[0], filter = "", levels[2]
				}
				topic := strings.NewReplacer("+", "probe", "#", "probe").Replace(filter)
				if sub.held.IsZero() || strings.HasPrefix(topic, "$") {
					continue
				}
				if byTopic[topic] == nil { // the clients of the ledger accept only its messages
					byTopic[topic] = w.ledger.NewMessage(servertest.Source{Topic: topic, QoS: packet.QoS1, Publisher: name}).Packet()
					c.order(byTopic[topic])
				}
				if byReader[reader] == nil {
					byReader[reader] = &lastProbe{Publish: byTopic[topic], qos: sub.qos}
				}
				p := byReader[reader]
				p.sessions, p.qos = append(p.sessions, s), min(p.qos, sub.qos)
			}
		}
	})
	if err := c.deliver(); err != nil {
		w.Violate(stillServed, name, "without faults, %v", err)
	}
	return slices.Collect(maps.Values(byReader))
}

func (b *plainBroker) judgeProbes(probes []*lastProbe) (found []finding) {
	b.with(func() {
		for _, p := range probes {
			m := b.words[b.keyOf(p.Publish)]
			switch {
			case m == nil || slices.ContainsFunc(p.sessions, func(s *plainSession) bool { return s.got[m] || s.wire.isEnded }):
			case servertest.QoS0IsDropped.If(p.qos == packet.QoS0 && b.w.leadersChangedAround(m.sent)):
			default:
				found = append(found, finding{stillServed, "never gets the probe " + m.String(), m.sent, p.sessions[0].wire.client, m.writer()})
			}
		}
	})
	return found
}

// mayEndAtFence reports whether a node that was away since a time may close a connection when it is back.
func (b *plainBroker) mayEndAtFence(x *wire, since time.Time) (may bool) {
	if x == nil { // nothing is known of it
		return true
	}
	b.with(func() {
		var hasRetained, hasQoS2 bool
		for _, m := range b.words {
			if latest(m.sent, m.acked).Before(since.Add(-time.Second)) {
				continue
			}
			if m.from == x {
				hasRetained, hasQoS2 = hasRetained || m.retain, hasQoS2 || m.qos == packet.QoS2
			}
			may = may || cleanMayHaveMissed.If(x.isClean && (x.session.isOpaque || slices.ContainsFunc(x.session.matching(m.topic), func(s *subscription) bool {
				return m.retain || min(m.qos, s.qos) > packet.QoS0
			})))
		}
		may = may || retainedQoS2Closes.If(hasRetained && hasQoS2)
	})
	return may
}

// TestRepeatBeforePubrelIsNoDelivery: a client passes a message of QoS 2 to its application only once until it gets PUBREL
// ([MQTT-4.3.3-10]). So a repeat before that cannot end behind a later message, and one after it does.
func TestRepeatBeforePubrelIsNoDelivery(t *testing.T) {
	for isReleased, want := range map[bool]int{false: 0, true: 1} {
		b := newPlainBroker(&world{})
		run := &packet.Publish{Topic: []byte("t"), Payload: []byte("run"), QoS: packet.QoS2, PacketID: 1}
		stop := &packet.Publish{Topic: []byte("t"), Payload: []byte("stop"), QoS: packet.QoS1, PacketID: 2}
		controller, device := b.resume("controller"), b.resume("device")
		controller.Sent(run)
		controller.Sent(stop)
		device.Received(run)
		device.Sent(&packet.Ack{Type: packet.TypePubrec, PacketID: 1})
		device.Received(stop)
		device.Sent(&packet.Ack{Type: packet.TypePuback, PacketID: 2})
		if isReleased {
			device.Received(&packet.Ack{Type: packet.TypePubrel, PacketID: 1})
		}
		run.Dup = true
		b.resume("device").Received(run)
		if found := b.judgeEndings(b.sessions["device"]); len(found) != want {
			t.Errorf("after PUBREL %t: the checker finds %v, want %d", isReleased, found, want)
		}
	}
}

// TestRepeatOfQoS1BeforeOneOfQoS2: if both answers are lost, any broker sends both messages again ([MQTT-4.4.0-1]), and the client
// passes on only the older one. That excuses no other repeat.
func TestRepeatOfQoS1BeforeOneOfQoS2(t *testing.T) {
	for repeats, want := range map[string]int{"run stop": 0, "run": 1, "stop run": 1, "run reconnect stop": 1} {
		b := newPlainBroker(&world{})
		messages := map[string]*packet.Publish{
			"run":  {Topic: []byte("t"), Payload: []byte("run"), QoS: packet.QoS1, PacketID: 1},
			"stop": {Topic: []byte("t"), Payload: []byte("stop"), QoS: packet.QoS2, PacketID: 2},
		}
		controller, device := b.resume("controller"), b.resume("device")
		for _, name := range []string{"run", "stop"} {
			controller.Sent(messages[name])
			device.Received(messages[name])
			messages[name].Dup = true
		}
		device.Sent(&packet.Ack{Type: packet.TypePuback, PacketID: 1})
		device.Sent(&packet.Ack{Type: packet.TypePubrec, PacketID: 2})
		for name := range strings.FieldsSeq("reconnect " + repeats) {
			if name == "reconnect" {
				device = b.resume("device")
			} else {
				device.Received(messages[name])
			}
		}
		if found := b.judgeEndings(device.session); len(found) != want {
			t.Errorf("after the repeats %q the checker finds %v, want %d", repeats, found, want)
		}
	}
}

// resume connects a client of a test of the checker.
func (b *plainBroker) resume(client string) *wire {
	x := b.newWire(nil, false, 0)
	x.Sent(&packet.Connect{ClientID: client})
	x.Received(&packet.Connack{SessionPresent: true})
	return x
}
