package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// load is the clients and the probes of a run.
type load struct {
	*servertest.Load
	w *world
	// ctx and running are those of the probes.
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup

	// These are nil without beginHabits.
	skipper      *skipper
	habits       *habits
	applications []*application

	plant     *plant // nil for none
	gateways  []*gateway
	dormitory *dormitory // nil for none
	shortage  *shortage  // nil for none
	// isWhole: the run has no other clients. Those of a scenario may stay connected without reading.
	isWhole bool
}

func (w *world) newLoad() *load {
	l := &load{w: w, Load: servertest.NewLoad(w.ledger, servertest.LoadConfig{
		Connect: w.connectAnywhere, Backoff: 500 * time.Millisecond, Stay: 40 * time.Second, Away: 20 * time.Second,
	})}
	l.ctx, l.cancel = context.WithCancel(w.running)
	return l
}

func (w *world) connectAnywhere(ctx context.Context, r *rand.Rand, role servertest.Role, hello *packet.Connect) *servertest.Conn {
	port := uint16(mqttPort)
	if role.Limited {
		port = limitedPort
	}
	if c := w.connect(ctx, pick(r, w.processes()...), port, hello, pick(r, time.Second, 5*time.Second, 20*time.Second)); c != nil {
		return c.Conn
	}
	return nil
}

// drain lets the clients finish what they have begun, and checks what they got.
func (l *load) drain() {
	began := time.Now()
	if err := l.Drain(time.Minute); err != nil {
		l.w.Violate(healing, "", "a minute after the end of the load, %v", err)
	} else if took := time.Since(began); took > time.Minute {
		l.w.Violate(healing, "", "the clients need %v to finish", took)
	}
}

func (l *load) judgeAtRest() {
	if l.isWhole {
		l.w.plain.check()
	}
}

func (l *load) stop() {
	l.cancel()
	l.Stop()
	l.running.Wait()
}

// addClients adds the publishers and subscribers of a seed. Subscribers of t/# get all but bursts.
func (l *load) addClients(r *rand.Rand) {
	// The names decide in which shards the sessions are.
	suffix, padding, pace := fmt.Sprint("-", r.IntN(1000)), pick(r, 0, 0, 200, 4000), pick(r, time.Second, 3*time.Second)
	if l.w.neighbours != nil { // all these clients are one user, which has to stay within its share
		padding = 0
	}
	add := func(name string, c servertest.Role) {
		c.Name, c.Version, c.Padding, c.Pace = name+suffix, pick(r, packet.V311, packet.V5, packet.V5), padding, pace
		c.Topic = strings.Replace(c.Topic, "*", c.Name, 1)
		if c.LowestID = oneIn(r, 3); c.Filter == "t/#" && !c.Clean {
			c.ReceiveMaximum = pick[uint16](r, 0, 0, 7)
		}
		if c.ReceiveMaximum > 0 { // it has to catch up
			l.w.place(c.Name, 50*time.Millisecond)
		} else {
			l.w.place(c.Name, time.Second)
		}
		l.Add(r, c)
	}
	anyQoS := func() packet.QoS { return pick(r, packet.QoS0, packet.QoS1, packet.QoS2) }
	add("sub2", servertest.Role{Filter: "t/#", QoS: 2})
	add("sub", servertest.Role{Filter: "t/#", QoS: anyQoS()})
	add("absent", servertest.Role{Filter: "t/#", QoS: pick(r, packet.QoS1, packet.QoS2), Absent: true})
	add("transient", servertest.Role{Filter: "t/#", QoS: anyQoS(), Clean: true})
	if l.w.overflow != "block" { // these clients expect their answers in time; the plant has publishers that wait
		add("limited", servertest.Role{Filter: limitedTopic, QoS: 2, Limited: true, Absent: oneIn(r, 2)})
	}
	if oneIn(r, 2) {
		const filter = "$share/g/t/plain/#"
		mixed := oneIn(r, 3)
		group := l.w.ledger.NewReader(servertest.Reader{Name: "the shared group", Filter: "t/plain/#", QoS: 2, Shared: true, Lossy: mixed})
		add("member1", servertest.Role{Filter: filter, QoS: 2, Group: group})
		add("member2", servertest.Role{Filter: filter, QoS: 2, Group: group, Clean: mixed})
		add("member3", servertest.Role{Filter: filter, QoS: 2, Group: group, Fickle: true})
	}
	add("pub0", servertest.Role{Topic: "t/plain/*", QoS: 0, Clean: oneIn(r, 2)})
	add("pub1", servertest.Role{Topic: "t/plain/*", QoS: 1, Clean: oneIn(r, 3), Will: oneIn(r, 2)})
	add("pub2", servertest.Role{Topic: limitedTopic, QoS: 2, Will: true})
	add("pub2clean", servertest.Role{Topic: "t/plain/*", QoS: 2, Clean: true, Will: oneIn(r, 2)})
	add("kept1", servertest.Role{Topic: "t/kept/*", QoS: 1, Retain: true, Clean: oneIn(r, 3)})
	add("kept2", servertest.Role{Topic: "t/kept/*", QoS: 2, Retain: true, Will: oneIn(r, 2)})
	if oneIn(r, 5) {
		burst := 1000
		if l.w.tails.PartBytes > 0 || l.w.neighbours != nil { // each message may become a file, and the simulated disks keep all files open
			burst = 100
		}
		add("burst", servertest.Role{Topic: "burst", QoS: 1, Burst: burst})
		add("fast", servertest.Role{Filter: "burst", QoS: 1, Clean: oneIn(r, 2)})
	}
}

// limitedTopic has only QoS 2 messages of a persistent session, so the number of their copies is known.
const limitedTopic = "t/plain/counted"
