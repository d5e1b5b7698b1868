package scenario_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// askTrace traces a message that is published on node a, for a durable subscriber on b and a
// transient one on c. The events of all nodes tell what happened, in the right order.
func (d *described) askTrace(a, b, c *node) {
	d.t.Helper()
	durable := b.Dial(packet.V5)
	durable.Connect(mqtttest.ID("durable"), mqtttest.Expiry(3600))
	durable.Subscribe("trace/+", 1)
	transient := c.Dial(packet.V5)
	transient.Connect(mqtttest.ID("transient"))
	transient.Subscribe("trace/#", 1)
	publisher := a.Dial(packet.V5)
	publisher.Connect(mqtttest.ID("publisher"))

	next, end := d.stream("/api/v1/trace?for=1h&topic=trace/%23")
	for nodes := map[string]bool{}; len(nodes) < 3; {
		if e := next(); e.Kind == event.Watching {
			nodes[e.Node] = true
		} else {
			d.t.Fatalf("before all nodes are watched: %+v", e)
		}
	}
	publisher.Publish("trace/1", "on", 1)
	for _, s := range []*mqtttest.Client{durable, transient} {
		p := s.ExpectPublish("trace/1", "on")
		s.Write(&packet.Ack{Type: packet.TypePuback, PacketID: p.PacketID})
	}
	var events []event.Event
	for acks, answers, appends := 0, 0, 0; acks < 2 || answers < 1 || appends < 1; { // each node's come in order
		e := next()
		switch events = append(events, e); e.Kind {
		case event.Ack:
			acks++
		case event.Answer:
			answers++
		case event.Append:
			appends++
		}
		if e.Topic != "trace/1" || e.QoS != 1 {
			d.t.Errorf("%+v", e)
		}
	}
	end()
	slices.SortStableFunc(events, func(a, b event.Event) int { return a.Time.Compare(b.Time) }) // one may have come late
	var got []string
	leader := ""
	for _, e := range events {
		if got = append(got, fmt.Sprintf("%s %s %s", e.Node, e.Kind, e.Client)); e.Kind == event.Append {
			leader = e.Node
		}
	}
	for _, order := range [][]string{
		{"a publish publisher", "a match publisher", leader + " append durable", "b deliver durable", "b ack durable"},
		{"a match publisher", "a forward publisher", "c deliver transient", "c ack transient"},
		{leader + " append durable", "a answer publisher"},
	} {
		last := -1
		for _, e := range order {
			at := slices.Index(got, e)
			if at <= last {
				d.t.Errorf("%q is not after the one before it in %q", e, got)
			}
			last = at
		}
	}
	durable.Disconnect()
	transient.Disconnect()
	publisher.Disconnect()
}

// stream begins a request whose answer has an event on each line. next waits for one.
func (d *described) stream(path string) (next func() event.Event, end func()) {
	d.t.Helper()
	ctx, cancel := context.WithCancel(d.t.Context())
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, d.base+path, nil)
	if err != nil {
		d.t.Fatal(err)
	}
	resp, err := d.client.Do(r)
	if err != nil {
		d.t.Fatal(err)
	}
	if resp.StatusCode != http.StatusOK {
		d.t.Fatalf("%s: %s", path, resp.Status)
	}
	in := bufio.NewReader(resp.Body)
	next = func() (e event.Event) {
		d.t.Helper()
		line, err := in.ReadBytes('\n')
		if err != nil {
			d.t.Fatal(err)
		}
		if err := d.check(http.MethodGet, strings.Split(path, "?")[0], resp, line); err != nil {
			d.t.Errorf("%s: %v", line, err)
		}
		if err := json.Unmarshal(line, &e); err != nil {
			d.t.Fatal(err)
		}
		return e
	}
	return next, func() {
		cancel()
		resp.Body.Close()
	}
}
