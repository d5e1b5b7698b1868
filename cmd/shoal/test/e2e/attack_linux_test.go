package e2e

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// attack is an input to a node that takes as much as it can get.
type attack struct {
	name   string
	memory int64        // memory-limit, 512 MiB if it is 0
	flags  []string     // of the node
	config string       // its configuration file
	login  bool         // new clients have to prove who they are
	do     func(*foe)   // in a process of its own
	after  func(*siege) // what else is right when it is over
}

// attacks have taken whole machines, each at the size that make chaos gives it. Without
// SHOAL_CHAOS=long they are smaller.
var attacks = []attack{
	{
		name: "all filters of a client match",
		do:   func(f *foe) { f.match(f.size(10, 14), f.size(300, 3000)) },
	},
	{
		name: "1,000 clients, 6,000 topics", memory: 384 << 20,
		do: func(f *foe) { f.crowd(f.size(100, 1000), f.size(600, 6000), 0) },
		after: func(s *siege) {
			if n := s.metric("shoal_memory_clients_closed_total"); n > 0 {
				s.t.Errorf("%v clients were closed", n)
			}
		},
	},
	{
		name: "10,000 clients, 65,536 topics",
		// What each topic matches is what takes memory. To deliver all would take an hour.
		do: func(f *foe) { f.crowd(f.size(200, 10_000), f.size(1000, 65_536), 100) },
	},
	{
		name: "246 retained messages of 1 MB", memory: 256 << 20, flags: []string{"--max-retained-bytes=192MiB"},
		do:    func(f *foe) { f.retain(246, 1_000_000) },
		after: (*siege).cleanUp,
	},
	{
		name: "100,000 retained messages of 100 kB", flags: []string{"--max-retained-bytes=off"},
		do:    func(f *foe) { f.retain(f.size(1000, 100_000), 100_000) },
		after: (*siege).cleanUp,
	},
	{
		name: "retained messages of QoS 0 without a pause", memory: 400 << 20,
		do: func(f *foe) { f.flood(time.Duration(f.size(2, 25)) * time.Second) },
	},
	{
		name: "3,470 filters of 60 kB",
		do:   func(f *foe) { f.longFilters(f.size(100, 3470), 0) },
	},
	{
		name: "2,094 filters of 60 kB in a persistent session",
		do:   func(f *foe) { f.longFilters(f.size(100, 2094), 3600) },
	},
	{
		name: "69 clients with 64 Topic Aliases of 65 kB",
		do:   func(f *foe) { f.aliases(f.size(10, 69), 64, 65_000) },
	},
	{
		name: "2,009 Wills of 65 kB for ever",
		do:   func(f *foe) { f.wills(f.size(200, 2009), 65_000) },
	},
	{
		name: "2,009 Wills of 16 kB for ever",
		do:   func(f *foe) { f.wills(f.size(200, 2009), 16_000) },
	},
	{
		name: "600 unfinished CONNECTs of 900 kB", login: true,
		do: func(f *foe) { f.unfinished(600, 900_000) },
	},
	{
		name: "44,592 connections of one address", config: "limits: {addresses: {events: 50, within: 1m, for: 1m}}",
		do: func(f *foe) { f.connections(f.size(4000, 44_592)) },
	},
}

const (
	// goodDelay and goodConnect are what clients that behave may notice, on a machine
	// that has nothing else to do.
	goodDelay   = 250 * time.Millisecond
	goodConnect = time.Second
)

// TestChaosAttacks has hostile clients do their worst to a node, one after the other. It
// keeps its memory limit, loses nobody who behaves, and is well as soon as they have gone.
//
//test:long
func TestChaosAttacks(t *testing.T) {
	skipIfShort(t)
	if !isLong() { // then it measures delays
		t.Parallel()
	}
	for i, a := range attacks {
		t.Run(a.name, func(t *testing.T) { besiege(t, a).run(i) })
	}
}

// siege is a node under attack, and what others notice of it.
type siege struct {
	*node
	t        *testing.T
	c        *cluster
	attack   attack
	password string // of new clients, if it is not empty

	anonymous, mapped atomic.Int64 // memory at most: of the process itself, and of its files

	// Of newcomers:
	connected delays
	refused   int
}

// besiege starts a node for an attack.
func besiege(t *testing.T, a attack) *siege {
	if a.memory == 0 {
		a.memory = 512 << 20
	}
	s := &siege{t: t, c: newCluster(t, 1, 6), attack: a}
	s.node = s.c.nodes[0]
	s.flags = append(append(s.flags, fmt.Sprintf("--memory-limit=%d", a.memory), "--allow-anonymous"), a.flags...)
	if a.config != "" {
		file := filepath.Join(t.TempDir(), "shoal.yaml")
		must(t, os.WriteFile(file, []byte(a.config), 0o600))
		s.flags = append(s.flags, "--config="+file)
	}
	if a.login {
		s.password = "secret"
		file := filepath.Join(t.TempDir(), "passwords")
		command(s.t, s.password, program, "user", "add", "good", "--file", file, "--stdin")
		s.flags = append(s.flags, "--password-file="+file)
	}
	s.c.serve()
	return s
}

// run has attack i take place beside clients that behave.
func (s *siege) run(i int) {
	stop := s.watch()
	good := newBehaved(s.t, s.mqtt)
	over, end := context.WithCancel(s.t.Context())
	var others sync.WaitGroup
	var took delays
	others.Go(func() { took = good.steady(over) })
	others.Go(func() { s.newcomers(over) })
	begin := time.Now()
	got := commit(s.t, i, s.mqtt)
	lasted := time.Since(begin)
	begin = time.Now()
	s.awaitCalm()
	calm := time.Since(begin)
	end()
	others.Wait()
	stop()
	s.t.Logf("%s; lasted %v, all well after %v; memory at most %d MiB, and %d MiB of files; delay %s; new clients connected within %v, %d refused",
		got, lasted.Round(time.Millisecond), calm.Round(time.Millisecond), s.anonymous.Load()>>20, s.mapped.Load()>>20,
		took, s.connected.at(100).Round(time.Millisecond), s.refused)
	if isLong() && took.at(99) > goodDelay {
		s.t.Errorf("delay %s", took)
	}
	if isLong() && (s.refused > 0 || s.connected.at(100) > goodConnect) {
		s.t.Errorf("a new client had to wait")
	}
	if s.attack.after != nil {
		s.attack.after(s)
	}
}

// awaitCalm returns when memory is enough, the node ready, and new clients are let in. A node that starts
// reads its whole disk, up to 10 GB.
func (s *siege) awaitCalm() {
	s.t.Helper()
	within(s.t, 5*patience, "all is well again", func() error {
		s.c.failIfEnded()
		if err := s.ready(); err != nil {
			return err
		}
		if level := s.metric("shoal_memory_level"); level > 0 {
			return fmt.Errorf("level %v", level)
		}
		return s.newcomer()
	})
}

// cleanUp starts the node again, on all that is retained, and deletes that: one message,
// which makes room for another, then all.
func (s *siege) cleanUp() {
	s.kill()
	s.anonymous.Store(0)
	begin := time.Now()
	s.start()
	stop := s.watch()
	s.awaitCalm()
	s.t.Logf("started again within %v, memory at most %d MiB", time.Since(begin).Round(time.Millisecond), s.anonymous.Load()>>20)
	api := "--http-addr=" + s.http
	command(s.t, "", program, "retained", "delete", api, retainedTopic(0))
	c := mqtttest.DialTest(s.t, s.mqtt, packet.V5)
	c.Connect()
	p := &packet.Publish{Topic: []byte(retainedTopic(0)), QoS: 1, Retain: true, PacketID: 1, Payload: make([]byte, 100_000)}
	c.Write(p)
	c.ExpectAck(packet.TypePuback, 1, packet.CodeSuccess)
	command(s.t, "", program, "retained", "delete", api, "#")
	if n := s.metric("shoal_shard_retained_messages"); n > 0 {
		s.t.Errorf("%v retained messages are left", n)
	}
	s.awaitCalm()
	stop()
}

// watch looks at the memory of the process until stop is called, and ends the process
// when that grows far beyond its limit, before it takes the machine.
func (s *siege) watch() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	process, limit := s.process.Process, s.attack.memory
	var task sync.WaitGroup
	task.Go(func() {
		for ctx.Err() == nil {
			anonymous, mapped := resident(process.Pid)
			s.anonymous.Store(max(s.anonymous.Load(), anonymous))
			s.mapped.Store(max(s.mapped.Load(), mapped))
			if anonymous > limit*5/4 {
				s.t.Errorf("the process takes %d MiB, its limit is %d MiB", anonymous>>20, limit>>20)
				process.Kill()
				return
			}
			time.Sleep(10 * time.Millisecond)
		}
	})
	return func() { cancel(); task.Wait() }
}

// resident is what a process has in memory: its own, and pages of files, which the
// kernel takes back when it needs them.
func resident(pid int) (anonymous, mapped int64) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	for line := range strings.Lines(string(status)) {
		var kind string
		var kb int64
		if n, _ := fmt.Sscanf(line, "%s %d kB", &kind, &kb); n < 2 {
			continue
		}
		switch kind {
		case "RssAnon:":
			anonymous = kb << 10
		case "RssFile:":
			mapped = kb << 10
		}
	}
	return anonymous, mapped
}

// newcomers connect four times a second, each from an address of its own.
func (s *siege) newcomers(over context.Context) {
	for over.Err() == nil {
		begin := time.Now()
		if err := s.newcomer(); err != nil {
			s.t.Log("a new client:", err)
			s.refused++
		} else {
			s.connected = append(s.connected, time.Since(begin))
		}
		select {
		case <-over.Done():
		case <-time.After(250 * time.Millisecond):
		}
	}
}

// newcomer connects and leaves.
func (s *siege) newcomer() error {
	n := uint16(time.Now().UnixMilli())
	nc, err := dialFrom(fmt.Sprintf("127.1.%d.%d", n>>8, n&0xff), s.mqtt)
	if err != nil {
		return err
	}
	c := mqtttest.NewConn(nc, packet.V5)
	defer c.Close()
	p := packet.Connect{ClientID: fmt.Sprint("new-", n), CleanStart: true}
	if s.password != "" {
		p.HasUsername, p.Username, p.HasPassword, p.Password = true, "good", true, []byte(s.password)
	}
	ack, err := c.Connect(p, patience)
	if err == nil && ack.Code.Failed() {
		err = fmt.Errorf("CONNACK: %s", ack.Code)
	}
	return err
}

// dialFrom connects from an address of this host. The kernel chooses the port when it knows
// the other end: to find one that is free for all takes it long after thousands.
func dialFrom(ip, addr string) (net.Conn, error) {
	d := net.Dialer{Timeout: patience, LocalAddr: &net.TCPAddr{IP: net.ParseIP(ip)}}
	d.Control = func(_, _ string, c syscall.RawConn) (err error) {
		return errors.Join(c.Control(func(fd uintptr) {
			err = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1)
		}), err)
	}
	return d.Dial("tcp", addr)
}

// commit runs attack i in a process of its own, so that it does not take the time of the
// clients that behave, and returns what the attacker says that it got.
func commit(t *testing.T, i int, addr string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), os.Args[0], attackCommand, fmt.Sprint(i), addr)
	cmd.SysProcAttr = endWithParent()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Errorf("the attack failed: %v", err)
	}
	return string(bytes.TrimSpace(out))
}

// steady has them talk by QoS 1 until the context ends, 20 messages a second whether or not
// those before have come, and returns how long each took. All have to come, once and in order.
func (b *behaved) steady(over context.Context) (took delays) {
	const every = 50 * time.Millisecond
	var last atomic.Uint64 // the number of the last message, once that is known
	isOver := func(n uint64) bool { l := last.Load(); return l > 0 && n > l }
	var publisher sync.WaitGroup
	defer publisher.Wait()
	publisher.Go(func() {
		for n := uint64(1); !isOver(n); n++ {
			time.Sleep(every)
			if over.Err() != nil {
				last.Store(n)
			}
			payload := binary.BigEndian.AppendUint64(nil, n)
			payload = binary.BigEndian.AppendUint64(payload, uint64(time.Now().UnixNano()))
			if err := b.pub.Send(&packet.Publish{Topic: []byte("behaved/1"), QoS: 1, PacketID: uint16(n%1000 + 1), Payload: payload}); err != nil {
				b.t.Errorf("the publisher that behaves: %v", err)
				last.Store(n)
			}
		}
	})
	publisher.Go(func() {
		for n := uint64(1); !isOver(n); n++ {
			if p, err := b.pub.Receive(patience); err != nil || p.(*packet.Ack).Code.Failed() {
				b.t.Errorf("acknowledgement of message %d: %v, %v", n, p, err)
				return
			}
		}
	})
	for n := uint64(1); !isOver(n); n++ {
		p, err := b.sub.Receive(patience)
		m, ok := p.(*packet.Publish)
		if !ok || binary.BigEndian.Uint64(m.Payload) != n {
			b.t.Errorf("got %s, %v, want message %d", mqtttest.Describe(p), err, n)
			return took
		}
		took = append(took, time.Since(time.Unix(0, int64(binary.BigEndian.Uint64(m.Payload[8:])))))
	}
	return took
}
