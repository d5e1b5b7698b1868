package sim

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

const (
	keepsBacklog = "a backlog moves only to a safe place"
	// visitorHolds is how many messages a clean member with a Receive Maximum of 10 may take with it when its process ends.
	visitorHolds = 10 + 64 + 128
)

// application is a persistent member of a Shared Subscription, with its publisher and its visitors. None of their habits may cost a
// message, so the shards count no loss. One goroutine does all in turn, and owns the fields until done is closed.
type application struct {
	l    *load
	rand *rand.Rand
	name string
	// filters are those of two groups that match the same topic. The application is a member of the first.
	filters [2]string
	habits  []func()
	// isMember: that is known, and also that it has left the other group.
	isMember bool
	// unsure is a process that may still deliver a message whose publisher has got no answer.
	unsure *process
	// visits are those with QoS 1.
	visits []appVisit
	last   int
	// unread has the numbers of the messages that were acknowledged to their publisher, and by no reader.
	unread       map[int]bool
	ending, done chan struct{}
}

// appConn is a connection, with the messages that have come while it waited for something else.
type appConn struct {
	*conn
	early []*packet.Publish
}

// appVisit is that of a clean member, at a process with this boot.
type appVisit struct {
	at   *process
	boot uint64
}

// addApplications adds one application that changes its filters, and one whose group has members that crash.
func (l *load) addApplications(r *rand.Rand) {
	for _, name := range []string{"changer", "worker"} {
		a := &application{l: l, rand: fork(r), name: fmt.Sprint(name, "-", r.IntN(1000)), unread: map[int]bool{}, ending: make(chan struct{}), done: make(chan struct{})}
		a.filters = [2]string{"$share/store/job/" + a.name + "/+", "$share/store/job/" + a.name + "/#"}
		a.habits = []func(){a.publish, a.publish, a.publish, a.work, a.look}
		switch {
		case name == "changer": // other members would get a copy from the old group, which would hide a loss
			a.habits = append(a.habits, a.changeFilter, a.unsubscribe)
		case oneIn(r, 2):
			a.habits = append(a.habits, a.crash, a.crash, a.visit)
		default:
			a.habits = append(a.habits, a.crash, a.crash)
		}
		l.applications = append(l.applications, a)
		l.running.Go(a.run)
	}
}

func (a *application) run() {
	defer close(a.done)
	for worldtest.Pause(a.l.ctx, between(a.rand, 0, 2*time.Second)) {
		select {
		case <-a.ending:
			return
		default:
		}
		if habit := pick(a.rand, a.habits...); a.isMember {
			habit()
		} else if c := a.join(); c != nil {
			c.Disconnect()
		}
	}
}

func (a *application) connect(at *process, client string, isClean bool) *appConn {
	hello := &packet.Connect{Version: packet.V311, ClientID: client, CleanStart: isClean}
	if isClean {
		hello.Version, hello.ReceiveMaximum = packet.V5, 10
	}
	if c := a.l.w.connect(a.l.ctx, at, mqttPort, hello, 5*time.Second); c != nil {
		return &appConn{conn: c}
	}
	return nil
}

func (a *application) anyProcess() *process { return pick(a.rand, a.l.w.ready()...) }

// request sends SUBSCRIBE or UNSUBSCRIBE, and reports whether it has succeeded. It acknowledges no message.
func (a *application) request(c *appConn, p packet.Packet) bool {
	c.Send(p)
	for end := time.Now().Add(10 * time.Second); ; {
		switch p := c.Next(end).(type) {
		case nil:
			return false
		case *packet.Publish:
			c.early = append(c.early, p)
		case *packet.Suback:
			return !p.Codes[0].Failed()
		case *packet.Unsuback:
			return true
		}
	}
}

func (a *application) subscribe(c *appConn, qos packet.QoS) bool {
	return a.request(c, &packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: a.filters[0], QoS: qos}}})
}

// join connects the application, and makes it a member of only its present group. It returns nil if that fails.
func (a *application) join() *appConn {
	c := a.connect(a.anyProcess(), a.name, false)
	if c != nil && !a.isMember {
		if a.isMember = a.subscribe(c, 1) && a.request(c, &packet.Unsubscribe{PacketID: 2, Filters: a.filters[1:]}); !a.isMember {
			c.Close()
			return nil
		}
	}
	return c
}

// read acknowledges up to most messages within some time.
func (a *application) read(c *appConn, most int, span time.Duration) {
	for end := time.Now().Add(span); most > 0; most-- {
		var p *packet.Publish
		if len(c.early) > 0 {
			p, c.early = c.early[0], c.early[1:]
		} else if p, _ = c.Next(end).(*packet.Publish); p == nil {
			return
		}
		if c.Answer(p); p.QoS > 0 {
			n, _ := strconv.Atoi(string(p.Payload))
			delete(a.unread, n)
		}
	}
}

// hasOnlyPersistentMembers reports whether a process knows of no visitor, and of nobody in the former group. A new message
// might go to them, and be lost.
func (a *application) hasOnlyPersistentMembers(at *process) bool {
	view := at.Node().View
	return len(view.Members(a.filters[1]).Candidates) == 0 &&
		!slices.ContainsFunc(view.Members(a.filters[0]).Candidates, func(c directory.ShareCandidate) bool { return c.Node != "" })
}

func (a *application) publish() {
	at, count := a.anyProcess(), pick(a.rand, 3, 20, 60)
	if a.unsure != nil && a.unsure.runs() {
		at = a.unsure
	}
	c := a.connect(at, a.name+"-pub", true)
	if c == nil {
		return
	}
	defer c.Disconnect()
	for ; count > 0 && a.hasOnlyPersistentMembers(at); count-- {
		a.last, a.unsure = a.last+1, at
		if !c.Publish(a.l.ctx, &packet.Publish{Topic: []byte("job/" + a.name + "/data"), QoS: packet.QoS1, Payload: fmt.Append(nil, a.last)}) {
			return
		}
		if a.unsure = nil; a.hasOnlyPersistentMembers(at) {
			a.unread[a.last] = true
		}
	}
}

func (a *application) work() {
	if c := a.join(); c != nil {
		a.read(c, a.rand.IntN(40), time.Second)
		c.Close()
	}
}

// mayLeave reports whether no message is on its way to the group, which would find no member.
func (a *application) mayLeave() bool { return a.unsure == nil || !a.unsure.runs() }

func (a *application) changeFilter() {
	if a.mayLeave() {
		a.filters[0], a.filters[1], a.isMember = a.filters[1], a.filters[0], false
		a.l.w.Count("filter changes")
	}
}

func (a *application) unsubscribe() {
	if c := a.join(); c != nil {
		if a.mayLeave() {
			a.isMember = false
			a.request(c, &packet.Unsubscribe{PacketID: 2, Filters: a.filters[:1]})
			a.l.w.Count("unsubscribes")
		}
		c.Disconnect()
	}
}

// look joins the group with QoS 0, as a tool does.
func (a *application) look() {
	if c := a.connect(a.anyProcess(), a.name+"-look", true); c != nil {
		if a.subscribe(c, 0) {
			a.read(c, 1<<20, between(a.rand, 0, 3*time.Second))
			a.l.w.Count("looks")
		}
		c.Disconnect()
	}
}

// visit joins the group with QoS 1 and a clean session, and leaves with messages in flight.
func (a *application) visit() {
	at := a.anyProcess()
	if c := a.connect(at, a.name+"-visit", true); c != nil {
		if a.visits = append(a.visits, appVisit{at, at.Node().Boot.Load()}); a.subscribe(c, 1) {
			a.read(c, a.rand.IntN(5), time.Second)
			worldtest.Pause(a.l.ctx, between(a.rand, 0, time.Second))
			a.l.w.Count("visits")
		}
		c.Close()
	}
}

// crash adds a member whose session never ends, and which never comes back.
func (a *application) crash() {
	if c := a.connect(a.anyProcess(), fmt.Sprint(a.name, "-", a.rand.Uint32()), false); c != nil {
		if a.subscribe(c, 1) {
			a.read(c, a.rand.IntN(3), time.Second)
			worldtest.Pause(a.l.ctx, between(a.rand, 0, time.Second))
			a.l.w.Count("crashes")
		}
		c.Close()
	}
}

// drain lets the application read until no message can be left with a member that has crashed.
func (a *application) drain() {
	<-a.done
	for quiet, end := 0, time.Now().Add(3*time.Minute); quiet < 35 && time.Now().Before(end) && a.l.ctx.Err() == nil; time.Sleep(time.Second) {
		c := a.join()
		for ; c != nil && !c.Ended && quiet < 35; quiet++ {
			a.read(c, 1<<20, time.Second)
		}
		if c != nil {
			c.Disconnect()
		}
	}
	excused := 0
	for _, v := range a.visits {
		if visitorDies.If(!v.at.runs() || v.at.Node().Boot.Load() != v.boot) {
			excused += visitorHolds
		}
	}
	if len(a.unread) > excused {
		a.l.w.Violate(keepsBacklog, a.name, "no member of %s has acknowledged %d messages, of which %d may have died with visitors: %v",
			a.filters[0], len(a.unread), excused, slices.Sorted(maps.Keys(a.unread)))
	}
}

// settleApplications checks that each message was read, or was still queued.
func (l *load) settleApplications() {
	var all sync.WaitGroup
	for _, a := range l.applications {
		close(a.ending)
		all.Go(a.drain)
	}
	all.Wait()
}
