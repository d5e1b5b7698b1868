package e2e

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	bench "github.com/shoalmq/shoal/cmd/bench/load"
)

// costMeter measures some servers while they handle total messages.
type costMeter struct {
	t     testing.TB
	total int
	pids  []int
	dirs  []string
}

func (m *costMeter) measure(what string, work func()) {
	servers := bench.Target{PIDs: m.pids}
	before, began := servers.ProcessorTime(), time.Now()
	work()
	rate := float64(m.total) / time.Since(began).Seconds()
	var resident, disk int64
	for _, pid := range m.pids {
		resident += rssBytes(m.t, pid)
	}
	time.Sleep(12 * time.Second) // files are written later
	for _, dir := range m.dirs {
		disk += bytesBelow(m.t, dir)
	}
	m.t.Logf("%s: %.1f CPU-µs each, %.0f a second; all nodes have %d MiB resident and %d MiB on disk",
		what, float64((servers.ProcessorTime()-before).Microseconds())/float64(m.total), rate, resident>>20, disk>>20)
}

// natsConn speaks as much of the protocol of NATS as measureJetStream needs.
type natsConn struct {
	*bufio.ReadWriter
	t testing.TB
}

func dialNATS(t testing.TB, addr string) (c natsConn) {
	eventually(t, "NATS listens", func() error {
		nc, err := net.Dial("tcp", addr)
		if err == nil {
			t.Cleanup(func() { nc.Close() })
			c = natsConn{bufio.NewReadWriter(bufio.NewReaderSize(nc, 64<<10), bufio.NewWriterSize(nc, 64<<10)), t}
		}
		return err
	})
	c.WriteString("CONNECT {\"verbose\":false,\"headers\":true,\"no_responders\":true}\r\nSUB inbox 1\r\n")
	return c
}

func (c natsConn) publish(subject, replyTo string, payload []byte) {
	fmt.Fprintf(c, "PUB %s %s %d\r\n%s\r\n", subject, replyTo, len(payload), payload)
}

// next returns the next message. words are those of its first line.
func (c natsConn) next() (words []string, payload []byte) {
	for {
		if c.Reader.Buffered() == 0 {
			must(c.t, c.Flush())
		}
		line, err := c.ReadString('\n')
		must(c.t, err)
		if words = strings.Fields(line); words[0] == "PING" {
			c.WriteString("PONG\r\n")
		} else if strings.HasSuffix(words[0], "MSG") {
			size, _ := strconv.Atoi(words[len(words)-1])
			payload = make([]byte, size+2)
			_, err = io.ReadFull(c, payload)
			must(c.t, err)
			return words, payload[:size]
		}
	}
}

func (c natsConn) mustSucceed(subject, request string) {
	eventually(c.t, subject, func() error {
		c.publish(subject, "inbox", []byte(request))
		if words, answer := c.next(); words[0] != "MSG" || strings.Contains(string(answer), `"error"`) {
			return fmt.Errorf("%s", answer)
		}
		return nil
	})
}

// measureJetStream stores readings in a stream with three replicas, and replays them to a durable consumer that
// acknowledges each. The client speaks NATS's own protocol, with as many messages in flight as sensors have.
func measureJetStream(t testing.TB, total int, compression string) {
	program := os.Getenv("SHOAL_BENCH_NATS")
	if program == "" {
		t.Skip("no NATS: make bench MEASURE=HistoryCost SHOAL_BENCH_NATS=/usr/bin/nats-server")
	}
	m, clients, routes := costMeter{t: t, total: total}, []string{}, []string{}
	for range 3 {
		clients, routes = append(clients, unusedAddr(t)), append(routes, unusedAddr(t))
	}
	for i := range 3 {
		dir := t.TempDir()
		config := fmt.Sprintf("server_name: n%d\nlisten: %q\njetstream { store_dir: %q }\ncluster { name: c, listen: %q, routes: [nats://%s] }\n",
			i, clients[i], dir, routes[i], strings.Join(routes, ", nats://"))
		must(t, os.WriteFile(filepath.Join(dir, "nats.conf"), []byte(config), 0o600))
		cmd := exec.Command(program, "-c", filepath.Join(dir, "nats.conf"))
		must(t, cmd.Start())
		t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
		m.pids, m.dirs = append(m.pids, cmd.Process.Pid), append(m.dirs, dir)
	}
	c, r := dialNATS(t, clients[0]), rand.New(rand.NewPCG(1, 1))
	time.Sleep(10 * time.Second) // without a leader it does not answer
	c.mustSucceed("$JS.API.STREAM.CREATE.plant", fmt.Sprintf(`{"name": "plant", "subjects": ["plant.>"], "num_replicas": 3, "compression": %q}`, compression))
	m.measure("store", func() {
		for sent, stored := 0, 0; stored < total; stored++ {
			for ; sent < min(total, stored+500*gatewayCount); sent++ {
				c.publish(fmt.Sprint("plant.data.sensor-", sent%sensorCount), "inbox", reading(r, sent))
			}
			if _, answer := c.next(); !strings.Contains(string(answer), `"seq"`) || strings.Contains(string(answer), `"error"`) {
				t.Fatalf("after %d: %s", stored, answer)
			}
		}
	})
	c.mustSucceed("$JS.API.CONSUMER.CREATE.plant.app", `{"stream_name": "plant", "config": {"durable_name": "app", "ack_policy": "explicit", "max_ack_pending": 5000}}`)
	m.measure("replay", func() {
		got := new(readingTally)
		for asked, n := 0, 0; got.distinct.Load() < int64(total); n++ {
			if asked-n <= 1000 {
				asked += 1000
				c.publish("$JS.API.CONSUMER.MSG.NEXT.plant.app", "inbox", []byte(`{"batch": 1000}`))
			}
			words, payload := c.next()
			got.count(payload)
			c.publish(words[3], "", nil)
		}
		must(t, c.Flush())
	})
}
