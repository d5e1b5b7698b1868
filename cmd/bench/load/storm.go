//go:build linux

package load

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/internal/tally"
)

// Storm is a fleet that loses its first node. Each client has one subscription. Those of the dead node
// connect to any other one after a random time, and again if they are refused.
type Storm struct {
	Clients int           // total clients on all nodes
	Durable bool          // their sessions outlive their connections. Otherwise they subscribe again
	Within  time.Duration // the longest time that a client waits before it connects
	Others  Flow          // goes on meanwhile at the other nodes. It needs a Rate
	Kill    func()        // ends the first node
}

// storm is a running Storm.
type storm struct {
	Storm
	loop    *loop
	prefix  string
	waiting []attempt // the earliest first
	refused int
}

// attempt is a client that will connect.
type attempt struct {
	client int
	at     time.Time
}

// Run returns the Seconds until all clients are back, the CPU of the other nodes for each of them (without what they took
// before for the Others), and how often one was Refused. P50, P99 and Longest are those of the Others' messages that were due in that time.
func (s Storm) Run(t Target) (Figures, error) {
	l, err := newLoop()
	if err != nil {
		return nil, err
	}
	defer l.close()
	r := &storm{Storm: s, loop: l, prefix: fmt.Sprintf("bench/%08x/", rand.Uint32())}
	for first := 0; first < s.Clients; first += keptByOne {
		release, err := r.populate(t, first, min(keptByOne, s.Clients-first))
		if err != nil {
			return nil, err
		}
		defer release()
	}
	rest := Target{Addrs: t.Addrs[1:], PIDs: t.PIDs[1:]}
	figures := Figures{}
	late, err := s.Others.during(rest, func(before float64) error {
		used, begin := rest.ProcessorTime(), time.Now()
		s.Kill()
		back, err := r.comeBack(rest, len(t.Addrs))
		took := time.Since(begin)
		used = rest.ProcessorTime() - used - time.Duration(before*float64(took))
		figures[Seconds], figures[CPU], figures[Refused] = took.Seconds(), perUnit(used, back), float64(r.refused)
		return err
	})
	if late != nil {
		figures[P50], figures[P99], figures[Longest] = late.P50, late.P99, late.Max
	}
	return figures, err
}

// keptByOne is how many connections one call of keep takes. Starting a process needs twice as many descriptors.
const keptByOne = 2500

// populate connects n clients, beginning with the number first. They stay connected until release is called.
func (r *storm) populate(t Target, first, n int) (release func(), err error) {
	conns := make([]*conn, n)
	err = r.loop.ask(n, 10*atOnce, packet.TypeConnack, func(i int) (c *conn, err error) {
		conns[i], err = r.loop.sendConnect(t.addr(first+i, 0), fmt.Sprint(r.prefix, first+i), !r.Durable)
		return conns[i], err
	})
	if err == nil {
		err = r.loop.subscribe(conns, packet.QoS1, func(i int) []string { return []string{fmt.Sprint(r.prefix, first+i)} })
	}
	if err != nil {
		return nil, err
	}
	return r.loop.keep(conns)
}

// keep hands connections to another process, which does nothing with them: one process may not have descriptors for all.
func (l *loop) keep(conns []*conn) (release func(), err error) {
	keeper := exec.Command("cat") // it ends with its input, and so with this process
	for _, c := range conns {
		err = errors.Join(err, unix.EpollCtl(l.epoll, unix.EPOLL_CTL_DEL, c.fd, nil))
		delete(l.conns, int32(c.fd))
		f := os.NewFile(uintptr(c.fd), "connection")
		defer f.Close()
		keeper.ExtraFiles = append(keeper.ExtraFiles, f)
	}
	var input io.Closer
	if err == nil {
		input, err = keeper.StdinPipe()
	}
	if err == nil {
		err = keeper.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("hand over connections: %w", err)
	}
	return func() { input.Close(); _ = keeper.Wait() }, nil
}

// comeBack connects the clients of the first of so many nodes to the rest, and returns how many they are.
func (r *storm) comeBack(rest Target, nodes int) (back int, err error) {
	r.loop.from = [4]byte{127, 0, 0, 2} // with the fleet's address, the kernel would search long for free ports
	for client := 0; client < r.Clients; client += nodes {
		r.plan(client)
	}
	for all, end := len(r.waiting), time.Now().Add(4*patience); back < all; {
		wait := time.Millisecond
		if len(r.waiting) > 0 && time.Until(r.waiting[0].at) <= 0 { // one in each turn, which writes its CONNECT
			if err := r.connect(rest, r.waiting[0].client, func() { back++ }); err != nil {
				return back, err
			}
			r.waiting, wait = r.waiting[1:], 0
		}
		if err := r.loop.turn(wait); err != nil {
			return back, err
		}
		if time.Now().After(end) {
			return back, fmt.Errorf("%d of %d clients are not back after %v", all-back, all, 4*patience)
		}
	}
	return back, nil
}

// plan chooses when a client connects.
func (r *storm) plan(client int) {
	a := attempt{client, time.Now().Add(rand.N(r.Within))}
	i, _ := slices.BinarySearchFunc(r.waiting, a, func(a, b attempt) int { return a.at.Compare(b.at) })
	r.waiting = slices.Insert(r.waiting, i, a)
}

// connect begins an attempt of a client. If it succeeds, back is called.
func (r *storm) connect(t Target, client int, back func()) error {
	name := fmt.Sprint(r.prefix, client)
	c, err := r.loop.sendConnect(t.Addrs[rand.IntN(len(t.Addrs))], name, !r.Durable)
	if err != nil {
		return err
	}
	again := func() {
		c.close()
		r.refused++
		r.plan(client)
	}
	done := func() { c.ended = nil; back() }
	c.ended = again
	c.take = func(c *conn, h packet.Header, body []byte) error {
		const unavailable, sessionPresent = 3, 1
		switch {
		case h.Type != packet.TypeConnack:
			done()
			return expect(packet.TypeSuback, h, body)
		case body[1] == unavailable:
			again()
			return nil
		case !r.Durable:
			p := packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: name, QoS: packet.QoS1}}}
			c.send(p.Append(nil, packet.V311)...)
		case body[0]&sessionPresent == 0:
			return fmt.Errorf("the session of %s is gone: CONNACK % x", name, body)
		default:
			done()
		}
		return expect(packet.TypeConnack, h, body)
	}
	return nil
}

// during publishes at the Rate, and calls event when that has gone on For a while, with the processors that the nodes took
// meanwhile. It returns the latencies of the messages that were due while event ran, or nil.
// The clients have their own goroutine, so that the event's work does not delay them.
func (f Flow) during(t Target, event func(processors float64) error) (*tally.Percentiles, error) {
	r, err := f.begin(t)
	if err != nil {
		return nil, err
	}
	defer r.loop.close()
	used := t.ProcessorTime()
	r.start = time.Now()
	if err := errors.Join(r.run(r.start.Add(f.For)), r.settle(patience)); err != nil {
		return nil, err
	}
	processors, over := float64(t.ProcessorTime()-used)/float64(time.Since(r.start)), make(chan error, 1)
	r.measuring, r.start = true, time.Now().Add(r.start.Sub(r.dueAt(r.due))) // the next message is due now
	r.release(time.Now())
	go func() { over <- event(processors) }()
	for err == nil && len(over) == 0 {
		err = r.run(time.Now().Add(10 * time.Millisecond))
	}
	if err = errors.Join(err, <-over); err == nil {
		err = r.settle(patience)
	}
	return r.latencies.Percentiles(), err
}
