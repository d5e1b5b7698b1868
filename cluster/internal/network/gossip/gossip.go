package gossip

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/shoalmq/shoal/cluster/task"
)

// Config says where to listen and which nodes to join.
type Config struct {
	// BindAddr is the "host:port" to listen on, TCP and UDP; port 0 means any free port.
	BindAddr string
	// AdvertiseHost is the name or IP at which others reach this node. If it is empty,
	// BindAddr's host is used, or a private IP of the machine if that is unspecified.
	AdvertiseHost string
	// AdvertisePort is the port at which others reach this node, for use with
	// AdvertiseHost. 0 means the port that is listened on.
	AdvertisePort int
	// Join are the gossip addresses of other nodes, "host:port" or "host". Without a port
	// this node's own port is used. A name may have several addresses.
	Join []string
	// Keys encrypt gossip, if there are any. The first one encrypts what is sent; all of
	// them decrypt. They have 16, 24 or 32 bytes.
	Keys [][]byte
	// TakeOpen also accepts gossip that is not encrypted. SendOpen sends gossip without
	// encryption.
	TakeOpen, SendOpen bool
	Meta               Meta
	// Process, if not nil, returns the disk and the boot with which a node has proved its
	// identity, "" if it has not. It is needed because anyone in gossip can claim any disk
	// and boot. It must be fast, and safe for concurrent use.
	Process func(node string) (disk string, boot uint64)
	Log     *slog.Logger
	// OnChange, if not nil, is called when Members may have changed. memberlist's
	// goroutines call it while they hold its locks, so it must not block or call Gossip. It
	// is not called after Close has returned.
	OnChange func()
	// Transport, if not nil, replaces the sockets in tests. BindAddr must then have a port. Its
	// dials must end when stop is done.
	Transport func(stop context.Context, hostport string) (memberlist.Transport, error)
}

// Gossip is this node's membership in gossip. It is safe for concurrent use.
//
// Gossip itself owns memberlist, and the goroutines that join other nodes and announce this
// one. What is known of the members belongs to table.
type Gossip struct {
	*table
	log       *slog.Logger
	list      *memberlist.Memberlist
	addr      string
	keyring   *memberlist.Keyring // nil without keys
	events    *events
	updated   chan struct{}   // receives when the metadata has changed
	broadcast chan struct{}   // receives when memberlist has the changed metadata
	stop      context.Context // done once Close was called
	cancel    context.CancelFunc
	wg        sync.WaitGroup
	once      sync.Once
	closeErr  error // the result of Close
}

// Start listens and begins to join other nodes. It does not wait for them.
func Start(c Config) (*Gossip, error) {
	encoded, err := c.Meta.encode()
	if err != nil {
		return nil, err
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	var random [4]byte
	rand.Read(random[:]) // never fails
	t := &table{
		name: c.Meta.Node + "@" + hex.EncodeToString(random[:]), process: c.Process, log: c.Log,
		meta: c.Meta, encoded: encoded, members: make(map[string]*entry), loggedForeign: make(map[string]bool),
	}
	mc, err := listConfig(c, t.name)
	if err != nil {
		return nil, err
	}
	stop, cancel := context.WithCancel(context.Background())
	e := &events{table: t, onChange: c.OnChange, stop: stop}
	mc.Delegate, mc.Events = delegate{t}, e
	list, err := startList(stop, c, mc)
	if err != nil {
		cancel()
		return nil, err
	}
	g := &Gossip{
		table: t, log: c.Log, list: list, addr: net.JoinHostPort(mc.BindAddr, strconv.Itoa(mc.BindPort)), keyring: mc.Keyring,
		events: e, updated: make(chan struct{}, 1), broadcast: make(chan struct{}, 1), stop: stop, cancel: cancel,
	}
	j := &joiner{targets: c.Join, port: mc.BindPort, list: list, table: t, log: c.Log}
	g.wg.Go(func() { j.run(stop) })
	g.wg.Go(g.announce)
	g.wg.Go(g.deliver)
	return g, nil
}

// startList binds the port, which it sets in mc, and starts memberlist.
func startList(stop context.Context, c Config, mc *memberlist.Config) (*memberlist.Memberlist, error) {
	if err := bind(stop, c, mc); err != nil {
		return nil, fmt.Errorf("listen for gossip on %s: %w", c.BindAddr, err)
	}
	if mc.AdvertisePort = c.AdvertisePort; mc.AdvertisePort == 0 {
		mc.AdvertisePort = mc.BindPort
	}
	if len(c.Join) > 0 { // a node that may stay alone does not wait
		// memberlist's tickers start now. On the common beat they do not wake the process by themselves.
		task.Pause(stop, task.Grid-task.SinceBeat(task.Grid))
	}
	list, err := memberlist.Create(mc)
	if err != nil {
		mc.Transport.Shutdown()
		return nil, fmt.Errorf("start gossip on %s: %w", c.BindAddr, err)
	}
	return list, nil
}

// bind sets the transport and its port in mc.
func bind(stop context.Context, c Config, mc *memberlist.Config) (err error) {
	if c.Transport != nil {
		mc.Transport, err = c.Transport(stop, c.BindAddr)
		return err
	}
	tr, err := listen(stop, mc.BindAddr, mc.BindPort, mc.Logger)
	if err == nil {
		mc.Transport, mc.BindPort = tr, tr.GetAutoBindPort()
	}
	return err
}

// Addr returns the "ip:port" that is listened on.
func (g *Gossip) Addr() string { return g.addr }

// SetMeta announces changed metadata to the other nodes. If it is too long, that is logged
// and it is not sent.
func (g *Gossip) SetMeta(m Meta) {
	encoded, err := m.encode()
	if err != nil {
		g.log.Error("could not announce this node through gossip", "err", err)
		return
	}
	g.setMeta(m, encoded)
	signal(g.updated)
}

// SetKeys replaces the keys. The Gossip must have been started with keys.
func (g *Gossip) SetKeys(keys [][]byte) error {
	for _, k := range keys {
		if err := g.keyring.AddKey(k); err != nil {
			return fmt.Errorf("gossip key: %w", err)
		}
	}
	if err := g.keyring.UseKey(keys[0]); err != nil {
		return fmt.Errorf("gossip key: %w", err)
	}
	for _, old := range slices.Clone(g.keyring.GetKeys()) { // RemoveKey changes the list
		if !slices.ContainsFunc(keys, func(k []byte) bool { return bytes.Equal(k, old) }) {
			if err := g.keyring.RemoveKey(old); err != nil {
				return fmt.Errorf("gossip key: %w", err)
			}
		}
	}
	return nil
}

// Close tells the other nodes that this node leaves, and stops. It waits until one of them
// has been told, at most until ctx's deadline or for leaveTimeout. If ctx is done already,
// the others are not told and notice by themselves. Later calls do nothing and return the
// same result.
func (g *Gossip) Close(ctx context.Context) error {
	g.once.Do(func() { g.closeErr = g.close(ctx) })
	return g.closeErr
}

func (g *Gossip) close(ctx context.Context) error {
	g.cancel()
	wait := leaveTimeout
	if at, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(at))
	}
	if ctx.Err() == nil && wait > 0 { // 0 would mean no limit to memberlist
		if err := g.list.Leave(wait); err != nil {
			g.log.Debug("leave gossip", "err", err) // the others will notice
		}
	}
	err := g.list.Shutdown()
	g.wg.Wait()
	g.events.wait()
	if err != nil {
		return fmt.Errorf("stop gossip: %w", err)
	}
	return nil
}
