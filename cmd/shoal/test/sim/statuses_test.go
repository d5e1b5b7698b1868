package sim

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/broker/test/skiptest"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/server"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestStatusesAlternate: devices reconnect and take their own sessions over at random nodes, and every ten seconds a node
// crashes. A connector gets one online and then one offline for each connection, and each row of its table ends right.
func TestStatusesAlternate(t *testing.T) {
	skiptest.Slow(t)
	worldtest.Run(t, func(t *testing.T) { runStatuses(t, 200, 20, 40*time.Second) })
}

// TestStatusesOfFleet is TestStatusesAlternate with 2,000 devices for ten minutes, 100 reconnects and takeovers a second,
// and a crash every ten seconds that a fencing agent reports. A row of a table of who is online was wrong for 0.2 s at the
// median, and for 0.63 s at worst. That is virtual time, without the time that real CPUs, disks and a database take.
//
//test:long
func TestStatusesOfFleet(t *testing.T) {
	skiptest.Slow(t)
	worldtest.Run(t, func(t *testing.T) { runStatuses(t, 2000, 100, 10*time.Minute) })
}

func runStatuses(t *testing.T, devices, perSecond int, length time.Duration) {
	table := &statusTable{t: t, rows: map[string]*statusRow{}, reasons: map[string]int{}}
	c := servertest.NewCluster(t, servertest.Options{
		Founders: 3, Flags: []string{"--client-status", "--client-status-details"},
		Prepare: func(_ *servertest.Process, _ *config.Config, env *server.Env) {
			env.Connectors = []connector.Definition{{
				Name: "online", Topics: []string{"$SYS/clients/+/status"}, Hash: 1, KindName: "model", Kind: connector.Writing{Target: table},
				Queue: &shoalpb.QueueLimits{Messages: connector.DefaultQueuedMessages, Bytes: connector.DefaultQueuedBytes},
			}}
		},
	})
	c.Start().AwaitLeaders()
	time.Sleep(5 * time.Second)
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	moves := make([]chan bool, devices)
	for i := range moves {
		moves[i] = make(chan bool, 1)
		running.Go(func() { beStatusDevice(ctx, c, table, i, moves[i]) })
		time.Sleep(5 * time.Millisecond)
	}
	r, end := rand.New(rand.NewPCG(1, 1)), time.Now().Add(length)
	var churn sync.WaitGroup
	churn.Go(func() {
		for r := rand.New(rand.NewPCG(2, 2)); time.Now().Before(end); time.Sleep(time.Second / time.Duration(perSecond)) {
			select {
			case moves[r.IntN(devices)] <- r.IntN(2) == 0:
			default:
			}
		}
	})
	for next := time.Now().Add(10 * time.Second); !next.After(end); next = next.Add(10 * time.Second) {
		time.Sleep(time.Until(next))
		m := c.Machine(r.IntN(3))
		table.noteCrash()
		crashWithAgent(t, c, m)
		time.Sleep(time.Until(next.Add(2 * time.Second)))
		if _, err := m.Start(); err != nil {
			t.Fatal(err)
		}
	}
	churn.Wait()
	for i := 0; i < devices; i += 4 { // some rows have to end as offline
		close(moves[i])
	}
	time.Sleep(20 * time.Second)
	table.checkRows(devices - (devices+3)/4)
}

// crashWithAgent kills a node's process, and reports that as its fencing agent would.
func crashWithAgent(t *testing.T, c *servertest.Cluster, m *servertest.Machine) {
	var status report.Status
	if _, body := m.Process().Get("/api/v1/status"); json.Unmarshal([]byte(body), &status) != nil {
		t.Fatal(body)
	}
	m.Kill()
	stack := c.Net.Stack(m.Host)
	defer stack.Kill()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	isFenced := func(at string) bool {
		i := slices.IndexFunc(c.Machines(), func(m *servertest.Machine) bool { return m.Name == at })
		peer, err := clustertest.DialPeer(t, status.ClusterID, at, c.Machine(i).Host.Addr(servertest.RPCPort), stack.Dial)
		if err != nil {
			return false
		}
		stream, err := peer.Lease(ctx)
		if err != nil || stream.Send(&shoalpb.LeaseRequest{Node: m.Name, Boot: status.Boot, Over: true, Renew: true}) != nil {
			return false
		}
		for {
			if r, err := stream.Recv(); err != nil || r.Fenced || r.NotLeader || r.Reason != "" {
				return r.GetFenced()
			}
		}
	}
	var telling sync.WaitGroup
	for _, other := range c.Processes() {
		telling.Go(func() {
			for !isFenced(other.Machine.Name) && worldtest.Pause(ctx, 50*time.Millisecond) {
			}
			cancel()
		})
	}
	telling.Wait()
}

// beStatusDevice keeps a device connected until moves is closed. At each move it connects to a random node: with true while it
// still has its connection. Every second device has a persistent session.
func beStatusDevice(ctx context.Context, c *servertest.Cluster, table *statusTable, number int, moves <-chan bool) {
	id, r := fmt.Sprint("d", number), rand.New(rand.NewPCG(3, uint64(number)))
	for ctx.Err() == nil {
		nc, err := c.Clients.Dial(ctx, c.Machine(r.IntN(3)).Host.Addr(servertest.MQTTPort))
		if err != nil {
			worldtest.Pause(ctx, 100*time.Millisecond)
			continue
		}
		conn, address := mqtttest.NewConn(nc, packet.V311), nc.LocalAddr().String()
		if ack, err := conn.Connect(packet.Connect{ClientID: id, CleanStart: number%2 == 0}, 10*time.Second); err != nil || ack.Code.Failed() {
			conn.Close()
			worldtest.Pause(ctx, 100*time.Millisecond)
			continue
		}
		table.noteDevice(id, address, true)
		ended := make(chan struct{})
		go func() {
			_, _ = conn.Receive(time.Hour)
			conn.Close()
			table.noteDevice(id, address, false)
			close(ended)
		}()
		select {
		case takesOver, goesOn := <-moves:
			if takesOver {
				continue
			}
			_ = conn.Send(&packet.Disconnect{})
			if conn.Close(); !goesOn {
				return
			}
		case <-ended:
		case <-ctx.Done():
			conn.Close()
			return
		}
		worldtest.Pause(ctx, 100*time.Millisecond)
	}
}

// statusTable is a connector's target with one row for each device. It also knows the truth, as the devices see it.
type statusTable struct {
	t *testing.T

	mu       sync.Mutex
	position uint64
	rows     map[string]*statusRow
	reasons  map[string]int
	// wrong has how long rows were wrong, and calm those times that began and ended without a crash in the last 5 s.
	wrong, calm []time.Duration
	lastCrash   time.Time
}

type statusRow struct {
	// address is "" while the row says offline, and truth while the device is.
	address, truth, connection string
	wrongSince                 time.Time
	// untold are the addresses of connections that got a CONNACK and no online (1), or the reverse (-1).
	untold map[string]int
}

func (x *statusTable) row(id string) *statusRow {
	if x.rows[id] == nil {
		x.rows[id] = &statusRow{untold: map[string]int{}}
	}
	return x.rows[id]
}

func (x *statusTable) noteCrash() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.lastCrash = time.Now()
}

func (x *statusTable) noteDevice(id, address string, isOnline bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	row := x.row(id)
	if isOnline {
		row.truth = address
		row.untold[address]++
	} else if row.truth == address {
		row.truth = ""
	}
	x.compare(row)
}

func (x *statusTable) compare(row *statusRow) {
	switch isWrong, wasWrong := row.address != row.truth, !row.wrongSince.IsZero(); {
	case isWrong && !wasWrong:
		row.wrongSince = time.Now()
	case wasWrong && !isWrong:
		if x.wrong = append(x.wrong, time.Since(row.wrongSince)); row.wrongSince.Sub(x.lastCrash) > 5*time.Second {
			x.calm = append(x.calm, time.Since(row.wrongSince))
		}
		row.wrongSince = time.Time{}
	}
}

func (x *statusTable) Check(context.Context) error                                { return nil }
func (x *statusTable) Open(context.Context, target.Source) (target.Writer, error) { return x, nil }
func (x *statusTable) Close()                                                     {}

func (x *statusTable) Position() (uint64, bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.position, true
}

func (x *statusTable) Write(_ context.Context, batch []target.Message) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, m := range batch {
		if m.Seq <= x.position {
			continue
		}
		x.position = m.Seq
		has := map[string]string{}
		for _, p := range m.UserProperties {
			has[p.Name] = p.Value
		}
		row := x.row(has["client"])
		switch status := string(m.Payload); {
		case status == "online" && row.address == "" && has["address"] != "":
			row.address, row.connection = has["address"], has["connection"]
			row.untold[row.address]--
		case status == "offline" && row.address != "" && has["connection"] == row.connection:
			row.address = ""
			x.reasons[has["reason"]]++
		default:
			x.t.Errorf("%s %v follows %q of connection %s", status, has, row.address, row.connection)
		}
		x.compare(row)
	}
	return nil
}

func (x *statusTable) checkRows(online int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for id, row := range x.rows {
		if row.address != row.truth {
			x.t.Errorf("the row of %s has %q, and the device %q", id, row.address, row.truth)
		}
		if row.address != "" {
			online--
		}
		for address, n := range row.untold {
			if n > 0 {
				x.t.Errorf("no online for the connection of %s from %s", id, address)
			}
		}
	}
	if online != 0 {
		x.t.Errorf("%d rows too few are online", online)
	}
	for _, reason := range []string{"client disconnected", "another connection has the session", "its node has failed"} {
		if x.reasons[reason] == 0 || x.reasons[""] > 0 {
			x.t.Errorf("want %q among the reasons, and no empty one: %v", reason, x.reasons)
		}
	}
	slices.Sort(x.wrong)
	n := len(x.wrong)
	x.t.Logf("%d events, with the reasons %v", x.position, x.reasons)
	x.t.Logf("rows were wrong %d times: p50 %s, p99 %s, at worst %s; at worst %s without a crash", n, x.wrong[n/2], x.wrong[n*99/100], x.wrong[n-1], slices.Max(x.calm))
}
