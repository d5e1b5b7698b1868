//go:build linux

//test:package slow

package load

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	mochi "github.com/mochi-mqtt/server/v2"
	"github.com/mochi-mqtt/server/v2/listeners"
	"github.com/mochi-mqtt/server/v2/packets"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/internal/tally"
)

// host lets everybody in.
type host struct{ mochi.HookBase }

func (*host) OnConnectAuthenticate(*mochi.Client, packets.Packet) bool { return true }
func (*host) OnACLCheck(*mochi.Client, string, bool) bool              { return true }

func (*host) Provides(b byte) bool { return b == mochi.OnConnectAuthenticate || b == mochi.OnACLCheck }

// startBroker starts somebody else's broker in this process.
func startBroker(t *testing.T) Target {
	t.Helper()
	_, target := startMochi(t)
	return target
}

func startMochi(t *testing.T) (*mochi.Server, Target) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := mochi.New(&mochi.Options{Logger: slog.New(slog.DiscardHandler)})
	if err := errors.Join(s.AddHook(&host{}, nil), s.AddListener(listeners.NewNet("test", l)), s.Serve()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { go s.Close() }) // it may block for ever: it takes a read lock twice
	return s, Target{Addrs: []string{l.Addr().String()}, PIDs: []int{os.Getpid()}}
}

// TestStorm: the first of three nodes, which are one broker here, loses its clients.
func TestStorm(t *testing.T) {
	for _, durable := range []bool{true, false} {
		one, killed := startBroker(t), false
		got, err := Storm{
			Clients: 90, Durable: durable, Within: 200 * time.Millisecond, Kill: func() { killed = true },
			Others: Flow{Publishers: 2, Subscribers: 2, QoS: 1, Payload: 16, Rate: 500, For: 50 * time.Millisecond},
		}.Run(Target{Addrs: slices.Repeat(one.Addrs, 3), PIDs: slices.Repeat(one.PIDs, 3)})
		if err != nil || !killed || got[Seconds] <= 0 || got[P99] <= 0 || got[Longest] < got[P99] {
			t.Errorf("durable %v: killed %v, %v, %v", durable, killed, got, err)
		}
	}
}

// TestCrashCountsLosses: two brokers share nothing, so what is acknowledged away from the application never arrives.
func TestCrashCountsLosses(t *testing.T) {
	first, a := startMochi(t)
	second, b := startMochi(t)
	got, err := Crash{Devices: 2, Every: time.Millisecond}.Run(Target{Addrs: append(a.Addrs, b.Addrs...), Crash: func() error {
		for atomic.LoadInt64(&first.Info.MessagesReceived) < 12 || atomic.LoadInt64(&second.Info.MessagesReceived) < 12 {
			time.Sleep(time.Millisecond)
		}
		for _, c := range first.Clients.GetAll() {
			c.Net.Conn.Close()
		}
		return nil
	}})
	if err != nil || got[Lost] < 10 || got[Lost] >= got[Acknowledged] || got[Seconds] < redialPause.Seconds() || got[Wait] < redialPause.Seconds() {
		t.Errorf("%v, %v", got, err)
	}
}

// TestPromptDeviceWaitsFromItsReading: the time between two readings is no wait, but the pause before a connect is.
func TestPromptDeviceWaitsFromItsReading(t *testing.T) {
	server, target := startMochi(t)
	r := &crash{devices: newDevices(Devices{Count: 1, Every: 2 * redialPause, QoS: 1}, target), served: make([]time.Time, 1)}
	var sending sync.WaitGroup
	sending.Go(func() { r.sendAnywhere(0) })
	r.awaitServed(time.Time{})
	r.mu.Lock()
	r.longestGap = 0
	r.mu.Unlock()
	for _, c := range server.Clients.GetAll() {
		c.Net.Conn.Close()
	}
	r.awaitServed(time.Now())
	r.awaitServed(time.Now()) // the first acknowledgement may be from before the close
	r.fail(errStop)
	sending.Wait()
	if r.longestWait < redialPause || r.longestGap < 2*redialPause {
		t.Errorf("it waited %v, and was not served for %v", r.longestWait, r.longestGap)
	}
}

// TestLoads runs each kind briefly, and looks whether it returns its figures.
func TestLoads(t *testing.T) {
	const short = 50 * time.Millisecond
	for name, tc := range map[string]struct {
		load interface{ Run(Target) (Figures, error) }
		want []string
	}{
		"QoS 0":     {Flow{Publishers: 3, Subscribers: 3, Payload: 16, For: short}, []string{CPU, Rate}},
		"QoS 1":     {Flow{Publishers: 3, Subscribers: 3, QoS: 1, Payload: 16, For: short}, []string{CPU, Rate}},
		"QoS 2":     {Flow{Publishers: 3, Subscribers: 3, QoS: 2, Payload: 16, For: short}, []string{CPU, Rate}},
		"durable":   {Flow{Publishers: 2, Subscribers: 2, QoS: 1, Payload: 16, Durable: true, For: short}, []string{CPU, Rate}},
		"at a rate": {Flow{Publishers: 2, Subscribers: 2, QoS: 1, Payload: 16, Rate: 500, For: short}, []string{CPU, Rate, P50, P99}},
		"filters":   {Flow{Publishers: 1, Subscribers: 3, Payload: 16, Filters: 200, For: short}, []string{CPU, Rate}},
		"fan-in":    {Flow{Publishers: 5, Subscribers: 1, FanIn: true, QoS: 1, Payload: 16, For: short}, []string{CPU, Rate}},
		"shared":    {Flow{Publishers: 5, Subscribers: 2, FanIn: true, QoS: 1, Payload: 16, For: short}, []string{CPU, Rate}},
		"large":     {Flow{Publishers: 2, Subscribers: 2, QoS: 1, Payload: 65536, Lag: 8, For: short}, []string{CPU, Rate}},
		"store":     {Store{Messages: 100}, []string{CPU, Rate}},
		"crowd":     {Crowd{Clients: 150, Pings: 1000, For: short}, []string{CPU, Rate, Memory, Ping}},
		"fleet":     {Fleet{Clients: 150, AtOnce: 20, Filters: 3}, []string{CPU, Rate}},
		"interest":  {Interest{Clients: 2, Filters: 150}, []string{CPU, Rate, Memory}},
		"replay":    {Replay{Messages: 100}, []string{CPU, Seconds}},
		"devices":   {Devices{Count: 20, Every: short / 5, QoS: 2, Retain: true, For: 4 * short}, []string{CPU, Join, Seconds, Memory, P50, P99}},
		"even":      {Devices{Count: 5, Every: short / 5, Even: true, QoS: 1, For: 4 * short}, []string{CPU, Join, Seconds, Memory, P50, P99}},
		"fan-out":   {Flow{Publishers: 1, Subscribers: 5, FanOut: true, QoS: 1, Payload: 16, For: short}, []string{CPU, Rate}},
		"requests":  {Requests{For: short}, []string{CPU, Rate, P50, P99}},
		"busy":      {Requests{Devices: 5, Rate: 500, For: short}, []string{CPU, Rate, P50, P99}},
		"churn":     {Churn{Clients: 3, For: short}, []string{CPU, Rate, P50, P99}},
		"idle":      {Idle{For: short}, []string{Share}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got, err := tc.load.Run(startBroker(t))
			if err != nil {
				t.Fatal(err)
			}
			for _, figure := range tc.want {
				if _, has := got[figure]; !has {
					t.Errorf("there is no %s in %v", figure, got)
				}
			}
			if len(got) != len(tc.want) || len(got) > 1 && got[CPU] <= 0 {
				t.Errorf("got %v, want %v", got, tc.want)
			}
		})
	}
}

// TestSeparateClusters: a subscriber is at another node than its publisher, but in the same cluster.
func TestSeparateClusters(t *testing.T) {
	for clusters, want := range map[int]string{0: "bcdefab", 2: "bcaefdb"} {
		target, got := Target{Addrs: strings.Split("abcdef", ""), Clusters: clusters}, ""
		for i := range 7 {
			got += target.addr(i, 1)
		}
		if got != want {
			t.Errorf("%d clusters: the subscribers are at %s, want %s", clusters, got, want)
		}
	}
}

// TestWrongMessages: lost messages are an error, and at QoS 2 also those that arrive twice.
func TestWrongMessages(t *testing.T) {
	for _, tc := range []struct {
		qos     packet.QoS
		arrived []uint32 // of messages 0, 1 and 2
		want    string
	}{
		{packet.QoS1, []uint32{0, 1, 2}, ""},
		{packet.QoS1, []uint32{0, 1, 1, 2}, ""},
		{packet.QoS1, []uint32{0, 1, 1}, "1 of 3 messages were lost"},
		{packet.QoS2, []uint32{0, 1, 1, 2}, "1 of 3 messages arrived twice"},
		{packet.QoS1, []uint32{3}, "was not sent"},
	} {
		l, err := newLoop()
		if err != nil {
			t.Fatal(err)
		}
		defer l.close()
		r := &flow{Flow: Flow{QoS: tc.qos}, loop: l}
		r.publishers = []*publisher{{sent: 3, free: make([]uint16, window)}}
		for _, number := range tc.arrived {
			err = errors.Join(err, r.count(nil, binary.BigEndian.AppendUint32(make([]byte, 4), number)))
		}
		if err == nil {
			err = r.settle(0)
		}
		if got := fmt.Sprint(err); err == nil != (tc.want == "") || !strings.Contains(got, tc.want) {
			t.Errorf("%v at QoS %d: %v, want %q", tc.arrived, tc.qos, err, tc.want)
		}
	}
}

// TestLostCopy: a message is lost if one subscriber of a fan-out lacks it, even if another has it twice.
func TestLostCopy(t *testing.T) {
	l, err := newLoop()
	if err != nil {
		t.Fatal(err)
	}
	defer l.close()
	a, b, message := new(conn), new(conn), make([]byte, 8)
	r := &flow{Flow: Flow{FanOut: true, QoS: 1, Payload: 8}, loop: l, subscribers: []*conn{a, b}}
	r.publishers = []*publisher{r.newPublisher(0, nil)}
	r.publishers[0].sent = 1
	if err := errors.Join(r.count(a, message), r.count(a, message), r.settle(0)); !strings.Contains(fmt.Sprint(err), "1 of 1 messages were lost") {
		t.Errorf("with a copy missing: %v", err)
	}
	if err := errors.Join(r.count(b, message), r.settle(0)); err != nil {
		t.Errorf("with all copies: %v", err)
	}
}

// TestOpenRound: a closed loop fails if one of its clients gets no answer.
func TestOpenRound(t *testing.T) {
	r, answers := &rounds{open: 2}, 1
	r.turn = func() error {
		for ; answers > 0; answers-- {
			r.end(time.Now())
		}
		return nil
	}
	if err := r.finish(50 * time.Millisecond); err == nil {
		t.Error("a missing answer is no error")
	}
	answers = 1
	if err := r.finish(time.Minute); err != nil {
		t.Error(err)
	}
}

// TestRetainedFlow: the broker keeps the last message of each publisher.
func TestRetainedFlow(t *testing.T) {
	server, target := startMochi(t)
	_, err := Flow{Publishers: 3, Subscribers: 3, Retain: true, Payload: 16, Rate: 500, For: 50 * time.Millisecond}.Run(target)
	if kept := len(server.Topics.Messages("bench/#")); err != nil || kept != 3 {
		t.Errorf("%d retained messages, %v", kept, err)
	}
}

// TestWrongReadings is TestWrongMessages for Devices.
func TestWrongReadings(t *testing.T) {
	r := &devices{Devices: Devices{Count: 1, QoS: 2}, acknowledged: make([]tally.Messages, 1), arrived: make([]tally.Messages, 1)}
	r.acknowledged[0].Add(0)
	if r.awaitReadings(0) == nil {
		t.Error("a lost reading is no error")
	}
	if err := errors.Join(r.count(encodeReading(0, 0)), r.awaitReadings(0)); err != nil {
		t.Error(err)
	}
	if r.count(encodeReading(0, 0)) == nil || r.count(encodeReading(1, 0)) == nil {
		t.Error("a repeat, or a reading of no device, is no error")
	}
}

// TestFilters: each topic matches one filter.
func TestFilters(t *testing.T) {
	r := &flow{Flow: Flow{Subscribers: 3, Filters: 40}, topics: "x/"}
	matching := make([]int, r.Filters)
	for i := range r.Subscribers {
		for _, f := range r.filters(i) {
			for number := range matching {
				name := []byte(r.topic(0))
				setTopic(name, number)
				if string(name) != r.topic(number) {
					t.Fatalf("topic %d is %s, want %s", number, name, r.topic(number))
				}
				if topic.MatchOne(f, string(name)) {
					matching[number]++
				}
			}
		}
	}
	for number, n := range matching {
		if n != 1 {
			t.Errorf("%d filters match topic %d", n, number)
		}
	}
}
