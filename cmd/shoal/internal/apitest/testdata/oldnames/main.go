// This program uses the names of release 0.1.0 that are deprecated now. It must not be updated.
package main

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/broker/brokertest"
	"github.com/shoalmq/shoal/broker/mqtttest"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/shard"
	"github.com/shoalmq/shoal/storage"
)

const timeout = 5 * time.Minute

// These have to compile.
var (
	_ broker.EnhancedAuthenticator = (*auth.SCRAM)(nil)
	_ cluster.Local                = (*broker.Broker)(nil)
	_ shard.Rows                   = storage.Rows(nil)

	_ func(*auth.SCRAM, context.Context, *broker.Credentials) (broker.Exchange, error) = (*auth.SCRAM).Begin
	_ func(*shard.Machine) *shard.Checkpoint                                           = (*shard.Machine).Freeze

	_ = broker.Identity{Grants: []broker.Grant{{Filter: "#", Publish: true}}}
	_ = broker.Credentials{Peer: &broker.Peer{Listener: "a"}}
	_ = []error{broker.ErrBanned, broker.ErrNotAuthorized, broker.ErrUnknownMethod, &broker.OpenError{Err: net.ErrClosed}}
	_ = []string{broker.OpenCertificate, broker.OpenLate, broker.OpenLost, broker.OpenNotTLS, broker.OpenProxy, broker.OpenTLS, broker.OpenWebSocket}
	_ = cluster.Config{Clocks: &cluster.ClockHooks{Wall: time.Now}, SharedStrategy: cluster.ShareStrategies[0]}
	_ = cluster.PlacementStatus{Group: "shard-1"}
)

func main() {
	dir := must(os.MkdirTemp("", "oldnames"))
	defer os.RemoveAll(dir)
	useBroker()
	useTrie()
	useStorage(filepath.Join(dir, "storage"))
	useCluster(filepath.Join(dir, "cluster"))
}

// rules admits one password, and allows one topic.
type rules struct{}

func (rules) Authenticate(_ context.Context, c *broker.Credentials) (*broker.Identity, error) {
	if string(c.Password) != "right" {
		return nil, broker.ErrBadCredentials
	}
	return &broker.Identity{Username: c.Username}, nil
}

func (r rules) Permissions(*broker.Client) (broker.Permissions, error) { return r, nil }
func (rules) Publish(topic string, _ packet.QoS, _ bool) bool          { return topic == "open" }
func (rules) Subscribe(string, packet.QoS, bool) bool                  { return true }
func (rules) Receive(string) bool                                      { return true }

func useBroker() {
	config := broker.Config{
		Log:           slog.New(slog.DiscardHandler),
		Authenticator: auth.Chain([]broker.Authenticator{rules{}}), Authorizer: broker.Authorizer(rules{}),
		MaxPacketBytes: 2048, ReceiveMaximum: 5, MaxKeepAlive: 30 * time.Second,
	}
	config.Client = broker.Limits{ReceiveMaximum: 7}
	config.Users = map[string]*broker.UserLimits{"u": {Quota: broker.Quota{MaxConnections: 9}}}
	config.Flapping = broker.Ban{Events: 100}
	b := broker.New(config)
	c := brokertest.New(b)
	b.Attach(c)
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	go b.Serve(context.Background(), &broker.Listener{Listener: l, Limits: broker.ListenerLimits{ConnectRate: 100}})

	connect := func(password string) (*mqtttest.Conn, *packet.Connack) {
		conn := must(mqtttest.Dial(l.Addr().String(), packet.V5, timeout))
		return conn, must(conn.Connect(packet.Connect{
			Version: packet.V5, ClientID: password, CleanStart: true, KeepAlive: 600,
			HasUsername: true, Username: "u", HasPassword: true, Password: []byte(password),
		}, timeout))
	}
	_, ack := connect("wrong")
	fmt.Printf("wrong password: CONNACK %#x\n", byte(ack.Code))
	conn, ack := connect("right")
	fmt.Printf("right password: CONNACK %#x, packets up to %d bytes, Receive Maximum %d, Keep Alive %d\n",
		byte(ack.Code), ack.MaximumPacketSize, ack.ReceiveMaximum, ack.ServerKeepAlive)
	for i, name := range []string{"open", "closed"} {
		check(conn.Send(&packet.Publish{QoS: 1, PacketID: uint16(i + 1), Topic: []byte(name)}))
		fmt.Printf("PUBLISH to %s: PUBACK %#x\n", name, byte(must(conn.Receive(timeout)).(*packet.Ack).Code))
	}

	added := make(chan error, 1)
	c.AddRoute("a/#", 1, func(err error) { added <- err })
	check(<-added)
	before := c.Routes()
	c.RemoveRoute("a/#", 1)
	fmt.Printf("routes: %d, then %d\n", before, c.Routes())
}

func useTrie() {
	var names topic.Trie[int]
	generations := []uint64{names.Generation()}
	for _, name := range []string{"a/1", "a/1", "a/2", "b"} {
		names.Set(name, 0)
		generations = append(generations, names.Generation())
	}
	var found []string
	names.MatchNames("a/+", func(name string, _ int) bool { found = append(found, name); return true })
	for range 2 {
		names.Delete("b")
		generations = append(generations, names.Generation())
	}
	fmt.Printf("names: %v, generations: %v\n", found, generations)
}

func useStorage(path string) {
	dir := must(storage.Open(path, storage.Options{NodeID: "a"}))
	defer dir.Close()
	state := must(dir.OpenState(1))
	check(state.Checkpoint(storage.Marker{Index: 1, Term: 1}, func(rows storage.Rows) error {
		for _, key := range []string{"a", "b", "c", "d"} {
			check(rows.Put("letters", []byte(key), []byte("x")))
		}
		return nil
	}))
	var keys []string
	err := state.ScanFrom("letters", []byte("b"), func(key, _ []byte) error {
		if keys = append(keys, string(key)); len(keys) == 2 {
			return storage.ErrStop
		}
		return nil
	})
	fmt.Println("scan:", keys, err)
}

func useCluster(path string) {
	key := path + ".key"
	check(os.WriteFile(key, []byte(strings.Repeat("ab", 32)), 0o600))
	config := cluster.Config{NodeID: "a", DataDir: path, GossipAddr: "127.0.0.1:0", RPCAddr: "127.0.0.1:0", BootstrapExpect: 1, Shards: 1}
	n := must(cluster.Open(config))
	n.Attach(broker.New(broker.Config{}))
	// A node refuses routes until it is ready.
	added, end := make(chan error, 1), time.Now().Add(timeout)
	for range time.Tick(20 * time.Millisecond) {
		n.AddRoute("a/#", 1, func(err error) { added <- err })
		err := <-added
		n.RemoveRoute("a/#", 1)
		if err == nil || time.Now().After(end) {
			fmt.Println("a node adds a route:", err)
			break
		}
	}
	check(n.Close(context.Background()))

	config.CAFile, config.CertFile, config.KeyFile, config.GossipKeyFile = path+".no-ca", path+".no-cert", path+".no-key", key
	_, err := cluster.Open(config)
	fmt.Println("a node reads its CAFile:", strings.Contains(fmt.Sprint(err), ".no-ca"))
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}
