package e2e

import (
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// awaitMetric waits until a metric of the node has a value.
func (n *node) awaitMetric(name string, want float64) {
	n.t.Helper()
	eventually(n.t, name, func() error {
		if got := n.metric(name); got != want {
			return fmt.Errorf("%v, want %v", got, want)
		}
		return nil
	})
}

// TestFewFiles: 300 clients come to a node that may open 256 files, and so do connections that say
// nothing and idle ones to the HTTP API. The node refuses clients, and all else goes on.
//
//test:long
func TestFewFiles(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := newCluster(t, 3, 6)
	n, ws := c.nodes[0], unusedAddr(t)
	n.under = []string{"sh", "-c", `ulimit -n 256; exec "$@" --temporary-refusal=connack --ws-addr=` + ws, "sh"}
	c.serve()
	idle := func(addr, request string, count int) {
		for range count {
			nc, err := net.Dial("tcp", addr)
			must(t, err)
			t.Cleanup(func() { nc.Close() })
			if _, err := io.WriteString(nc, request); err == nil && request != "" {
				_, _ = nc.Read(make([]byte, 1)) // the answer, unless the node has closed the connection
			}
		}
	}
	var served []*mqtttest.Client
	connect := func(id int) (busy bool) {
		eventually(t, "an answer to CONNECT", func() error {
			var conn *mqtttest.Conn
			var err error
			if id%3 == 0 {
				conn, err = mqtttest.DialWebSocket("ws://"+ws+"/", nil, packet.V5, mqtttest.Timeout)
			} else {
				conn, err = mqtttest.Dial(n.mqtt, packet.V5, mqtttest.Timeout)
			}
			if err != nil {
				return err
			}
			client := mqtttest.New(t, conn)
			answer, err := conn.Connect(packet.Connect{ClientID: fmt.Sprint(id), CleanStart: true}, mqtttest.Timeout)
			if err != nil { // on a busy machine, this process may have been too slow
				return err
			}
			switch code := answer.Code; code {
			case 0:
				served = append(served, client)
			case packet.CodeServerBusy:
				busy = true
			default:
				return fmt.Errorf("CONNACK %v", code)
			}
			return nil
		})
		return busy
	}
	room := n.metric("shoal_connections_limit")
	idle(ws, "", 150) // they must not keep clients out
	for id := range 300 {
		connect(id)
	}
	if len(served) != int(room) || room < 100 || n.metric("shoal_limits_hit_total", "open_files") < 300-room {
		t.Fatalf("%d clients are served, and there is room for %v", len(served), room)
	}
	if log := n.tail(1 << 20); !strings.Contains(log, "the limit of open files is reached. Raise it") {
		t.Errorf("the log does not tell:\n%s", log)
	}
	crowd := func() {
		idle(n.mqtt, "", 30)
		idle(n.http, "GET /api/v1/status HTTP/1.1\r\nHost: localhost\r\n\r\n", 100)
		idle(n.http, "", 200)
		if code, _, err := n.ask("/livez"); code != 200 {
			t.Fatalf("/livez: %d, %v", code, err)
		}
	}

	// With the third node gone, the peer that has restarted gets a quorum only through the full node.
	c.nodes[1].kill()
	crowd()
	c.serve()
	c.nodes[2].kill()
	crowd()
	open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.pid()))
	must(t, err)
	t.Logf("%d clients, %d open files", len(served), len(open))
	p := newPerson([]string{c.nodes[1].mqtt}, 0, packet.Connect{ClientID: "p", HasSessionExpiry: true, SessionExpiry: 60})
	must(t, p.publish(packet.Publish{Topic: []byte("a"), QoS: 1, Retain: true, Payload: []byte("stored")}, nil))
	c.serve()

	// The node follows a limit that changes.
	for id := 1000; !connect(id); id++ { // in place of clients that were sent away while the quorum was lost
	}
	must(t, unix.Prlimit(n.pid(), unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 192, Max: 256}, nil))
	eventually(t, "fewer clients", func() error {
		if _, _, err := n.ask("/livez"); err != nil {
			return err
		}
		if most, open := n.metric("shoal_connections_limit"), n.metric("shoal_connections"); most >= room || open > most {
			return fmt.Errorf("%v connections, room for %v", open, most)
		}
		return nil
	})
	must(t, unix.Prlimit(n.pid(), unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 256, Max: 256}, nil))
	n.awaitMetric("shoal_connections_limit", room)
	if connect(2000) {
		t.Error("a client is refused although the limit was raised")
	}
}
