package e2e

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

const (
	dialTimeout  = 2 * time.Second
	writeTimeout = 5 * time.Second
	// devicePatience is how long a device of a crowd waits for each answer on its way in.
	devicePatience = 10 * time.Second
	// wireBytes is the size of a wire's first read buffer.
	wireBytes = 16 << 10
)

// wire is a connection that collects packets and sends them at flush. One goroutine may read.
// Callers of append and flush need a lock of their own.
type wire struct {
	net.Conn
	version    packet.Version
	in         []byte
	start, end int // the part of in that was read but not decoded yet
	out        []byte
}

func dialWire(addr string, v packet.Version) (*wire, error) { return (*access)(nil).dial(addr, v) }

// access has the TLS settings and the user for brokers that need more than a TCP connection.
type access struct {
	tls            *tls.Config
	user, password string
}

func (a *access) dial(addr string, v packet.Version) (w *wire, err error) {
	w = &wire{version: v, in: make([]byte, wireBytes)}
	if a == nil {
		w.Conn, err = net.DialTimeout("tcp", addr, dialTimeout)
		return w, err
	}
	for {
		from := &net.TCPAddr{Port: firstSourcePort + int(sourcePort.Add(1)%sourcePorts)}
		w.Conn, err = tls.DialWithDialer(&net.Dialer{Timeout: dialTimeout, LocalAddr: from}, "tcp", addr, a.tls)
		if !errors.Is(err, syscall.EADDRINUSE) {
			return w, err
		}
	}
}

// Clients of a balancer take one source port after the other. A machine that forwards
// connections remembers for minutes to which pod it has sent a source port, also if that pod's
// machine is off. The kernel would take the same port again by then, because all clients of a
// test have one address, and the connect would fail.
const firstSourcePort, sourcePorts = 33000, 27000

// sourcePort begins where an earlier process with 20 connects a second would be by now.
var sourcePort = func() *atomic.Uint64 {
	n := new(atomic.Uint64)
	n.Store(uint64(time.Now().Unix()) * 20)
	return n
}()

// sign adds the user name and password to a CONNECT.
func (a *access) sign(p *packet.Connect) *packet.Connect {
	if a != nil && a.user != "" {
		p.HasUsername, p.Username, p.HasPassword, p.Password = true, a.user, true, []byte(a.password)
	}
	return p
}

// append encodes a packet for the next flush.
func (w *wire) append(p packet.Packet) { w.out = p.Append(w.out, w.version) }

// flush sends all collected packets.
func (w *wire) flush() error {
	if len(w.out) == 0 {
		return nil
	}
	w.SetWriteDeadline(time.Now().Add(writeTimeout))
	_, err := w.Write(w.out)
	w.out = w.out[:0]
	return err
}

// take decodes the next packet that was read already, and returns nil if there is none. The
// packet's slices are valid until the next fill.
func (w *wire) take() (packet.Packet, error) {
	h, body, n, err := packet.Next(w.in[w.start:w.end], 0)
	if err != nil || n == 0 {
		return nil, err
	}
	w.start += n
	return packet.Decode(h, body, w.version)
}

// fill reads more bytes. It waits for them until the deadline.
func (w *wire) fill(deadline time.Time) error {
	w.end = copy(w.in, w.in[w.start:w.end])
	w.start = 0
	if w.end == len(w.in) {
		w.in = append(w.in, make([]byte, len(w.in))...)
	}
	w.SetReadDeadline(deadline)
	n, err := w.Read(w.in[w.end:])
	w.end += n
	if n > 0 {
		return nil
	}
	if err == nil {
		return io.ErrNoProgress
	}
	return err
}

// next returns the next packet. It waits for it until the deadline.
func (w *wire) next(deadline time.Time) (packet.Packet, error) {
	for {
		if p, err := w.take(); p != nil || err != nil {
			return p, err
		}
		if err := w.fill(deadline); err != nil {
			return nil, err
		}
	}
}

// errOtherPacket is returned if the broker sends another packet than the expected answer.
var errOtherPacket = errors.New("not the answer that is due")

// ask sends a packet and returns the answer. The next packet must have the type A.
func ask[A packet.Packet](w *wire, p packet.Packet, within time.Duration) (answer A, err error) {
	w.append(p)
	w.flush() // if flush fails, next fails too
	got, err := w.next(time.Now().Add(within))
	if err != nil {
		return answer, err
	}
	answer, ok := got.(A)
	if !ok {
		return answer, fmt.Errorf("%w: %s", errOtherPacket, mqtttest.Describe(got))
	}
	return answer, nil
}

// connectWire connects a client, and fails unless the broker accepts it.
func connectWire(addr string, v packet.Version, name string, clean bool) (*wire, error) {
	w, err := dialWire(addr, v)
	if err != nil {
		return nil, err
	}
	ack, err := ask[*packet.Connack](w, &packet.Connect{ClientID: name, CleanStart: clean}, patience)
	if err == nil && ack.Code.Failed() {
		err = fmt.Errorf("CONNACK: %s", ack.Code)
	}
	if err != nil {
		w.Close()
		return nil, fmt.Errorf("connect %s: %w", name, err)
	}
	return w, w.SetDeadline(time.Time{})
}

// subscribeWire subscribes to one filter.
func subscribeWire(w *wire, filter string, qos packet.QoS) error {
	ack, err := ask[*packet.Suback](w, &packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: filter, QoS: qos}}}, patience)
	if err == nil && ack.Codes[0].Failed() {
		err = fmt.Errorf("SUBACK: %s", ack.Codes[0])
	}
	if err != nil {
		return fmt.Errorf("subscribe %s: %w", filter, err)
	}
	return w.SetDeadline(time.Time{})
}
