package e2e

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

const (
	crowdedDevices = 2000
	// crowdedAtOnce is how many of them connect, or send a burst, at the same time.
	crowdedAtOnce = 50
)

// crowdedNode is a node with a memory limit and a listener for TLS, and the peaks of its memory.
type crowdedNode struct {
	*node
	b       *testing.B
	tlsAddr string
	tls     *tls.Config

	peakResident int64
	peakLevel    float64
}

// startCrowdedNode starts a cluster, and returns the node to which all devices connect.
func startCrowdedNode(b *testing.B, nodes int, limit int64) *crowdedNode {
	c := newCluster(b, nodes, 6)
	ca, cert, key := authority(b, b.TempDir(), time.Now().Add(time.Hour))
	n := &crowdedNode{node: c.nodes[0], b: b, tlsAddr: unusedAddr(b), tls: endpoint{ca: ca}.trust()}
	n.tls.ServerName, n.tls.DynamicRecordSizingDisabled = "127.0.0.1", true // full records, as OpenSSL sends them
	n.flags = append(n.flags, "--mqtts-addr="+n.tlsAddr, "--tls-cert="+cert, "--tls-key="+key)
	for _, each := range c.nodes {
		each.flags = append(each.flags, fmt.Sprintf("--memory-limit=%d", limit))
	}
	c.serve()
	return n
}

// connect connects a device with MQTT 3.1.1. Its segments and its buffer are those of a small device on Ethernet.
// With those of loopback, the kernel would take all that waits for it.
func (n *crowdedNode) connect(name string, overTLS, clean bool) (*wire, error) {
	dialer := net.Dialer{Timeout: patience, Control: func(_, _ string, c syscall.RawConn) error {
		var err error
		controlErr := c.Control(func(fd uintptr) {
			err = errors.Join(syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, 1460),
				syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 16<<10))
		})
		return errors.Join(controlErr, err)
	}}
	w := &wire{version: packet.V311, in: make([]byte, wireBytes)}
	var err error
	if overTLS {
		w.Conn, err = tls.DialWithDialer(&dialer, "tcp", n.tlsAddr, n.tls)
	} else {
		w.Conn, err = dialer.Dial("tcp", n.mqtt)
	}
	if err != nil {
		return nil, err
	}
	n.b.Cleanup(func() { w.Close() })
	ack, err := ask[*packet.Connack](w, &packet.Connect{ClientID: name, CleanStart: clean}, patience)
	if err == nil && ack.Code.Failed() {
		err = fmt.Errorf("CONNACK: %s", ack.Code)
	}
	return w, err
}

// forEachDevice calls f for all devices, for atOnce at a time, and samples the node's memory meanwhile. It returns for
// how many f has failed, and logs the first error.
func (n *crowdedNode) forEachDevice(atOnce int, f func(i int) error) (failed int) {
	var next, failures atomic.Int64
	var workers sync.WaitGroup
	for range atOnce {
		workers.Go(func() {
			for i := int(next.Add(1)) - 1; i < crowdedDevices; i = int(next.Add(1)) - 1 {
				if err := f(i); err != nil && failures.Add(1) == 1 {
					n.b.Errorf("device %d: %v", i, err)
				}
			}
		})
	}
	done := make(chan struct{})
	go func() {
		workers.Wait()
		close(done)
	}()
	for tick := time.Tick(250 * time.Millisecond); ; {
		n.peakResident, n.peakLevel = max(n.peakResident, n.resident()), max(n.peakLevel, n.metric("shoal_memory_level"))
		select {
		case <-tick:
		case <-done:
			return int(failures.Load())
		}
	}
}

// resident returns the node's resident memory without the files that it maps, which the kernel can take back.
func (n *crowdedNode) resident() int64 {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", n.pid()))
	must(n.b, err)
	var size, resident, mapped int64
	_, err = fmt.Sscan(string(b), &size, &resident, &mapped)
	must(n.b, err)
	return (resident - mapped) * int64(os.Getpagesize())
}

// BenchmarkMeasureFirmware sends one image of 500 kB at QoS 1 to 2,000 devices that read 16 kB/s.
// They are connected to one node with a memory limit of 512 MiB.
func BenchmarkMeasureFirmware(b *testing.B) {
	const limit = 512 << 20
	image := make([]byte, 500_000)
	rand.Read(image)
	var table strings.Builder
	table.WriteString("| part | lost | until all have it | resident memory: before; peak | highest memory level |\n|---|---|---|---|---|\n")
	for _, part := range []string{
		"clean", "clean-tls", "persistent", "persistent-tls", "retained-clean", "retained-clean-tls", "retained-persistent",
		"cluster-persistent", "cluster-retained-clean",
	} {
		b.Run(part, func(b *testing.B) {
			is := func(word string) bool { return strings.Contains(part, word) }
			nodes := 1
			if is("cluster") {
				nodes = 3
			}
			n := startCrowdedNode(b, nodes, limit)
			publish := func() {
				w, err := n.connect("publisher", false, true)
				must(b, err)
				_, err = ask[*packet.Ack](w, &packet.Publish{Topic: []byte("image"), Payload: image, QoS: 1, PacketID: 1, Retain: is("retained")}, patience)
				must(b, err)
			}
			devices := make([]*wire, crowdedDevices)
			if n.forEachDevice(crowdedAtOnce, func(i int) (err error) {
				if devices[i], err = n.connect(deviceName(i), is("tls"), is("clean")); err != nil || is("retained") {
					return err
				}
				return subscribeWire(devices[i], "image", packet.QoS1)
			}) > 0 {
				b.FailNow()
			}
			before, began := n.resident(), time.Now()
			publish()
			lost := n.forEachDevice(crowdedDevices, func(i int) error {
				if is("retained") {
					if err := subscribeWire(devices[i], "image", packet.QoS1); err != nil {
						return err
					}
				}
				return download(devices[i], image)
			})
			fmt.Fprintf(&table, "| %s | %d | %.0f s | %d MiB; %d MiB | %.0f |\n", part, lost, time.Since(began).Seconds(), before>>20, n.peakResident>>20, n.peakLevel)
			if n.peakResident > limit {
				b.Errorf("the node has taken %d MiB", n.peakResident>>20)
			}
		})
	}
	fmt.Printf("\n%s\n", table.String())
}

// download reads a PUBLISH of QoS 1 with the image at 16 kB/s, acknowledges it, and checks that the connection still works.
func download(w *wire, image []byte) error {
	const bytesPerSecond = 16_000
	w.SetDeadline(time.Now().Add(5 * patience))
	r := bufio.NewReaderSize(io.MultiReader(bytes.NewReader(w.in[w.start:w.end]), w), 16)
	want := (&packet.Publish{Topic: []byte("image"), Payload: image, QoS: 1}).AppendHeaders(nil, w.version)
	got := make([]byte, bytesPerSecond)
	if _, err := io.ReadFull(r, got[:len(want)]); err != nil {
		return err
	}
	idAt := len(want) - 2
	if got[0]&^1 != want[0] || !bytes.Equal(got[1:idAt], want[1:idAt]) { // RETAIN may differ
		return fmt.Errorf("a packet begins with %x", got[:idAt])
	}
	w.append(&packet.Ack{Type: packet.TypePuback, PacketID: binary.BigEndian.Uint16(got[idAt:])})
	for tick := time.Tick(time.Second); len(image) > 0; image = image[len(got):] {
		<-tick
		got = got[:min(len(got), len(image))]
		if _, err := io.ReadFull(r, got); err != nil {
			return err
		}
		if !bytes.Equal(got, image[:len(got)]) {
			return errors.New("the image has changed")
		}
	}
	w.start = w.end
	_, err := ask[*packet.Pingresp](w, &packet.Pingreq{}, patience)
	return err
}

// BenchmarkMeasureBurstOverTLS lets 2,000 devices send 60 kB once over TLS, and then idle.
// Their node has a memory limit of 128 MiB, and must go on serving. An application with a persistent session reads all.
func BenchmarkMeasureBurstOverTLS(b *testing.B) {
	const limit, idle = 128 << 20, 15 * time.Second
	n := startCrowdedNode(b, 1, limit)
	application, err := connectWire(n.mqtt, packet.V311, "application", false)
	must(b, err)
	defer application.Close()
	must(b, subscribeWire(application, "devices/#", packet.QoS1))
	arrived := make(chan int, 1)
	go func() {
		topics := map[string]bool{}
		for len(topics) < crowdedDevices {
			p, err := application.next(time.Now().Add(patience))
			if err != nil {
				break
			}
			if m, ok := p.(*packet.Publish); ok {
				topics[string(m.Topic)] = true
				application.append(&packet.Ack{Type: packet.TypePuback, PacketID: m.PacketID})
				application.flush() // if that fails, next fails too
			}
		}
		arrived <- len(topics)
	}()
	devices := make([]*wire, crowdedDevices)
	if n.forEachDevice(crowdedAtOnce, func(i int) (err error) {
		devices[i], err = n.connect(deviceName(i), true, true)
		return err
	}) > 0 {
		b.FailNow()
	}
	idleMemory := func() string {
		time.Sleep(idle) // part of the load, not a wait for the node
		return fmt.Sprintf("%.0f MiB; %d MiB", n.metric("shoal_memory_used_bytes")/(1<<20), n.resident()>>20)
	}
	before := idleMemory()
	n.forEachDevice(crowdedAtOnce, func(i int) error {
		readings := make([]byte, 60_000)
		rand.Read(readings) // equal payloads would be in memory only once
		_, err := ask[*packet.Ack](devices[i], &packet.Publish{Topic: deviceTopic(i), Payload: readings, QoS: 1, PacketID: 1}, patience)
		return err
	})
	lost, after := crowdedDevices-<-arrived, idleMemory()
	closed := n.forEachDevice(crowdedAtOnce, func(i int) error {
		_, err := ask[*packet.Pingresp](devices[i], &packet.Pingreq{}, patience)
		return err
	})
	_, err = n.connect("late", true, true)
	if err = errors.Join(err, n.ready()); err != nil || lost > 0 {
		b.Errorf("%d messages are lost; a new client: %v", lost, err)
	}
	fmt.Printf("\n| lost | closed | serves | in use; resident: before | after | peak resident | highest memory level |\n|---|---|---|---|---|---|---|\n"+
		"| %d | %d | %t | %s | %s | %d MiB | %.0f |\n\n", lost, closed, err == nil, before, after, n.peakResident>>20, n.peakLevel)
}
