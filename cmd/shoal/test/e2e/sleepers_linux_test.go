package e2e

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

const (
	// awakeAtOnce is how many devices have a socket at a time.
	awakeAtOnce = 2000
	// chartMemory is the memory-limit that a node of the chart has by default.
	chartMemory = "384MiB"
	// restTime includes one of the garbage collections that Go forces.
	restTime = 2 * time.Minute
)

// errMissing ends a device's attempts, because the cluster has answered and lacks something.
var errMissing = errors.New("missing")

// sleepers is three nodes, devices that connect only for a moment, and a sensor that has nothing to do with them.
type sleepers struct {
	b     *testing.B
	c     *cluster
	count int
	addrs []string

	dials, retries atomic.Uint32
	sensorWait     longestWait
}

// longestWait is the maximum of the times that any goroutine has added.
type longestWait struct {
	mu   sync.Mutex
	wait time.Duration
}

func (l *longestWait) add(began time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.wait = max(l.wait, time.Since(began))
}

func (l *longestWait) take() (wait time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	wait, l.wait = l.wait, 0
	return wait.Round(10 * time.Millisecond)
}

// BenchmarkMeasureSleepers takes many devices through few sockets. SHOAL_DEVICES sets another number.
func BenchmarkMeasureSleepers(b *testing.B) {
	b.Run("commands", measureCommands)
	b.Run("broadcast", measureBroadcast)
	b.Run("once", measureVisitors)
}

// measureCommands sends each device a command while it sleeps. A node is killed at rest, and again while the devices collect.
func measureCommands(b *testing.B) {
	s := startSleepers(b, 75_000, "6GiB")
	topic := func(i int) string { return "meters/" + deviceName(i) + "/command" }
	command := func(i int) string { return fmt.Sprintf("read meter-%08d", i) }
	must(b, s.register(topic))
	s.rest("asleep")
	s.send(s.count, topic, command)
	s.rest("asleep, with commands")

	began := time.Now()
	s.c.nodes[0].shoal("client", "list", "--limit", "5")
	fmt.Printf("client list: %.2f s\n", time.Since(began).Seconds())
	s.restart(s.c.nodes[1], "at rest")
	s.c.awaitPreferredLeaders()
	s.sensorWait.take()

	collected := make(chan error, 1)
	first := s.dials.Load()
	go func() { collected <- s.collect(command) }()
	for int(s.dials.Load()-first) < s.count/2 && len(collected) == 0 {
		time.Sleep(100 * time.Millisecond)
	}
	fmt.Printf("the sensor's longest wait until the kill: %v\n", s.sensorWait.take())
	s.restart(s.c.nodes[2], "under load")
	must(b, <-collected)
}

// measureBroadcast sends one message to all devices.
func measureBroadcast(b *testing.B) {
	s := startSleepers(b, 75_000, chartMemory)
	topic, command := func(int) string { return "meters/all" }, func(int) string { return "set the clock" }
	must(b, s.register(topic))
	s.send(1, topic, command)
	must(b, s.collect(command))
}

// measureVisitors shows where memory levels off under clients that come once, and whose sessions and retained messages expire.
func measureVisitors(b *testing.B) {
	const parts, expirySeconds = 5, 20
	s := startSleepers(b, 500_000, chartMemory)
	size := s.count / parts
	for part := range parts {
		must(b, s.each("visit", size, awakeAtOnce, func(i int) error {
			name := deviceName(part*size + i)
			hello := &packet.Connect{ClientID: name, HasSessionExpiry: true, SessionExpiry: expirySeconds}
			return s.visit(packet.V5, hello, func(w *wire, _ bool) error {
				if err := subscribeWire(w, "visitors/"+name+"/command", packet.QoS1); err != nil {
					return err
				}
				w.append(&packet.Publish{
					Topic: []byte("visitors/" + name), Payload: []byte("here"), QoS: 1, PacketID: 1, Retain: true,
					HasExpiry: true, MessageExpiry: expirySeconds,
				})
				return awaitPubacks(w, 1)
			})
		}))
		time.Sleep(restTime + expirySeconds*time.Second)
		fmt.Printf("at rest after %d clients: %s\n", (part+1)*size, s.memory())
	}
}

func startSleepers(b *testing.B, devices int, memoryLimit string) *sleepers {
	count, err := strconv.Atoi(cmp.Or(os.Getenv("SHOAL_DEVICES"), strconv.Itoa(devices)))
	must(b, err)
	c := newCluster(b, 3, 6)
	for _, n := range c.nodes {
		n.flags = append(n.flags, "--memory-limit="+memoryLimit)
	}
	c.serve().awaitPreferredLeaders()
	s := &sleepers{b: b, c: c, count: count, addrs: c.addrs()}
	s.startSensor()
	return s
}

// startSensor sends ten readings a second to a persistent session, at the node that is never killed.
func (s *sleepers) startSensor() {
	application, err := connectWire(s.addrs[0], packet.V311, "application", false)
	must(s.b, err)
	must(s.b, errors.Join(subscribeWire(application, "sensor", packet.QoS1), application.Close()))
	sensor, err := connectWire(s.addrs[0], packet.V311, "sensor", true)
	must(s.b, err)
	var running sync.WaitGroup
	running.Go(func() {
		defer sensor.Close()
		for tick := time.Tick(100 * time.Millisecond); s.b.Context().Err() == nil; <-tick {
			began := time.Now()
			sensor.append(&packet.Publish{Topic: []byte("sensor"), Payload: []byte("21.5"), QoS: 1, PacketID: 1})
			if err := awaitPubacks(sensor, 1); err != nil {
				s.b.Errorf("sensor: %v", err)
				return
			}
			s.sensorWait.add(began)
		}
	})
	s.b.Cleanup(running.Wait)
}

func awaitPubacks(w *wire, count int) error {
	if err := w.flush(); err != nil {
		return err
	}
	for range count {
		p, err := w.next(time.Now().Add(patience))
		if err != nil {
			return err
		}
		if ack, ok := p.(*packet.Ack); !ok || ack.Code.Failed() {
			return fmt.Errorf("%w: %+v", errOtherPacket, p)
		}
	}
	return nil
}

func (s *sleepers) register(filter func(int) string) error {
	return s.each("register", s.count, awakeAtOnce, func(i int) error {
		return s.visit(packet.V311, &packet.Connect{ClientID: deviceName(i)}, func(w *wire, _ bool) error {
			return subscribeWire(w, filter(i), packet.QoS1)
		})
	})
}

// send publishes messages in batches, from eight applications.
func (s *sleepers) send(messages int, topic, payload func(int) string) {
	const batch = 500
	must(s.b, s.each("send batches of commands", (messages+batch-1)/batch, 8, func(i int) error {
		return s.visit(packet.V311, &packet.Connect{CleanStart: true}, func(w *wire, _ bool) error {
			count := min(batch, messages-i*batch)
			for k := range count {
				w.append(&packet.Publish{Topic: []byte(topic(i*batch + k)), Payload: []byte(payload(i*batch + k)), QoS: 1, PacketID: uint16(k + 1)})
			}
			return awaitPubacks(w, count)
		})
	}))
}

func (s *sleepers) collect(payload func(int) string) error {
	return s.each("collect", s.count, awakeAtOnce, func(i int) error {
		return s.visit(packet.V311, &packet.Connect{ClientID: deviceName(i)}, func(w *wire, hasSession bool) error {
			if !hasSession {
				return fmt.Errorf("the session is %w", errMissing)
			}
			p, err := w.next(time.Now().Add(patience))
			if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
				return err
			}
			m, ok := p.(*packet.Publish)
			if !ok || string(m.Payload) != payload(i) {
				return fmt.Errorf("the command is %w", errMissing)
			}
			w.append(&packet.Ack{Type: packet.TypePuback, PacketID: m.PacketID})
			return nil
		})
	})
}

// visit connects to the next node, calls f, and disconnects.
func (s *sleepers) visit(v packet.Version, hello *packet.Connect, f func(w *wire, hasSession bool) error) error {
	// Closed sockets keep their ports for a minute, so one source address would not do.
	k := s.dials.Add(1)
	dialer := net.Dialer{Timeout: patience, LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 1, byte(k>>8), byte(k))}}
	conn, err := dialer.Dial("tcp", s.addrs[int(k)%len(s.addrs)])
	if err != nil {
		return err
	}
	defer conn.Close()
	w := &wire{Conn: conn, version: v, in: make([]byte, 256)}
	ack, err := ask[*packet.Connack](w, hello, patience)
	if err != nil {
		return err
	}
	if ack.Code.Failed() {
		return fmt.Errorf("CONNACK: %s", ack.Code)
	}
	if err := f(w, ack.SessionPresent); err != nil {
		return err
	}
	w.append(&packet.Disconnect{})
	_ = w.flush() // the device has what it came for
	return nil
}

// each calls f for count devices until it succeeds, and prints how the step went. Any goroutine may call it.
func (s *sleepers) each(step string, count, atOnce int, f func(i int) error) error {
	var longest longestWait
	var next atomic.Int64
	var failure atomic.Pointer[error]
	began, slowest, retries := time.Now(), math.Inf(1), s.retries.Load()
	for tenth := range 10 {
		first, end, tenthBegan := tenth*count/10, (tenth+1)*count/10, time.Now()
		next.Store(int64(first))
		var workers sync.WaitGroup
		for range atOnce {
			workers.Go(func() {
				for i := int(next.Add(1)) - 1; i < end && failure.Load() == nil; i = int(next.Add(1)) - 1 {
					if err := s.insist(&longest, func() error { return f(i) }); err != nil {
						failure.Store(new(fmt.Errorf("%s, device %d: %w", step, i, err)))
					}
				}
			})
		}
		if workers.Wait(); failure.Load() != nil {
			return *failure.Load()
		}
		if end > first {
			slowest = min(slowest, float64(end-first)/time.Since(tenthBegan).Seconds())
		}
	}
	took := time.Since(began)
	fmt.Printf("%s: %d in %v; %.0f a second, %.0f in the slowest tenth; %d further attempts; longest wait %v, of the sensor %v\n", step, count,
		took.Round(time.Second), float64(count)/took.Seconds(), slowest, s.retries.Load()-retries, longest.take(), s.sensorWait.take())
	return nil
}

func (s *sleepers) insist(longest *longestWait, f func() error) error {
	began := time.Now()
	defer longest.add(began)
	for {
		if err := f(); err == nil || errors.Is(err, errMissing) || time.Since(began) > patience {
			return err
		}
		s.retries.Add(1)
		time.Sleep(time.Second)
	}
}

// rest prints what the nodes cost while only the sensor sends.
func (s *sleepers) rest(state string) {
	time.Sleep(checkpointWait)
	before := s.c.processorTime()
	time.Sleep(restTime)
	fmt.Printf("%s: %.1f %% of a processor; the sensor's longest wait %v; %s\n", state,
		100*(s.c.processorTime()-before).Seconds()/restTime.Seconds(), s.sensorWait.take(), s.memory())
}

func (s *sleepers) memory() string {
	var used, resident []int64
	for _, n := range s.c.nodes {
		used = append(used, int64(n.metric("shoal_memory_used_bytes")/1e6))
		resident = append(resident, s.c.procField(n, "status", "RssAnon:")<<10/1e6)
	}
	return fmt.Sprintf("shoal_memory_used_bytes %v MB, resident %v MB", used, resident)
}

func (s *sleepers) restart(n *node, state string) {
	n.kill()
	began := time.Now()
	n.start()
	within(s.b, 5*patience, "the killed node is ready", n.ready)
	fmt.Printf("a node that is killed %s is ready after %.1f s\n", state, time.Since(began).Seconds())
}
