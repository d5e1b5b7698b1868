package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
)

// sparkplugScenario has an edge node with one device report to a host application, which is the
// test. Sparkplug prescribes clean sessions and QoS 0, so data may be lost at the failure.
// What counts is whether the host knows afterwards that the edge node is alive.
func sparkplugScenario(t *testing.T, s *site, l launcher) (seen observations) {
	host := sparkplugHost{connectCounterpart(t, s, "host", 0, "spBv1.0/plant/+/edge/#")}
	edge := l.start(t, t.TempDir(), "BROKER="+s.url())
	// step runs do, waits for a message of the kind last, and observes the births and deaths.
	step := func(name, last, want string, do func()) {
		from := len(host.messages())
		do()
		edge.settles(func() bool { return slices.Contains(host.kinds(from), last) })
		seen.add(name, host.lifecycle(from), want)
	}
	// write repeats a command until the device answers: at QoS 0, it misses a new subscription.
	write := func() {
		from := len(host.messages())
		edge.await("the device answers a command", func() bool {
			host.publish("spBv1.0/plant/DCMD/edge/press", 0, sparkplugCommand("valve"))
			return slices.Contains(host.kinds(from), "NDATA")
		})
	}

	edge.await("the edge node is born", func() bool { return slices.Contains(host.kinds(0), "DBIRTH") })
	seen.add("birth", host.lifecycle(0), "NBIRTH:0 DBIRTH:1")
	write()
	rebirth := func() { host.publish("spBv1.0/plant/NCMD/edge", 0, sparkplugCommand("Node Control/Rebirth")) }
	step("rebirth", "DBIRTH", "NBIRTH:0 DBIRTH:1", rebirth)

	step("failure", "NDEATH", "NDEATH NBIRTH:0 DBIRTH:1", func() {
		s.failDuring(t, 200, func() {
			for range burstSize {
				edge.tell("data")
				host.publish("spBv1.0/plant/DCMD/edge/press", 0, sparkplugCommand("speed"))
			}
		})
		edge.await("the edge node is back", func() bool { return len(edge.events("connected")) > 1 })
		write()
	})
	step("rebirth after the failure", "DBIRTH", "NBIRTH:0 DBIRTH:1", rebirth)

	from := len(host.messages())
	edge.kill()
	eventually(t, "the death of the killed edge node", func() error {
		if kinds := host.kinds(from); !slices.Contains(kinds, "NDEATH") {
			return fmt.Errorf("only %v", kinds)
		}
		return nil
	})
	seen.add("death", host.lifecycle(from), "NDEATH")
	t.Logf("%d connections", s.balancer.connections())
	return seen
}

type sparkplugHost struct{ *counterpart }

// kinds returns the types of the messages from an index on, such as NBIRTH.
func (h sparkplugHost) kinds(from int) (kinds []string) {
	for _, m := range h.messages()[from:] {
		kinds = append(kinds, strings.Split(m.Topic, "/")[2])
	}
	return kinds
}

// lifecycle returns the births, with their sequence numbers, and the deaths from an index on.
func (h sparkplugHost) lifecycle(from int) string {
	var words []string
	for _, m := range h.messages()[from:] {
		switch kind := strings.Split(m.Topic, "/")[2]; kind {
		case "NBIRTH", "DBIRTH":
			words = append(words, kind+":"+sparkplugSequence(m.Payload))
		case "NDEATH":
			words = append(words, kind)
		}
	}
	return strings.Join(words, " ")
}

// Numbers of fields, and of a data type, in the schema of Sparkplug B.
const (
	payloadMetrics, payloadSequence           = 2, 3
	metricName, metricDataType, metricBoolean = 1, 4, 14
	sparkplugBoolean                          = 11
)

// sparkplugCommand returns a payload that sets a metric to true.
func sparkplugCommand(name string) string {
	m := protowire.AppendString(protowire.AppendTag(nil, metricName, protowire.BytesType), name)
	m = protowire.AppendVarint(protowire.AppendTag(m, metricDataType, protowire.VarintType), sparkplugBoolean)
	m = protowire.AppendVarint(protowire.AppendTag(m, metricBoolean, protowire.VarintType), 1)
	return string(protowire.AppendBytes(protowire.AppendTag(nil, payloadMetrics, protowire.BytesType), m))
}

// sparkplugSequence returns the sequence number of a payload.
func sparkplugSequence(payload []byte) string {
	for {
		field, _, n := protowire.ConsumeField(payload)
		if n < 0 {
			return "none"
		}
		if field == payloadSequence {
			sequence, _ := protowire.ConsumeVarint(payload[protowire.SizeTag(field):])
			return fmt.Sprint(sequence)
		}
		payload = payload[n:]
	}
}
