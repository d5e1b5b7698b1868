package e2e

import (
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/kafka/kafkatest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/postgres/pgtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

// sink is the target of a connector, behind a relay.
type sink struct {
	t testing.TB
	// name is that of the connector, and section its target in the configuration.
	name, section string
	relay         *targettest.Relay
	// commit finds the point after which the target keeps a batch.
	commit        targettest.Finder
	crash, resume func()
	// read returns the committed messages in the target's order.
	read func() []written
}

// written is a message in a target.
type written struct{ topic, payload string }

// nameInSlot returns a name for a connector whose session is in a slot.
func nameInSlot(prefix string, slot int) string {
	for i := 0; ; i++ {
		if name := fmt.Sprint(prefix, "_", i); directory.Slot("$connector/"+name) == slot {
			return name
		}
	}
}

// The highest slots move when shards are added.
const lastSlot, lastSlotButOne = 1023, 1022

// sink returns the default table of the database.
func (d *database) sink() *sink {
	t := d.t
	s := &sink{t: t, name: nameInSlot("postgres", lastSlotButOne), relay: targettest.StartRelay(t, d.Addr), commit: targettest.Text("COMMIT\x00")}
	s.section = fmt.Sprintf("postgres: {url-file: %s, table: readings}", targettest.File(t, strings.Replace(d.url, d.Addr, s.relay.Addr, 1)))
	s.crash, s.resume = d.Crash, func() { d.Resume(t) }
	s.read = func() (all []written) {
		for _, row := range pgtest.Query(t, d.url, "SELECT encode(payload, 'hex'), topic FROM readings ORDER BY id") {
			digits, topic, _ := strings.Cut(row, "|")
			payload, err := hex.DecodeString(digits)
			must(t, err)
			all = append(all, written{topic, string(payload)})
		}
		return all
	}
	return s
}

// advertising is a listener that names another address as its own.
type advertising struct {
	net.Listener
	addr net.Addr
}

func (l advertising) Addr() net.Addr { return l.addr }

// startKafkaSink runs Apache Kafka if SHOAL_INTEROP asks for it. Otherwise it runs kfake, whose crash only ends
// its connections.
func startKafkaSink(t testing.TB) *sink {
	addr := unusedAddr(t)
	s := &sink{t: t, name: nameInSlot("kafka", lastSlot), relay: targettest.StartRelay(t, addr)}
	s.section = fmt.Sprintf("kafka: {brokers: [%q], topic: plant}", s.relay.Addr)
	s.commit = func(sent []byte) int { // a request begins with its length and its kind
		if len(sent) > 6 && int(binary.BigEndian.Uint32(sent)) == len(sent)-4 && kmsg.Key(binary.BigEndian.Uint16(sent[4:])) == kmsg.EndTxn {
			return 0
		}
		return -1
	}
	var committed func() []*kgo.Record
	if kafkatest.WantsApache() {
		broker := kafkatest.StartApache(t, addr, s.relay.Addr)
		s.crash, s.resume = broker.Crash, func() { broker.Resume(t) }
		committed = func() []*kgo.Record { return broker.Committed(t, "plant") }
	} else {
		relayAddr, err := net.ResolveTCPAddr("tcp", s.relay.Addr)
		must(t, err)
		fake, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(3, "plant"), kfake.ListenFn(func(network, _ string) (net.Listener, error) {
			l, err := net.Listen(network, addr)
			return advertising{l, relayAddr}, err
		}))
		must(t, err)
		t.Cleanup(fake.Close)
		s.crashAtRelay()
		committed = func() []*kgo.Record { return kafkatest.Committed(t, fake, "plant") }
	}
	s.read = func() (all []written) {
		for _, r := range committed() {
			all = append(all, written{string(r.Key), string(r.Value)})
		}
		return all
	}
	return s
}

// receiver is an HTTP server that drops a message whose id it has seen. So a repeat with another id shows as a
// second message.
type receiver struct {
	t       testing.TB
	mu      sync.Mutex
	first   []written
	byID    map[string]int // index in first
	repeats int
}

func (rc *receiver) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var batch []struct {
		ID, Topic, Payload string
		Binary             []byte `json:"payload_base64"`
	}
	if json.NewDecoder(r.Body).Decode(&batch) != nil { // the connection was cut
		w.WriteHeader(http.StatusRequestTimeout)
		return
	}
	rc.mu.Lock()
	defer rc.mu.Unlock()
	for _, x := range batch {
		m := written{x.Topic, x.Payload + string(x.Binary)}
		if i, isRepeat := rc.byID[x.ID]; !isRepeat {
			rc.byID[x.ID], rc.first = len(rc.first), append(rc.first, m)
		} else if rc.repeats++; rc.first[i] != m {
			rc.t.Errorf("%.100q and %.100q have the id %s", rc.first[i], m, x.ID)
		}
	}
}

func startHTTPSink(t *testing.T) *sink {
	rc := &receiver{t: t, byID: map[string]int{}}
	server := httptest.NewServer(rc)
	t.Cleanup(server.Close)
	s := &sink{t: t, name: nameInSlot("http", lastSlotButOne), relay: targettest.StartRelay(t, server.Listener.Addr().String()), commit: targettest.Text("}]")}
	s.section = fmt.Sprintf("http: {url: 'http://%s/', batch: 500}", s.relay.Addr)
	s.crashAtRelay()
	s.read = func() []written {
		rc.mu.Lock()
		defer rc.mu.Unlock()
		t.Logf("%s: %d repeats had the id of their first copy", s.name, rc.repeats)
		return rc.first
	}
	return s
}

func (s *sink) crashAtRelay() {
	s.crash, s.resume = func() { s.relay.SetDown(true) }, func() { s.relay.SetDown(false) }
}

// entry returns the sink's item of the list "connectors".
func (s *sink) entry(filter string) string {
	return fmt.Sprintf("- name: %s\n  topics: [%q]\n  %s\n", s.name, filter, s.section)
}

func (s *sink) payloads() (list []string) {
	for _, m := range s.read() {
		list = append(list, m.payload)
	}
	return list
}

// atCommit waits for the connector's next commit, and lets act decide what becomes of it. It does not wait for act.
func (s *sink) atCommit(act targettest.Action) {
	s.t.Helper()
	reached := make(chan struct{})
	s.relay.Trap(s.commit, func(client, server net.Conn, rest []byte) {
		close(reached)
		act(client, server, rest)
	})
	select {
	case <-reached:
	case <-time.After(3 * patience): // Apache Kafka may be starting
		s.t.Fatalf("connector %s commits nothing", s.name)
	}
}

// awaitBatch waits until a writer has completed a batch. Before that, one commit may be a former writer's, and
// one that of connecting. The fourth follows the answer to the third.
func (s *sink) awaitBatch() {
	s.t.Helper()
	for range 4 {
		s.atCommit(func(_, server net.Conn, rest []byte) { server.Write(rest) })
	}
}

// cutCommit cuts the connection in the next commit, which still reaches the target if isDelivered.
func (s *sink) cutCommit(isDelivered bool) {
	s.t.Helper()
	s.atCommit(func(client, server net.Conn, rest []byte) {
		if client.Close(); isDelivered {
			server.Write(rest)
			time.Sleep(time.Second) // a server may drop the request of a connection that has ended
		}
	})
}

// holdCommit keeps the next commit from the target until release is called.
func (s *sink) holdCommit() (release func()) {
	s.t.Helper()
	released := make(chan struct{})
	release = sync.OnceFunc(func() { close(released) })
	s.t.Cleanup(release)
	s.atCommit(func(_, server net.Conn, rest []byte) {
		<-released
		server.Write(rest)
	})
	return release
}

// awaitDrained waits until a connector's queue is empty, as long as it keeps getting shorter.
func (n *node) awaitDrained(name string) connector.Status {
	n.t.Helper()
	s := n.awaitConnector(name, "it runs", isRunning)
	for s.Queued > 0 {
		before := s.Queued
		time.Sleep(min(time.Duration(before)*5*time.Microsecond, time.Second))
		s = n.awaitConnector(name, "a shorter queue", func(s connector.Status) bool { return isRunning(s) && s.Queued < before })
	}
	if s.Dropped > 0 {
		n.t.Errorf("connector %s has dropped %d messages", name, s.Dropped)
	}
	return s
}

// numberFromEnv returns the number in a variable, or otherwise if it is not set.
func numberFromEnv(t testing.TB, name string, otherwise int) int {
	t.Helper()
	if text := os.Getenv(name); text != "" {
		if _, err := fmt.Sscanln(text, &otherwise); err != nil {
			t.Fatalf("%s: want a number: %v", name, err)
		}
	}
	return otherwise
}
