package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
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
	"github.com/shoalmq/shoal/cmd/shoal/internal/agreement"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/topics"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
	"github.com/shoalmq/shoal/cmd/shoal/otlp"
	"github.com/shoalmq/shoal/cmd/shoal/questions"
	"github.com/shoalmq/shoal/cmd/shoal/rebalance"
)

const (
	// drainTimeout limits the time to hand over leaderships, closeTimeout the time of each
	// close after that. Together they stay below a pod's grace period of 60 s.
	drainTimeout = 15 * time.Second
	closeTimeout = 10 * time.Second
	// Readiness is checked at these intervals: startupCheckInterval until the listeners open, so
	// that clients need not wait, and readyCheckInterval later.
	readyCheckInterval   = 300 * time.Millisecond
	startupCheckInterval = 10 * time.Millisecond
	// The cluster's users may take a third of the memory limit. The garbage collector needs as much again.
	usersMemoryDivisor = 3
)

func serveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run a node",
		Long: `Run a node.

Every flag is also a key of the YAML file given by --config, and an environment
variable: --node-id is node-id: and SHOAL_NODE_ID. Flags win over the
environment, the environment over the file, the file over defaults.

Sizes are written like 512MiB, and times like 30s. "man shoal-serve" and
docs/configuration.md have the details of each key.`,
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

// serve runs a node until ctx ends or a fatal error occurs. When ctx ends, it stops the
// node in order. After a fatal error of the node it returns at once, because after a failed
// write nothing may be acknowledged any more.
func serve(ctx context.Context, c *config.Config, stderr io.Writer) error {
	d := &daemon{config: c, tasks: tasks{failed: make(chan error, 2+len(c.AllListeners))}}
	d.log = newLogger(c, stderr)
	d.api = admin.New(d.http.apiConfig(c, d.log.With("component", "api", "node", c.NodeID)))
	d.api.Registry().MustRegister(droppedLines(stderr))
	if err := d.open(); err != nil {
		return errors.Join(err, d.close())
	}
	background, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var watching sync.WaitGroup
	watching.Go(func() { d.watchReady(background) })
	watching.Go(func() { d.watcher.Run(background) })
	watching.Go(func() { d.reloadOnHangup(background, hangups()) })
	watching.Go(func() { d.watchResources(background) })
	watching.Go(func() { d.agreement.Run(background) })
	watching.Go(func() { d.api.RememberLosses(background) })
	watching.Go(func() { d.api.RememberTraffic(background) })
	watching.Go(func() { d.questions.Mover.Run(background) })
	watching.Go(func() { d.connectors.Run(background) })
	if d.access.usesClusterUsers() {
		watching.Go(func() { d.access.logins.Watch(background, d.broker.CheckProofs) })
	}
	stop := func() {
		cancel()
		watching.Wait() // after this, watchReady cannot open a listener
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
	d.api.Draining()
	d.log.Info("stopping: handing leaderships to other nodes")
	handover, cancelHandover := context.WithTimeout(context.WithoutCancel(ctx), drainTimeout)
	defer cancelHandover()
	d.node.StepDown(handover)
	if err := d.waitDrainDelay(); err != nil {
		return err
	}
	stop()
	d.node.Drain()
	err := d.close()
	d.log.Info("stopped")
	return err
}

// waitDrainDelay serves clients for the drain delay, so that load balancers notice that the node is
// not ready and stop sending new clients.
func (d *daemon) waitDrainDelay() error {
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

// daemon contains the parts of a running node, in the order in which they open. open sets
// them and close ends them; in between they do not change.
type daemon struct {
	config    *config.Config // as read at the start; reloader knows what is in force
	log       logger
	tracer    *otlp.Tracer // nil for none
	listeners listeners
	http      httpListener
	api       *admin.Server
	node      *cluster.Node
	access    *accessControl
	broker    *broker.Broker
	watcher   *watch.Watcher // reads all files again when they change
	// memoryUsed replaces the measured memory use in tests; nil otherwise.
	memoryUsed func() (bytes, held, cycles uint64)
	readiness  *readiness // set once node and broker are open
	reloader   *config.Reloader
	questions  *questions.Node
	agreement  *agreement.Monitor
	topics     *topics.Tree
	resources  resources
	connectors *connector.Manager
	// connectorMemory is the memory limit at the start. A later change would restart all connectors.
	connectorMemory int64

	isOpen atomic.Bool // all parts above are set
	tasks  tasks
	// reloadMu keeps SIGHUP and the watcher from applying an older file after a newer one.
	reloadMu sync.Mutex
}

// open first reserves the addresses for clients, so that an address in use is reported before
// anything on disk changes. The HTTP listener answers probes while the node opens. Clients
// are refused until watchReady opens the listeners.
func (d *daemon) open() (err error) {
	d.resources.needs = newFileNeeds(d.config)
	d.updateFileBudget()
	d.watcher = watch.New(d.log.With("component", "files", "node", d.config.NodeID))
	d.api.Registry().MustRegister(certificateCollector{d.watcher}, buildInfo())
	warn(d.config, d.log.With("component", "config", "node", d.config.NodeID))
	if err := d.reserveListeners(); err != nil {
		return err
	}
	if d.config.HTTPAddr != "" {
		if err := d.http.open(d.config, d.watcher); err != nil {
			return fmt.Errorf("open HTTP listener (http-addr): %w", err)
		}
		d.tasks.Go(func() { d.tasks.fail(d.api.Serve(d.http.Listener)) })
	}
	d.resources.memory.start(d.config.MemoryLimit)
	d.warnAboutMemory()
	memory := d.resources.memory.bytes
	b := d.brokerConfig(memory)
	if err := d.openTracer(&b); err != nil {
		return err
	}
	if d.access, err = openAccessControl(d.config, b.Log, d.watcher, &b); err != nil {
		return err
	}
	c := d.clusterConfig(memory)
	c.Events = b.Events
	if d.node, err = cluster.Open(c); err != nil {
		return err
	}
	d.access.logins.Cluster = d.node
	if d.config.AdvertiseMQTT != "" {
		b.Elsewhere = d.node.Elsewhere
	}
	b.Sys = sysSource{d.node}
	d.broker = broker.New(b)
	d.broker.Attach(d.node)
	d.watcher.OnSettled(d.broker.CheckProofs)
	d.node.Attach(d.broker)
	d.updateFileBudget()
	d.readiness = &readiness{node: d.node, broker: d.broker, log: d.log.Logger, drainDelay: d.config.DrainDelay}
	if err := d.openConnectors(memory); err != nil {
		return err
	}
	d.reloader = config.NewReloader(d.config, d)
	if err := d.watchConfig(); err != nil {
		return err
	}
	userService := &users.Service{Logins: d.access.logins, Listeners: d.access.listeners, MaxBytes: memory / usersMemoryDivisor}
	d.questions = d.newQuestions()
	d.questions.Users = userService
	d.agreement = &agreement.Monitor{Compare: d.questions.Compare, Log: d.log.With("component", "config", "node", d.config.NodeID)}
	d.api.Registry().MustRegister(d.agreement)
	d.questions.Tap = topics.NewTap(d.config.NodeID, b.Events, topicMemory(memory))
	d.topics = topics.NewTree(questions.Taps{Node: d.questions}, topicMemory(memory))
	d.isOpen.Store(true)
	d.api.Attach(admin.Backend{
		Health: d.readiness, Agreement: d.questions, Reports: d.node, Placement: d.node, Backups: d.node.Backups,
		Sessions: apiSessions{d.node}, Messages: apiMessages{d.node, b.Events}, Topics: d.topics, Traffic: d.questions,
		Nodes: d.questions, Bans: d.questions, Diagnostics: d.questions, Connectors: d.connectors,
		Users: userService,
	})
	return nil
}

func (d *daemon) newQuestions() *questions.Node {
	q := &questions.Node{
		ID: d.config.NodeID, Cluster: d.node, Broker: d.broker, Metrics: d.api.Registry(), CommonSettings: d.commonSettings,
		Settings: d.reloader.Values, SetLogLevel: d.reloader.OverrideLogLevel, Ready: d.readiness.Ready,
		Rules: d.access.rules, ListenersHaveRules: d.config.ListenersHaveRules() || d.access.usesClusterUsers(), Connectors: d.connectors,
	}
	q.Mover = rebalance.New(rebalance.Config{
		Cluster: questions.Clients{Node: q}, Node: d.config.NodeID, Rate: d.config.RebalanceRate,
		Auto: d.config.RebalanceClients == "auto", Log: d.log.With("component", "rebalance", "node", d.config.NodeID),
	})
	return q
}

// answer answers the questions of all nodes about this one. They may come before open has returned.
func (d *daemon) answer(question string, query []byte) ([]byte, error) {
	if !d.isOpen.Load() {
		return nil, errors.New("the node is starting")
	}
	if question == connector.Question {
		return d.connectors.Answer()
	}
	return d.questions.Answer(question, query)
}

func (d *daemon) brokerConfig(memory int64) broker.Config {
	return broker.Config{
		Config: admissionConfig(d.config),
		Log:    d.log.With("component", "broker", "node", d.config.NodeID), Metrics: d.api.Registry(),
		NodeID: d.config.NodeID, AllowAnonymous: d.config.AllowAnonymous,
		DisconnectDenied: d.config.DeniedPublish == "disconnect", OwnSessions: d.config.SessionOwner == "user",
		SingleCopy:  d.config.OverlappingSubscriptions == "single",
		MemoryLimit: memory, MemoryUsed: d.memoryUsed, CacheBytes: cacheMemory(memory),
		SysInterval: d.config.SysInterval, Events: event.New(d.config.NodeID),
		ClusterID: func() string { return d.node.ClusterID() }, // the node opens later, but before clients come
	}
}

func (d *daemon) clusterConfig(memory int64) cluster.Config {
	c, b := d.config, clusterBudgets(d.config, memory)
	return cluster.Config{
		NodeID: c.NodeID, DataDir: c.DataDir,
		GossipAddr: c.GossipAddr, RPCAddr: c.RPCAddr, AdvertiseHost: c.AdvertiseHost,
		HTTPAddr: d.publicAddr(d.http.addr()), MQTTAddr: cmp.Or(c.AdvertiseMQTT, d.publicAddr(d.listeners.announced())),
		Listeners: d.listeners.describe(d.publicAddr), Answer: d.answer,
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
		Build:           build(), Log: d.log.Logger, Metrics: d.api.Registry(),
	}
}

func trustConfig(c *config.Config, w *watch.Watcher) trust.Config {
	return trust.Config{
		CAFile: c.ClusterCA, CertFile: c.ClusterCert, KeyFile: c.ClusterKey, GossipKeyFile: c.GossipKeyFile,
		Stage: trust.Stage(c.ClusterSecurity), Wildcards: c.ClusterWildcards, Names: c.ClusterNames, Watch: w,
	}
}

// publicAddr returns an address in the form that other hosts can use.
func (d *daemon) publicAddr(a net.Addr) string {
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
	failed chan error // their errors; buffered, so that none of them blocks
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
	tick := time.NewTimer(startupCheckInterval)
	defer tick.Stop()
	accepting, stopAccepting := context.WithCancel(context.WithoutCancel(ctx))
	defer stopAccepting()
	last := errors.New("starting")
	bans := &banSync{node: d.node, broker: d.broker}
	for {
		d.readiness.refusals.record(d.broker.Refusing(), time.Now())
		err := d.node.Ready()
		bans.sync()
		if err == nil && !d.readiness.listening.Load() {
			err = cmp.Or(d.node.Stray(), d.connectors.Starting())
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
		tick.Reset(startupCheckInterval)
		if d.readiness.listening.Load() {
			tick.Reset(task.Beat(readyCheckInterval)) // wakes together with other periodic work
			d.readiness.followDrain(ctx, &d.tasks.WaitGroup)
			err = d.readiness.Ready()
		}
		switch {
		case err == nil && last != nil:
			d.log.Info("ready", "node", d.config.NodeID, "mqtt", d.publicAddr(d.listeners.announced()), "http", d.publicAddr(d.http.addr()),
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
	if d.topics != nil {
		d.topics.Close()
	}
	if d.broker != nil {
		step(d.broker.Close)
	}
	d.listeners.close()
	if d.node != nil {
		step(d.node.Close)
	}
	if d.access != nil {
		d.access.close()
	}
	if d.tracer != nil {
		d.tracer.Close()
	}
	step(d.api.Close)
	d.tasks.Wait()
	return errors.Join(errs...)
}
