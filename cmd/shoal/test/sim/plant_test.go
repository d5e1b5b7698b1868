package sim

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// plant is lines, each of a controller and its devices. They check nothing of their messages: plainBroker does.
type plant struct {
	l        *load
	lines    []*line
	devices  []*plantDevice
	operator sync.WaitGroup
}

// lineHabits are drawn for each line. Each message and each device then takes one value of each list.
type lineHabits struct {
	publishQoS []packet.QoS
	retain     []bool
	lengths    []int         // how many messages the controller sends to a topic at once
	pace       time.Duration // the longest time until it does that again
	// presets: it begins with messages for all devices. greets: it sends some whenever a device has subscribed.
	presets, greets bool
	// movesOn: it leaves a topic for good after a few messages, so that each fault meets last words. clears: it may end with a deletion.
	movesOn, clears bool

	subscribeQoS []packet.QoS
	isClean      []bool
	resubscribes []bool // also if its session is present
	overlaps     []bool // it has a second subscription for the same topics
	// shift is the time after which all devices leave, to return together; 0 for never.
	shift time.Duration
	// hasOneNode: they all connect to the same node, while that runs.
	hasOneNode bool
}

func drawLineHabits(r *rand.Rand) lineHabits {
	return lineHabits{
		publishQoS: some(r, packet.QoS0, packet.QoS1, packet.QoS2), retain: pick(r, []bool{true}, []bool{true, false}, []bool{true, false}),
		lengths: some(r, 1, 2, 4), pace: pick(r, 300*time.Millisecond, time.Second, 5*time.Second),
		presets: !oneIn(r, 4), greets: !oneIn(r, 3), movesOn: !oneIn(r, 5), clears: oneIn(r, 3),
		subscribeQoS: some(r, packet.QoS0, packet.QoS1, packet.QoS2), isClean: some(r, true, false), resubscribes: some(r, true, false),
		overlaps: pick(r, []bool{false}, []bool{false}, []bool{true, false}),
		shift:    pick(r, 0, 0, 15*time.Second, 35*time.Second), hasOneNode: oneIn(r, 3),
	}
}

// line is a controller and its devices. Each has its own topics below the line's name.
type line struct {
	lineHabits
	name       string
	controller *controller
	begins     time.Time // when its devices first connect
	node       int       // for hasOneNode

	mu       sync.Mutex
	rand     *rand.Rand
	count    int   // of its messages
	episodes []int // by device, the number of its present topic
	left     []string
}

// addPlant starts some lines of a few devices. With hasCrowd, the first has a fleet.
func (l *load) addPlant(r *rand.Rand, hasCrowd bool) {
	l.plant = &plant{l: l}
	for i := range pick(r, 3, 6) {
		size := pick(r, 3, 4, 6)
		if hasCrowd && i == 0 {
			size = pick(r, 60, 300, 300, 800)
		}
		l.plant.addLine(fork(r), fmt.Sprint("line", i, "-", r.IntN(1000)), size)
	}
}

func (p *plant) addLine(r *rand.Rand, name string, size int) {
	l, w := p.l, p.l.w
	n := &line{lineHabits: drawLineHabits(r), name: name, rand: fork(r), episodes: make([]int, size), node: r.IntN(mostNodes)}
	n.begins = time.Now().Add(between(r, time.Second, pick(r, 3*time.Second, 25*time.Second)))
	n.controller = w.newController(name, pick(r, packet.V311, packet.V5), oneIn(r, 2))
	n.controller.window, n.controller.feedsSmallQueue = pick(r, 1, 256, 256, 256), size <= 10 && oneIn(r, 3)
	if size > 10 { // or it would need minutes
		n.controller.window = 256
	} else {
		w.place(name, time.Second)
	}
	w.Note("%s has %d devices, and the habits %+v", name, size, n.lineHabits)
	for i := range size {
		d := &plantDevice{
			l: l, line: n, rand: fork(r), index: i, name: fmt.Sprint(name, "-", i), version: pick(r, packet.V311, packet.V5), port: plantPort,
			qos: pick(r, n.subscribeQoS...), isClean: pick(r, n.isClean...), resubscribes: pick(r, n.resubscribes...), filters: []string{n.topicOf(i, 0)},
		}
		if i < 2 { // a panel shows the whole line
			d.filters[0] = name + "/#"
		} else if n.movesOn {
			d.filters[0] = fmt.Sprint(name, "/", i, "/+")
		}
		if i == 0 && n.controller.feedsSmallQueue { // watchLosses expects this prefix
			d.name, d.port, d.isClean = "limited-"+d.name, limitedPort, false
		} else if pick(r, n.overlaps...) {
			d.filters = append(d.filters, fmt.Sprint(name, "/", i, "/#"))
		}
		w.place(d.name, w.farthestDevice(i < 2))
		if p.devices = append(p.devices, d); n.presets {
			n.command(i)
		}
		l.running.Go(d.run)
	}
	p.lines = append(p.lines, n)
	l.running.Go(func() { n.controller.run(l.ctx) })
	l.running.Go(func() {
		for worldtest.Pause(l.ctx, between(r, 0, n.pace)) && !l.IsEnding() {
			if device := r.IntN(size); n.controller.backlog() < 50 {
				n.command(device)
			}
		}
	})
}

func (n *line) topicOf(device, episode int) string {
	return fmt.Sprint(n.name, "/", device, "/", episode)
}

// command lets the controller send the next messages of a device.
func (n *line) command(device int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	r, topic := n.rand, n.topicOf(device, n.episodes[device])
	for range pick(r, n.lengths...) {
		n.count++
		n.controller.order(&packet.Publish{Topic: []byte(topic), QoS: pick(r, n.publishQoS...), Retain: pick(r, n.retain...), Payload: fmt.Append(nil, "order#", n.count)})
	}
	if !n.movesOn || oneIn(r, 2) {
		return
	}
	if n.episodes[device]++; n.clears && oneIn(r, 2) {
		n.controller.order(&packet.Publish{Topic: []byte(topic), QoS: pick(r, n.publishQoS...), Retain: true})
	} else {
		n.left = append(n.left, topic)
	}
}

// nextShift returns when the devices next connect together.
func (n *line) nextShift() time.Time {
	if since := time.Since(n.begins); since >= 0 && n.shift > 0 {
		return n.begins.Add(since.Truncate(n.shift) + n.shift)
	}
	return n.begins
}

// plantDevice is a subscriber that answers all messages at once. Its goroutine owns the fields without a note.
type plantDevice struct {
	l                     *load
	line                  *line
	rand                  *rand.Rand
	index                 int
	name                  string
	version               packet.Version
	port                  uint16
	qos                   packet.QoS
	filters               []string
	isClean, resubscribes bool

	isSubscribed bool
	// sessionBegan is when its session has or may have begun; zero before the first CONNACK.
	sessionBegan time.Time
	isListening  atomic.Bool
	orders       deviceOrders
}

func (d *plantDevice) run() {
	ctx, n := d.l.ctx, d.line
	for pause, backoff := time.Until(n.begins), time.Second/2; worldtest.Pause(ctx, pause); {
		c := d.connect(ctx)
		if c == nil {
			pause, backoff = between(d.rand, 0, backoff), min(2*backoff, 8*time.Second)
			continue
		}
		pause, backoff = between(d.rand, 0, 100*time.Millisecond), time.Second/2
		if d.subscribe(ctx, c) && d.listen(ctx, c) {
			pause = time.Until(n.nextShift())
		}
		if oneIn(d.rand, 2) {
			c.Disconnect()
		}
		c.Close()
	}
}

func (d *plantDevice) connect(ctx context.Context) (c *conn) {
	w := d.l.w
	hello := &packet.Connect{Version: d.version, ClientID: d.name, CleanStart: d.isClean, HasSessionExpiry: !d.isClean, SessionExpiry: math.MaxUint32}
	all := w.processes()
	at := pick(d.rand, all...)
	if d.line.hasOneNode && at != nil && at.Ready() == nil {
		if favourite := all[d.line.node%len(all)]; favourite.Ready() == nil {
			at = favourite
		}
	}
	if d.orders.mayBeBanned() {
		c = d.connectDespiteBan(ctx, at, hello)
	} else {
		c = w.connect(ctx, at, d.port, hello, 20*time.Second)
	}
	if c != nil && !d.isClean {
		d.checkSession(c)
	}
	if c == nil && !d.sessionBegan.IsZero() || c != nil && !c.Connack.SessionPresent {
		d.sessionBegan = time.Now()
	}
	return c
}

func (d *plantDevice) subscribe(ctx context.Context, c *conn) bool {
	if d.isSubscribed && c.Connack.SessionPresent && !d.resubscribes && !d.l.w.mayBeDeleted(d.name) {
		return true
	}
	d.isSubscribed = false
	for i, filter := range d.filters {
		p, asked := &packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: filter, QoS: d.qos}}}, time.Now()
		if len(d.filters) > 1 {
			p.SubscriptionID = uint32(i + 1)
		}
		c.Send(p)
		if a, ok := servertest.Await[*packet.Suback](ctx, c.Conn, "SUBACK", nil); !ok || !c.Succeeded(asked, "SUBSCRIBE", a.Codes[0]) {
			worldtest.Pause(ctx, time.Second)
			return false
		}
	}
	if d.isSubscribed = true; d.line.greets && !d.l.IsEnding() && d.line.controller.backlog() < 4*len(d.line.episodes) {
		d.line.command(d.index)
	}
	return true
}

// listen reads until the connection ends, or reports that the shift has.
func (d *plantDevice) listen(ctx context.Context, c *conn) (isShiftOver bool) {
	d.isListening.Store(true)
	defer d.isListening.Store(false)
	leaves := d.line.nextShift().Add(-d.line.shift / 4)
	for ctx.Err() == nil && !c.Ended {
		wakes := time.Now().Add(3 * time.Second)
		if d.line.shift > 0 && !d.l.IsEnding() && leaves.Before(wakes) {
			if wakes = leaves; !leaves.After(time.Now()) {
				return true
			}
		}
		c.Answer(c.Next(wakes))
	}
	return false
}

// settle waits until all devices listen, and the controllers have published everything. The load has ended. p may be nil.
func (p *plant) settle() {
	if p == nil {
		return
	}
	w := p.l.w
	p.operator.Wait()
	err := until(2*time.Minute, func() (err error) {
		for _, d := range p.devices {
			if !d.isListening.Load() {
				return fmt.Errorf("%s is not connected, or has no SUBACK", d.name)
			}
		}
		for _, n := range p.lines {
			err = errors.Join(err, n.controller.isDone())
		}
		return err
	})
	if err != nil {
		w.Violate(healing, "", "two minutes after the end of the load, %v", err)
	}
	time.Sleep(patience)
	for _, d := range p.devices {
		if d.port == limitedPort {
			w.droppedElsewhere.Add(w.droppedFor(d.name))
		}
	}
}
