package gossip

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"runtime"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/test/heaptest"
)

// heapAtRest returns the bytes that are in use once no buffer grows any more. One that grows exists in several copies, and
// what is allocated during a collection survives it.
func heapAtRest() (bytes int) {
	for {
		if heaptest.Allocated(func() { bytes = heaptest.Live() }) < 1<<20 {
			return bytes
		}
	}
}

// TestManyStrangersFillNoMemory: the same with many streams, each of which is small enough for another node. Those of
// real nodes, which are over soon, still get through.
func TestManyStrangersFillNoMemory(t *testing.T) {
	if heaptest.RanInChild(t) {
		return
	}
	const streams, size = 1500, 60 << 10
	key := func(c *Config) { c.Keys = [][]byte{bytes.Repeat([]byte{1}, 32)} }
	a := new(lan).begin(t, Meta{Node: "a"}, key)
	data := binary.BigEndian.AppendUint32([]byte{10}, size+1000)
	data = append(data, make([]byte, size)...)
	before := heapAtRest()
	for range streams {
		c, err := net.Dial("tcp", a.Addr())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		c.SetWriteDeadline(time.Now().Add(time.Second))
		c.Write(data)
	}
	if grown := heapAtRest() - before; grown > 50<<20 {
		t.Errorf("%d MiB are held for %d strangers", grown>>20, streams)
	}
	b := new(lan).begin(t, Meta{Node: "b"}, key, a.Addr())
	await(t, "nodes find each other", func() bool { return a.names() == "a b" && b.names() == "a b" })
}

// TestStrangersFillNoMemory: before memberlist can decrypt a stream, it reads all of it, up to 20 MiB. Strangers who open
// some of them must not fill the node's memory.
func TestStrangersFillNoMemory(t *testing.T) {
	if heaptest.RanInChild(t) {
		return
	}
	const streams, size = 12, 19 << 20
	a := new(lan).begin(t, Meta{Node: "a"}, func(c *Config) { c.Keys = [][]byte{bytes.Repeat([]byte{1}, 32)} })
	data := make([]byte, size)
	before := heapAtRest()
	sent := make(chan struct{}, streams)
	for range streams {
		c, err := net.Dial("tcp", a.Addr())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		go func() {
			const encrypted = 10
			c.SetWriteDeadline(time.Now().Add(time.Second))
			c.Write(binary.BigEndian.AppendUint32([]byte{encrypted}, size+1000))
			c.Write(data)
			sent <- struct{}{}
		}()
	}
	for range streams {
		<-sent
	}
	if grown := heapAtRest() - before; grown > 40<<20 {
		t.Errorf("%d MiB are held for %d strangers", grown>>20, streams)
	}
	runtime.KeepAlive(data)
	b := new(lan).begin(t, Meta{Node: "b"}, func(c *Config) { c.Keys = [][]byte{bytes.Repeat([]byte{1}, 32)} }, a.Addr())
	await(t, "nodes find each other", func() bool { return a.names() == "a b" && b.names() == "a b" })
}

// TestStrangersShareOneBudget counts the bytes that memberlist gets. On a slow machine the tests above may miss a fault, because
// memberlist gives up on the streams before they are measured.
func TestStrangersShareOneBudget(t *testing.T) {
	accepted := make(chan net.Conn)
	in := newInbound(accepted)
	defer in.close()
	// read returns an open stream, and how much of size bytes could be read from it.
	read := func(size int) (net.Conn, int64) {
		ours, theirs := net.Pipe()
		go func() { theirs.Write(make([]byte, size)); theirs.Close() }()
		accepted <- ours
		s := <-in.streams
		t.Cleanup(func() { s.Close() })
		n, _ := io.Copy(io.Discard, s)
		return s, n
	}
	const size = 6 << 20
	first, n := read(size)
	second, m := read(size)
	if n != size || n+m > 9<<20 {
		t.Errorf("two streams of %d bytes gave %d and %d", size, n, m)
	}
	if _, n := read(streamBytes); n != streamBytes {
		t.Errorf("beside them, the stream of a node gave %d of %d bytes", n, streamBytes)
	}
	first.Close()
	second.Close()
	if _, n := read(size); n != size {
		t.Errorf("after they were closed, a stream gave %d of %d bytes", n, size)
	}
}
