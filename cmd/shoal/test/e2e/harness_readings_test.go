package e2e

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/mqttclient"
)

const (
	sensorCount = 10_000
	// gatewayCount divides sensorCount, so each topic has one publisher.
	gatewayCount = 10
	sensorFilter = "plant/data/#"
)

// sensors publish numbered readings of JSON, in turn. One goroutine at a time uses them.
type sensors struct {
	t        testing.TB
	qos      packet.QoS
	gateways []*mqttclient.Client
	rand     *rand.Rand
	// sent counts the readings, and bytes their payloads.
	sent, bytes int
	// topics is how many there are. A readingTally needs sensorCount.
	topics int
}

func newSensors(t testing.TB, c *cluster, qos packet.QoS) *sensors {
	s := &sensors{t: t, qos: qos, topics: sensorCount, rand: rand.New(rand.NewPCG(1, 1))}
	for i := range gatewayCount {
		o := c.options(fmt.Sprint("gateway-", i))
		o.First, o.Window = i%len(o.Servers), 500
		s.gateways = append(s.gateways, openClient(t, o))
	}
	return s
}

// options returns those of a persistent session.
func (c *cluster) options(id string) mqttclient.Options {
	o := mqttclient.Options{Dialer: mqttclient.Dialer{Network: "tcp"}, Servers: c.addrs(), Connect: packet.Connect{Version: packet.V311, ClientID: id, KeepAlive: 60}}
	if a := c.access; a != nil {
		o.TLS, o.Connect.Username, o.Connect.Password = a.tls, a.user, []byte(a.password)
		o.Connect.HasUsername, o.Connect.HasPassword = true, true
	}
	return o
}

// read connects a persistent session that gives its messages to a tally.
func (c *cluster) read(t testing.TB, id, filter string, into *readingTally) *mqttclient.Client {
	o := c.options(id)
	o.Subscribe.Subscriptions = []packet.Subscription{{Filter: filter, QoS: 2}}
	o.Message = func(p *packet.Publish) bool { into.count(p.Payload); return true }
	return openClient(t, o)
}

// reading returns the payload of reading n of all sensors.
func reading(r *rand.Rand, n int) []byte {
	payload := fmt.Appendf(make([]byte, 0, 176), `{"d":%d,"n":%d,"t":%d`, n%sensorCount, n/sensorCount, time.Now().UnixMicro())
	number := func(name string, value float64, digits int) {
		payload = strconv.AppendFloat(append(append(append(payload, `,"`...), name...), `":`...), value, 'f', digits, 64)
	}
	number("temperature", 20+r.NormFloat64(), 2)
	number("humidity", 45+r.NormFloat64(), 1)
	number("pressure", 1013+r.NormFloat64(), 1)
	number("vibration", r.Float64(), 4)
	number("rssi", -50-30*r.Float64(), 0)
	return append(payload, `,"state":"running","firmware":"4.2.1"}`...)
}

// sendUpTo publishes until there are so many readings. The last ones are not acknowledged yet.
func (s *sensors) sendUpTo(total int) {
	for ; s.sent < total; s.sent++ {
		sensor := s.sent % s.topics
		payload := reading(s.rand, s.sent)
		s.bytes += len(payload)
		p := &packet.Publish{Topic: strconv.AppendInt([]byte("plant/data/sensor-"), int64(sensor), 10), QoS: s.qos, Payload: payload}
		if err := s.gateways[sensor%gatewayCount].Publish(s.t.Context(), p); err != nil {
			s.t.Fatal(err)
		}
	}
}

// settle waits until all readings are acknowledged.
func (s *sensors) settle() {
	for _, g := range s.gateways {
		must(s.t, g.Settle(s.t.Context()))
	}
}

// goOnUntil publishes so many readings a second until a count has reached those that were sent before. It is patient as
// long as the count rises.
func (s *sensors) goOnUntil(perSecond int, count func() int64) {
	s.t.Helper()
	goal, last, rose := int64(s.sent), int64(0), time.Now()
	for tick := time.Tick(50 * time.Millisecond); last < goal; <-tick {
		s.sendUpTo(s.sent + perSecond/20)
		if now := count(); now > last {
			last, rose = now, time.Now()
		} else if time.Since(rose) > patience {
			s.t.Fatalf("%d of %d readings have come, and no more", last, goal)
		}
	}
	s.settle()
}

// readingTally counts the readings that arrive. Safe for concurrent use.
type readingTally struct {
	distinct atomic.Int64

	mu            sync.Mutex
	seen          [sensorCount][]bool
	doubled, late int
}

func (a *readingTally) count(payload []byte) {
	field := func() int {
		_, payload, _ = bytes.Cut(payload, []byte(":"))
		n, _ := strconv.Atoi(string(payload[:bytes.IndexByte(payload, ',')]))
		return n
	}
	seen, n := &a.seen[field()], field()
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case n >= len(*seen):
		*seen = append(*seen, make([]bool, n+1-len(*seen))...)
	case (*seen)[n]:
		a.doubled++
		return
	default:
		a.late++
	}
	(*seen)[n] = true
	a.distinct.Add(1)
}

// await waits for so many readings. It returns how many came twice, and after a later one of their sensor.
func (a *readingTally) await(t testing.TB, who string, total int) (doubled, late int) {
	t.Helper()
	awaitCount(t, "the readings of "+who, a.distinct.Load, int64(total))
	a.mu.Lock()
	defer a.mu.Unlock()
	t.Logf("%s has %d readings: %d doubled, %d out of order", who, a.distinct.Load(), a.doubled, a.late)
	return a.doubled, a.late
}
