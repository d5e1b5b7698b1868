package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/watch"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/lease"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/trust"
	"github.com/shoalmq/shoal/cmd/shoal/admin"
	"github.com/shoalmq/shoal/cmd/shoal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/config"
	"github.com/shoalmq/shoal/cmd/shoal/otlp"
	"github.com/shoalmq/shoal/cmd/shoal/questions"
	"github.com/shoalmq/shoal/cmd/shoal/rebalance"
)

const (
	// drainTimeout limits the time to hand over leaderships, closeTimeout the time of each
	// close after that. Together they stay below a pod's grace period of 60 s.
	drainTimeout = 15 * time.Second
	closeTimeout = 10 * time.Second
	// Readiness is checked at these intervals: firstReadyEvery until clients are let in, so
	// that they need not wait, and readyWatchEvery later.
	readyWatchEvery = 300 * time.Millisecond
	firstReadyEvery = 10 * time.Millisecond
)

func serveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run a node",
		Long: `Run a node.

Every flag is also a key of the YAML file given by --config, and an environment
variable: --node-id is node-id: and SHOAL_NODE_ID. Flags win over the
environment, the environment over the file, the file over defaults.`,
	}
	config.AddFlags(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		hangups() // a signal that comes after the file was read must not be missed
		c, err := config.Load(cmd.Flags(), os.Environ())
		if err != nil {
			return cli.Usage(err)
		}
		return serve(cmd.Context(), c, cmd.ErrOrStderr())
	}
	return cmd
}

// serve runs a node until ctx ends or something fails for good. When ctx ends, it stops the
// node in order. After a fatal error of the node it returns at once, because after a failed
// write nothing may be acknowledged any more.
func serve(ctx context.Context, c *config.Config, stderr io.Writer) error {
	d := &daemon{config: c, tasks: tasks{failed: make(chan error, 2+len(c.AllListeners))}}
	d.log = newLogger(c, stderr)
	d.surface = admin.New(d.http.guard(c, d.log.With("component", "api", "node", c.NodeID)))
	d.surface.Registry().MustRegister(droppedLines(stderr))
	if err := d.open(); err != nil {
		return errors.Join(err, d.close())
	}
	watch, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var watching sync.WaitGroup
	watching.Go(func() { d.watchReady(watch) })
	watching.Go(func() { d.watcher.Run(watch) })
	watching.Go(func() { d.reloadOnHangup(watch, hangups()) })
	watching.Go(func() { d.followResources(watch) })
	watching.Go(func() { d.surface.RememberLosses(watch) })
	watching.Go(func() { d.questions.Mover.Run(watch) })
	stop := func() {
		cancel()
		watching.Wait() // no listener opens any more
	}
	defer cancel()
	select {
	case err := <-d.node.Fatal():
		return err
	case err := <-d.tasks.failed:
		stop()
		return errors.Join(err, d.close())
	case <-ctx.Done():
	}
	d.surface.Draining()
	d.log.Info("stopping: handing leaderships to other nodes")
	handing, over := context.WithTimeout(context.WithoutCancel(ctx), drainTimeout)
	defer over()
	d.node.StepDown(handing)
	if err := d.linger(); err != nil {
		return err
	}
	stop()
	d.node.Drain()
	err := d.close()
	d.log.Info("stopped")
	return err
}

// linger serves clients for the drain delay, so that load balancers notice that the node is
// not ready and stop sending new clients.
func (d *daemon) linger() error {
	if d.config.DrainDelay == 0 || !d.readiness.listening.Load() {
		return nil
	}
	d.log.Info("stopping: reporting not ready, and still serving clients until load balancers notice", "for", d.config.DrainDelay)
	select {
	case <-time.After(d.config.DrainDelay):
		return nil
	case err := <-d.node.Fatal():
		return err
	}
}

// logger is a logger whose level can change. All loggers made from it follow.
type logger struct {
	*slog.Logger
	level *slog.LevelVar
}

// newLogger returns the configured logger.
func newLogger(c *config.Config, w io.Writer) logger {
	level := new(slog.LevelVar)
	level.Set(c.LogLevel)
	o := &slog.HandlerOptions{Level: level}
	if c.LogFormat == "json" {
		return logger{slog.New(slog.NewJSONHandler(cli.JSONWriter(w), o)), level}
	}
	return logger{slog.New(slog.NewTextHandler(w, o)), level}
}

// setLevel changes the level, and logs that.
func (l logger) setLevel(level slog.Level) {
	if was := l.level.Level(); was != level {
		l.Info("log-level changed", "was", was, "now", level)
		l.level.Set(level)
	}
}

// daemon contains the parts of a running node, in the order in which they open. open sets
// them and close ends them; in between they do not change.
type daemon struct {
	config    *config.Config
	log       logger
	tracer    *otlp.Tracer // nil for none
	listeners listeners
	http      httpListener
	surface   *admin.Server
	node      *cluster.Node
	guards    *guards
	broker    *broker.Broker
	watcher   *watch.Watcher // reads all files again when they change
	// memoryUsed replaces the measured memory use in tests; nil otherwise.
	memoryUsed func() (bytes, held, cycles uint64)
	readiness  *readiness // set once node and broker are open
	questions  *questions.Node
	resources  resources

	// latest is the configuration as it was last read. It is nil until node and broker are set.
	latest atomic.Pointer[config.Config]
	tasks  tasks
}

// open first reserves the addresses for clients, so that an address in use is reported before
// anything on disk changes. The HTTP listener answers probes while the node opens. Clients
// are refused until watchReady opens the listeners.
func (d *daemon) open() (err error) {
	d.resources.needs = newFileNeeds(d.config)
	d.followFiles()
	d.watcher = watch.New(d.log.With("component", "files", "node", d.config.NodeID))
	d.surface.Registry().MustRegister(certificates{d.watcher}, buildInfo())
	warn(d.config, d.log.With("component", "config", "node", d.config.NodeID))
	if err := d.reserveListeners(); err != nil {
		return err
	}
	if d.config.HTTPAddr != "" {
		if err := d.http.open(d.config, d.watcher); err != nil {
			return fmt.Errorf("open HTTP listener (http-addr): %w", err)
		}
		d.tasks.Go(func() { d.tasks.fail(d.surface.Serve(d.http.Listener)) })
	}
	d.resources.memory.start(d.config.MemoryLimit)
	d.warnOfMemory()
	memory := d.resources.memory.bytes
	b := d.brokerConfig(memory)
	if err := d.openTracer(&b); err != nil {
		return err
	}
	if d.guards, err = openGuards(d.config, b.Log, d.watcher, &b); err != nil {
		return err
	}
	c := d.clusterConfig(memory)
	c.Events = b.Events
	if d.node, err = cluster.Open(c); err != nil {
		return err
	}
	if d.config.AdvertiseMQTT != "" {
		b.Elsewhere = d.node.Elsewhere
	}
	b.Sys = survey{d.node}
	d.broker = broker.New(b)
	d.broker.Attach(d.node)
	d.watcher.OnSettled(d.broker.CheckProofs)
	d.node.Attach(d.broker)
	d.followFiles()
	d.readiness = &readiness{node: d.node, broker: d.broker, log: d.log.Logger, drainDelay: d.config.DrainDelay}
	d.questions = &questions.Node{
		ID: d.config.NodeID, Cluster: d.node, Broker: d.broker, Metrics: d.surface.Registry(), Settings: d.settings, SetLogLevel: d.log.setLevel, Rules: d.guards.rules,
		ListenersHaveRules: d.config.ListenersHaveRules(),
		Ready:              d.readiness.why,
	}
	d.questions.Mover = rebalance.New(rebalance.Config{
		Cluster: questions.Clients{Node: d.questions}, Node: d.config.NodeID, Rate: d.config.RebalanceRate,
		Auto: d.config.RebalanceClients == "auto", Log: d.log.With("component", "rebalance", "node", d.config.NodeID),
	})
	i := inventory{d.node}
	api := admin.Node{
		Ready: d.readiness.why, Live: d.node.Live,
		Status: d.node.Status, Digest: d.node.Digests, Overview: d.node.Overview, Operate: d.node.Operate, AddShards: d.node.AddShards, SetReplicas: d.node.SetReplicas,
		Session: d.node.Session, Sessions: i.sessions, Subscriptions: i.subscriptions, Retained: i.retained, Message: i.message,
		Kick: i.kick, DeleteSessions: i.deleteSessions, ClearRetained: i.clearRetained, Publish: i.publish, Trace: d.node.Trace,
		Backups: d.node.Backups,
	}
	d.questions.Serve(&api)
	d.latest.Store(d.config)
	d.surface.Opened(api)
	return nil
}

// answer answers the questions of all nodes about this one.
func (d *daemon) answer(question string, query []byte) ([]byte, error) {
	if d.latest.Load() == nil {
		return nil, errors.New("the node is starting")
	}
	return d.questions.Answer(question, query)
}

func (d *daemon) brokerConfig(memory int64) broker.Config {
	b := broker.Config{
		Log: d.log.With("component", "broker", "node", d.config.NodeID), Metrics: d.surface.Registry(),
		NodeID: d.config.NodeID, AllowAnonymous: d.config.AllowAnonymous,
		DisconnectDenied: d.config.DeniedPublish == "disconnect", OwnSessions: d.config.SessionOwner == "user",
		SingleCopy:  d.config.OverlappingSubscriptions == "single",
		MemoryLimit: memory, MemoryUsed: d.memoryUsed, CacheBytes: cacheMemory(memory),
		SysInterval: d.config.SysInterval, Events: event.New(d.config.NodeID),
	}
	bound(&b, d.config)
	return b
}

func (d *daemon) clusterConfig(memory int64) cluster.Config {
	c, b := d.config, clusterBudgets(d.config, memory)
	return cluster.Config{
		NodeID: c.NodeID, DataDir: c.DataDir,
		GossipAddr: c.GossipAddr, RPCAddr: c.RPCAddr, AdvertiseHost: c.AdvertiseHost,
		HTTPAddr: d.announced(d.http.addr()), MQTTAddr: cmp.Or(c.AdvertiseMQTT, d.announced(d.listeners.announced())),
		Listeners: d.listeners.describe(d.announced), Answer: d.answer,
		Host: c.Host, Zone: c.Zone, FencingSocket: c.FencingSocket,
		Join: c.Join, BootstrapExpect: c.BootstrapExpect, Shards: c.Shards, Replicas: c.Replicas, RepairAfter: c.RepairAfter,
		Trust:          trustConfig(c, d.watcher),
		Detection:      lease.Detections[c.FailureDetection],
		SharedStrategy: c.SharedStrategy,
		LogEngine:      c.LogEngine,
		MinFreeBytes:   uint64(c.MinFreeBytes), QueueMemory: b.QueueMemory,
		MaxRetainedMessages: b.MaxRetainedMessages, MaxRetainedBytes: uint64(c.MaxRetainedBytes),
		MaxSessions: b.MaxSessions, MaxSubscriptionBytes: uint64(c.MaxSubscriptionBytes), MaxWillBytes: uint64(c.MaxWillBytes),
		MaxHeldBytes: b.MaxHeldBytes, MaxQueued: b.MaxQueued,
		Presence:        c.ClientStatus,
		SingleCopy:      c.OverlappingSubscriptions == "single",
		RouteCacheBytes: b.RouteCacheBytes,
		Build:           build(), Log: d.log.Logger, Metrics: d.surface.Registry(),
	}
}

func trustConfig(c *config.Config, w *watch.Watcher) trust.Config {
	return trust.Config{
		CAFile: c.ClusterCA, CertFile: c.ClusterCert, KeyFile: c.ClusterKey, GossipKeyFile: c.GossipKeyFile,
		Stage: trust.Stage(c.ClusterSecurity), Wildcards: c.ClusterWildcards, Names: c.ClusterNames, Watch: w,
	}
}

// announced returns an address in the form that other hosts can use.
func (d *daemon) announced(a net.Addr) string {
	if a == nil {
		return ""
	}
	host, port, err := net.SplitHostPort(a.String())
	if err != nil {
		return a.String()
	}
	if ip := net.ParseIP(host); ip == nil || ip.IsUnspecified() {
		host = d.config.AdvertiseHost
	}
	return net.JoinHostPort(host, port)
}

// tasks are the goroutines that serve clients and the HTTP API.
type tasks struct {
	sync.WaitGroup
	failed chan error // what ended them; buffered for each listener
}

func (t *tasks) fail(err error) {
	if err != nil {
		t.failed <- err
	}
}

// watchReady opens the listeners for clients when the node is ready for the first time. It
// logs every change of readiness: what the node waits for, and all addresses once it is
// ready. Later the listeners stay open even if the node is not ready, so that clients get an
// answer with the reason. They close when the node was removed: a load balancer that only tests
// the port would send all new clients to the node with the fewest, which is this one.
func (d *daemon) watchReady(ctx context.Context) {
	tick := time.NewTimer(firstReadyEvery)
	defer tick.Stop()
	accepting, stopAccepting := context.WithCancel(context.WithoutCancel(ctx))
	defer stopAccepting()
	last := errors.New("starting")
	bans := &barrier{node: d.node, broker: d.broker}
	for {
		d.readiness.refusing.look(d.broker.Refusing(), time.Now())
		err := d.node.Ready()
		bans.look()
		if err == nil && !d.readiness.listening.Load() {
			err = d.node.Stray()
		}
		if d.node.IsGone() {
			stopAccepting()
		}
		if err == nil && !d.readiness.listening.Load() {
			if err := d.openListeners(accepting); err != nil {
				d.tasks.fail(err)
				return
			}
			d.readiness.listening.Store(true)
		}
		tick.Reset(firstReadyEvery)
		if d.readiness.listening.Load() {
			tick.Reset(task.Beat(readyWatchEvery)) // together with other periodic work
			d.readiness.sendAway(ctx, &d.tasks.WaitGroup)
			err = d.readiness.why()
		}
		switch {
		case err == nil && last != nil:
			d.log.Info("ready", "node", d.config.NodeID, "mqtt", d.announced(d.listeners.announced()), "http", d.announced(d.http.addr()),
				"gossip", d.config.GossipAddr, "rpc", d.config.RPCAddr, "data", d.config.DataDir)
			d.notify("READY=1\nSTATUS=ready")
			last = nil
		case err != nil && (last == nil || err.Error() != last.Error()):
			d.log.Info("not ready", "node", d.config.NodeID, "reason", err)
			d.notify("STATUS=not ready: " + strings.ReplaceAll(err.Error(), "\n", "; "))
			last = err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			d.notify("STOPPING=1\nSTATUS=stopping")
			return
		}
	}
}

// close ends the parts in this order: first the clients, because their last acknowledgements
// need the node; then the node; and last HTTP, which answers probes until then.
func (d *daemon) close() error {
	var errs []error
	step := func(close func(context.Context) error) {
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		defer cancel()
		errs = append(errs, close(ctx))
	}
	if d.broker != nil {
		step(d.broker.Close)
	}
	d.listeners.close()
	if d.node != nil {
		step(d.node.Close)
	}
	if d.guards != nil {
		d.guards.close()
	}
	if d.tracer != nil {
		d.tracer.Close()
	}
	step(d.surface.Close)
	d.tasks.Wait()
	return errors.Join(errs...)
}
