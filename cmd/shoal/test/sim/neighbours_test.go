package sim

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file gives the machines small and unequal disks, and adds offline sessions and a history that want several times their
// room. The usual clients and an offline application are within their shares, and must lose nothing.
//
// With a policy that never evicts, nothing can be taken back. So the disks keep their size, and the greedy sessions are those
// of one user, who has to stop while the others still find room. With auto or block, nobody may lose an acknowledged message.

const (
	whoPays = "who causes a shortage pays for it"

	// smallestDisk is the least max-backlog-bytes. A machine gets up to four times as much, anew at each start.
	smallestDisk = 4 << 20
	// The application gets at most a tenth of that. A large user is sure of an eighth.
	readingBytes, readings = 1000, smallestDisk / 10 / 1100
	fleetSize              = 12
	floodedHistory         = "flooded"
	// With a policy that never evicts, disks and bursts are so much larger: the greedy user keeps four fifths, and the others must
	// fit into the rest.
	pinnedFactor = 3
)

// neighbourRun has its own random source, so the other choices of a seed stay.
type neighbourRun struct {
	mu   sync.Mutex
	rand *rand.Rand
	// mu also guards these while the publisher runs.
	sent  []neighbourMessage // by number
	added []time.Time        // when each added shard was first seen

	policy    string
	sessions  []neighbour
	publisher sync.WaitGroup // it, and the watcher of copies
	// waits counts how often a full queue has refused the publisher or held it back. The publisher owns it.
	waits int
}

// neighbour is a session that is offline for the whole run. Its address counts as its user.
type neighbour struct {
	name    string
	host    worldtest.Host
	filters []string
	// isInnocent: it stays within its share. expires: its messages do.
	isInnocent, expires bool
}

type neighbourMessage struct {
	topic          string
	size           int
	at             time.Time
	isAcknowledged bool
}

func newNeighbourRun(seed uint64, policy string) *neighbourRun {
	r := rand.New(rand.NewPCG(seed, 3<<32))
	suffix := fmt.Sprint("-", r.IntN(1000)) // the names decide the shards
	// watchLosses expects the prefix "limited" in the names of clients that lose messages.
	n := &neighbourRun{rand: r, policy: policy, sessions: []neighbour{
		{name: "application" + suffix, host: 40, filters: []string{"n/readings"}, isInnocent: true},
		{name: "limited-forgotten" + suffix, host: 41, filters: []string{"n/#"}},
		{name: "limited-sleeper" + suffix, host: 42, filters: []string{"brief"}, expires: true},
	}}
	for i := range fleetSize {
		n.sessions = append(n.sessions, neighbour{name: fmt.Sprint("limited-device", i, suffix), host: 43, filters: []string{"n/all", fmt.Sprint("n/device/", i)}})
	}
	if !n.evicts() {
		n.sessions[1].filters = []string{"n/noise", "n/device/+"} // it must not hold back the readings, or have them rejected
		for i := range n.sessions[1:] {
			n.sessions[1+i].host = 41
		}
	}
	return n
}

func (n *neighbourRun) evicts() bool { return n.policy == "drop-oldest" }

func (n *neighbourRun) keepsAll() bool { return isAuto(n.policy) || n.policy == "block" }

// diskFlags returns the flags for the next start of a machine.
func (n *neighbourRun) diskFlags() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	size := pinnedFactor * smallestDisk
	if n.evicts() {
		size = pick(n.rand, 1, 1, 2, 4) * smallestDisk
	}
	return []string{fmt.Sprint("--max-backlog-bytes=", size)}
}

func (n *neighbourRun) fork() *rand.Rand {
	n.mu.Lock()
	defer n.mu.Unlock()
	return fork(n.rand)
}

func (x neighbour) matches(name string) bool {
	return slices.ContainsFunc(x.filters, func(filter string) bool { return topic.MatchOne(filter, name) })
}

// mayExceedShare reports whether the messages so far can have filled the share of a session's user. All of them have QoS 1.
func (n *neighbourRun) mayExceedShare(x neighbour) bool {
	return !x.isInnocent && n.bytesOfUser(x) > smallestDisk/10
}

func (n *neighbourRun) bytesOfUser(x neighbour) (bytes int) {
	for _, m := range n.sent {
		for _, other := range n.sessions {
			if other.host == x.host && other.matches(m.topic) {
				bytes += m.size
			}
		}
	}
	return bytes
}

// noteAddedShards looks for shards that the cluster did not have at first. A command that has failed may have added one.
func (n *neighbourRun) noteAddedShards(w *world) {
	for _, p := range w.processes() {
		for shards := len(p.Node().Status().Placement); w.shards+len(n.added) < shards; {
			n.added = append(n.added, time.Now())
		}
	}
}

// copiedBytes returns the most that moves can have added: each new shard has a copy of what then waited for several sessions.
func (n *neighbourRun) copiedBytes(w *world) (bytes int) {
	for _, m := range n.sent {
		readers, moves := 0, 0
		for _, x := range n.sessions {
			if x.matches(m.topic) {
				readers++
			}
		}
		for _, at := range n.added {
			if m.at.Before(w.settledAfter(at)) {
				moves++
			}
		}
		bytes += m.size * min(moves, readers-1)
	}
	return bytes
}

// noteCopies tells the world when every queue may find the disks full: the greedy user's share and the copies leave less
// than the others need.
func (n *neighbourRun) noteCopies(w *world) {
	if n.evicts() || w.mayBeShort() {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	const quota = pinnedFactor * smallestDisk
	const greedyShare, othersNeed = quota * 4 / 5, quota / 10
	n.noteAddedShards(w)
	if movesCopyMessages.If(len(n.added) > 0 && min(n.bytesOfUser(n.sessions[1]), greedyShare)+n.copiedBytes(w) > quota-othersNeed) {
		w.noteShortage("the copies in added shards may fill the disks")
	}
}

// connect resumes the session while there are no faults.
func (x neighbour) connect(w *world, r *rand.Rand) *servertest.Conn {
	at := pick(r, w.ready()...)
	if socket, err := w.cluster.Net.Stack(x.host).Dial(w.running, at.Host.Addr(mqttPort)); err == nil {
		c := servertest.NewConn(w.History, socket, at.Name, servertest.Untimed{})
		if c.Connect(w.running, &packet.Connect{Version: packet.V5, ClientID: x.name, HasSessionExpiry: true, SessionExpiry: math.MaxUint32}) {
			return c
		}
		c.Close()
	}
	w.Violate(available, x.name, "without faults, %s cannot connect", x.name)
	return nil
}

// beginNeighbours must come before the first fault.
func (l *load) beginNeighbours() {
	w, n := l.w, l.w.neighbours
	if n == nil {
		return
	}
	r := n.fork()
	err := w.command(r, "add the history "+floodedHistory, func(ctx context.Context, p *process) error {
		d := &shoalpb.HistoryDefinition{Name: floodedHistory, Filters: []string{"n/noise"}, MaxBytes: 1 << 30}
		if !n.evicts() { // or it would have a right to half of that rest
			d.MaxBytes = smallestDisk / 16
		}
		return p.Node().ChangeHistory(ctx, &shoalpb.HistoryCommand{Action: shoalpb.HistoryCommand_ACTION_ADD, Definition: d})
	})
	if err != nil {
		w.Violate(available, "", "without faults, a history cannot be added: %v", err)
	}
	for _, x := range n.sessions {
		c := x.connect(w, r)
		if c == nil {
			return
		}
		for _, filter := range x.filters {
			if !c.Subscribe(w.running, filter, packet.QoS1, nil) {
				w.Violate(available, x.name, "without faults, %s cannot subscribe", x.name)
			}
		}
		c.Disconnect()
	}
	n.publisher.Add(2)
	l.running.Go(func() {
		defer n.publisher.Done()
		for !l.IsEnding() && worldtest.Pause(l.ctx, 500*time.Millisecond) {
			n.noteCopies(w)
		}
	})
	l.running.Go(func() {
		defer n.publisher.Done()
		n.publish(l, &probe{w, l.ctx, r, "neighbours"})
	})
}

// publish sends bursts of random payloads, each of which begins with its number.
func (n *neighbourRun) publish(l *load, p *probe) {
	noise, size, readingsSent := rand.NewChaCha8([32]byte{}), pick(p.rand, 6000, 20_000), 0
	send := func(c *conn, name string, size int) bool {
		m := &packet.Publish{Topic: []byte(name), QoS: packet.QoS1, Payload: make([]byte, size), HasExpiry: name == "brief", MessageExpiry: 5}
		_, _ = noise.Read(m.Payload)
		binary.BigEndian.PutUint32(m.Payload, uint32(len(n.sent)))
		sent := neighbourMessage{name, size, time.Now(), n.send(p.ctx, c, m)}
		n.mu.Lock()
		defer n.mu.Unlock()
		n.sent = append(n.sent, sent)
		return sent.isAcknowledged
	}
	for burst := 0; worldtest.Pause(p.ctx, between(p.rand, 0, 2*time.Second)) && !l.IsEnding(); burst++ {
		c := p.visit(p.anyReady(), fmt.Sprint(p.name, burst))
		if c == nil {
			continue
		}
		works := true
		for i := 0; works && i < 5 && readingsSent < readings; i++ {
			works, readingsSent = send(c, "n/readings", readingBytes), readingsSent+1
		}
		name := pick(p.rand, "n/noise", "n/noise", "n/all", "brief", "n/device/")
		count, pause := 240_000/size, time.Duration(0)
		if !n.evicts() {
			count *= pinnedFactor
		}
		// Each tail has a copy. A full burst would fill these small disks between two rounds of the leaders, and stay.
		if !n.evicts() && name == "n/all" {
			count, pause = count/fleetSize, 200*time.Millisecond
		}
		for i := 0; works && i < count; i++ {
			time.Sleep(pause)
			if name == "n/device/" {
				works = send(c, fmt.Sprint(name, i%fleetSize), size)
			} else {
				works = send(c, name, size)
			}
		}
		c.Disconnect()
	}
}

// send reports whether a message is acknowledged. Only one for greedy sessions beyond their share may be rejected or held back.
func (n *neighbourRun) send(ctx context.Context, c *conn, m *packet.Publish) bool {
	if string(m.Topic) == "n/readings" && !c.w.mayBeShort() || n.evicts() || !n.mayExceedShare(n.sessions[1]) {
		return c.Publish(ctx, m)
	}
	if c.mayBeBlocked = n.keepsAll(); c.mayBeBlocked {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Second)
		defer cancel()
	}
	asked := time.Now()
	m.PacketID = 1
	c.Send(m)
	a, ok := servertest.Await[*packet.Ack](ctx, c.Conn, "the acknowledgement on "+string(m.Topic), nil)
	if !ok && c.mayBeBlocked {
		n.waits++
	}
	if ok && a.Code == packet.CodeQuotaExceeded && servertest.QueueOverflows.If(n.policy == "reject") {
		n.waits++
		return false
	}
	return ok && c.Succeeded(asked, "PUBLISH", a.Code)
}

// settleNeighbours ends the load, and lets each session read what it has kept.
func (l *load) settleNeighbours() {
	w, n := l.w, l.w.neighbours
	if n == nil {
		return
	}
	l.End()
	n.publisher.Wait()
	n.noteCopies(w)
	time.Sleep(time.Second) // the last payments
	var visits sync.WaitGroup
	kept, dropped := make([]int, len(n.sessions)), make([]uint64, len(n.sessions))
	for i, x := range n.sessions {
		r := n.fork()
		visits.Go(func() { kept[i], dropped[i] = n.check(w, r, x) })
	}
	visits.Wait()
	most, lost := 0, uint64(0)
	for i := range n.sessions {
		lost, most = lost+dropped[i], max(most, kept[i])
	}
	w.droppedElsewhere.Add(lost)
	// The forgotten session wants most, so it is the first to pay, and keeps at least the share of a large user.
	if lost > 0 && most < smallestDisk/10 {
		w.Violate(whoPays, "", "%d messages were deleted, although the longest queue has only %d bytes", lost, most)
	}
	if lost > 0 || n.waits > 0 {
		w.Count("shortages")
	}
	if err := w.removeHistory(n.fork(), floodedHistory); err != nil {
		w.Violate(available, "", "without faults, a history cannot be removed: %v", err)
	}
}

// check empties a queue. Each acknowledged message has to come, or to be counted as lost.
func (n *neighbourRun) check(w *world, r *rand.Rand, x neighbour) (bytes int, dropped uint64) {
	c := x.connect(w, r)
	if c == nil {
		return 0, 0
	}
	got := map[uint32]bool{}
	for p := c.Next(time.Now().Add(patience)); p != nil; p = c.Next(time.Now().Add(patience)) {
		c.Answer(p)
		if m, is := p.(*packet.Publish); is {
			got[binary.BigEndian.Uint32(m.Payload)], bytes = true, bytes+len(m.Payload)
		}
	}
	c.Disconnect()
	var lost, uncertain uint64
	for number, m := range n.sent {
		if !x.matches(m.topic) || got[uint32(number)] {
			continue
		}
		if m.isAcknowledged {
			lost++
		} else {
			uncertain++
		}
	}
	err := w.command(r, "show the session "+x.name, func(ctx context.Context, p *process) error {
		s, err := p.Node().Inventory.Session(ctx, x.name)
		if s != nil {
			dropped = s.Dropped
		}
		return err
	})
	mayDrop := (n.mayExceedShare(x) || w.mayBeShort()) && !n.keepsAll()
	if err != nil || lost > 0 && !servertest.QueueOverflows.If(mayDrop || x.expires) || dropped > 0 && !mayDrop ||
		dropped > lost+uncertain || dropped < lost && !x.expires {
		w.Violate(whoPays, x.name, "%s has %d bytes, lacks %d acknowledged messages and %d others, and %d count as dropped (%v)", x.name, bytes, lost, uncertain, dropped, err)
	}
	return bytes, dropped
}
