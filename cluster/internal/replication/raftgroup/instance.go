package raftgroup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/storage"
)

// instance is one raft instance of a replica. A new one replaces it after a snapshot was
// installed.
type instance struct {
	*raft.Raft
	cfg       *Config
	transport *raftnet.Transport
	stopped   chan struct{} // closed when the instance has ended
	// isBehind reports whether the replica lacks entries that a deleted one had. It is nil if it lacked none at the start.
	isBehind func() bool
	// unwatch ends watchLeadership and awaitFirstElection, and waits for them.
	unwatch func()
	// failedTransfers maps a voter's raft.ServerID to its last failedTransfer.
	failedTransfers sync.Map
	// handovers counts the calls of handOver that run. Replica.append refuses entries meanwhile.
	handovers atomic.Int32
	reloading sync.Mutex // held during reload
}

// failedTransfer is the term of a leadership transfer that has failed, and the leader's last index then.
type failedTransfer struct{ term, last uint64 }

func (c *Config) raft(notify chan bool) *raft.Config {
	r := raft.DefaultConfig()
	r.LocalID = c.Self
	// A little more than Election, so that lookForLeader can reduce it.
	r.HeartbeatTimeout = c.Election + time.Millisecond
	r.ElectionTimeout = r.HeartbeatTimeout
	// No read relies on raft's lease (see Transport.Confirm of raftnet), so it may last as
	// long as followers wait. With a shorter one, a leader that was not heard for that time
	// would only cause an election.
	r.LeaderLeaseTimeout = c.Election
	r.CommitTimeout = commitTimeout
	r.MaxAppendEntries = maxAppendEntries
	r.TrailingLogs = trailingEntries
	// Checkpoints have their own schedule, which depends on what has changed.
	r.SnapshotInterval = time.Hour
	r.SnapshotThreshold = 1 << 40
	r.NoSnapshotRestoreOnStart = true
	// RestoreCommittedLogs is not set: raft 1.8 would skip the configuration entries up to the
	// restored commit index, and a restarted server would know no peers.
	r.NoLegacyTelemetry = true
	r.ShutdownOnRemove = false
	r.NotifyCh = notify
	r.Logger = raftLogger(c.Log)
	return r
}

// newInstance opens a raft instance. notify receives the changes of its leadership.
func newInstance(g *Replica, founders []raft.Server) (i *instance, notify chan bool, err error) {
	c := &g.cfg
	notify = make(chan bool, 16)
	i = &instance{cfg: c, stopped: make(chan struct{})}
	if err := bootstrap(c.Logs, c.State, founders); err != nil {
		return nil, nil, fmt.Errorf("bootstrap: %w", err)
	}
	deleted, err := c.deletedEnd()
	if err != nil {
		return nil, nil, err
	}
	if err := g.lineage.load(); err != nil {
		return nil, nil, fmt.Errorf("read the lineage: %w", err)
	}
	c.Mux.CheckLineage(c.ID, g.lineage)
	config := c.raft(notify)
	if c.endsBefore(deleted) {
		i.isBehind = func() bool { return c.endsBefore(deleted) }
		config.HeartbeatTimeout, config.ElectionTimeout = noElection, noElection // raft asks nobody before it votes for itself
	}
	i.transport = c.Mux.GroupWithoutVote(c.ID, i.isBehind)
	i.transport.SetElection(c.Election)
	i.transport.SetFlush(c.Logs.AwaitStored)
	logs := &logStore{GroupLog: c.Logs, fatal: c.Fatal, lineage: g.lineage}
	if i.Raft, err = newRaft(config, &fsm{replica: g, installs: c.State.Installs()}, logs, c.State.SnapshotStore(), i.transport); err != nil {
		return nil, nil, err
	}
	logs.instance.Store(i)
	i.transport.SetSponsor(i.sponsor)
	i.transport.SetLog(i.LastIndex, maxAppendEntries)
	i.transport.SetParts(raftnet.PartsHooks{
		Serve: func(ctx context.Context, req *raftnet.PartsRequest) (*raftnet.PartsReply, error) {
			return g.Parts.serve(ctx, i, req)
		},
		BeforeSnapshot: func(ctx context.Context, to raft.ServerAddress, args *raft.InstallSnapshotRequest, data io.Reader) error {
			return g.Parts.beforeSnapshot(ctx, i, to, args, data)
		},
	})
	i.transport.OnBeat(func() { i.VerifyLeader() })
	i.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if l, ok := o.Data.(raft.LeaderObservation); ok {
			c.Log.Info("leader changed", "now", NodeOf(string(l.LeaderID)))
			g.leaderMoved.Wake()
		}
		return false
	}))
	return i, notify, nil
}

// awaitFirstElection calls lookForLeader when the replica may stand for election.
func (i *instance) awaitFirstElection(ctx context.Context) {
	if i.isBehind == nil {
		task.Pause(ctx, i.firstWait())
	}
	for i.isBehind != nil && ctx.Err() == nil && i.isBehind() {
		task.Pause(ctx, catchUpPollInterval)
	}
	if ctx.Err() == nil {
		i.lookForLeader()
	}
}

// firstWait is how long a replica that has just started waits for a leader. A leader finds it
// sooner. A replica without others does not wait.
func (i *instance) firstWait() time.Duration {
	if voters, err := i.voters(); err == nil && len(voters) == 1 && voters[0] == raft.ServerAddress(i.cfg.Self) {
		return 0
	}
	return firstElectionDelay + rand.N(firstElectionDelay)
}

// lookForLeader makes a follower ask for votes if it has not heard from a leader for an election
// timeout, or since it started. Raft checks this at once when the timeout is reduced.
func (i *instance) lookForLeader() {
	err := i.reload(func(r *raft.ReloadableConfig) {
		r.HeartbeatTimeout, r.ElectionTimeout = i.cfg.Election, i.cfg.Election+time.Millisecond
	})
	if err != nil {
		i.cfg.Log.Error("could not set the election timeout", "err", err)
	}
}

// reload changes some of raft's settings. Raft replaces all of them, so two changes must not overlap.
func (i *instance) reload(change func(*raft.ReloadableConfig)) error {
	i.reloading.Lock()
	defer i.reloading.Unlock()
	r := i.ReloadableConfig()
	change(&r)
	return i.ReloadConfig(r)
}

// KeyCurrentTerm is the key of the term in raft's stable store.
var KeyCurrentTerm = []byte("CurrentTerm")

// bootstrap writes the first entry of a group that has none: the configuration of its
// founders. If it is interrupted at any point, it can run again. raft.BootstrapCluster cannot:
// it refuses if there is a term without an entry. A server with a later term than the first had a replica
// and has deleted it: see foundGroup.
func bootstrap(logs *storage.GroupLog, state *storage.StateFile, founders []raft.Server) error {
	last, err := logs.LastIndex()
	if err != nil {
		return err
	}
	if _, has := state.Marker(); founders == nil || has || last > 0 {
		return nil
	}
	term, err := logs.GetUint64(KeyCurrentTerm)
	if err != nil {
		return err
	}
	switch {
	case term > 1:
		return nil
	case term == 0:
		if err := logs.SetUint64(KeyCurrentTerm, 1); err != nil {
			return err
		}
	}
	return logs.StoreLog(&raft.Log{
		Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(raft.Configuration{Servers: founders}),
	})
}

// foundGroup starts the log of a new group after the index Config.Before. Each founder writes a
// checkpoint at that index, which contains only the configuration. A server whose term is above 1
// has had a replica and deleted it, and its copy of the directory is outdated. It is no longer a
// founder: two such servers could elect a leader by themselves.
func foundGroup(c *Config) error {
	last, err := c.Logs.LastIndex()
	if _, has := c.State.Marker(); err != nil || has || last > 0 || c.Before == 0 || c.Founders == nil {
		return err
	}
	switch term, err := c.Logs.GetUint64(KeyCurrentTerm); {
	case err != nil:
		return err
	case term > 1:
		c.Founders = nil
		return nil
	}
	if err := c.Logs.SetUint64(KeyCurrentTerm, 1); err != nil {
		return err
	}
	m := storage.Marker{Index: c.Before, Term: 1, Configuration: raft.Configuration{Servers: c.Founders}, ConfigurationIndex: c.Before}
	return c.State.Checkpoint(m, func(storage.Rows) error { return nil })
}

// stop ends the instance and everything that waits for it.
func (i *instance) stop() error {
	f := i.Shutdown()
	// raft closes the transport only after its goroutines have ended, and one of them may be
	// waiting for a peer. So close the transport here.
	i.transport.Close()
	err := f.Error()
	_ = i.cfg.Logs.AwaitStored(nil, math.MaxUint64) // the next instance must see the log's end; storage reports a failure
	close(i.stopped)
	i.unwatch()
	return err
}

// barrier waits until everything that was committed before is applied here.
func (i *instance) barrier() error {
	_, err := future{i.Barrier(0), i.stopped}.wait()
	return err
}

// future is a raft future that also ends with its instance. When raft 1.8 is shut down, it never
// answers futures that wait for the machine, or in the queue of leadership transfers.
type future struct {
	raft.Future
	stopped chan struct{}
}

// wait returns the outcome; response is nil if there is none.
func (f future) wait() (response any, err error) {
	// Error gives up when the field ShutdownCh is closed, but raft sets it only in futures that it waits for
	// itself, and does not export their types. Futures that are not pointers have failed already.
	if v := reflect.ValueOf(f.Future); v.Kind() == reflect.Pointer {
		if field := v.Elem().FieldByName("ShutdownCh"); field.CanSet() {
			field.Set(reflect.ValueOf(f.stopped))
		}
	}
	err = f.Error()
	if a, ok := f.Future.(raft.ApplyFuture); ok && err == nil {
		response = a.Response()
	}
	return response, err
}

// voters are the servers that may vote, in the instance's latest configuration.
func (i *instance) voters() (voters []raft.ServerAddress, err error) {
	f := i.GetConfiguration()
	if err := f.Error(); err != nil {
		return nil, err
	}
	for _, s := range f.Configuration().Servers {
		if s.Suffrage == raft.Voter {
			voters = append(voters, s.Address)
		}
	}
	return voters, nil
}

func (c *Config) isUnwilling(server raft.ServerID) bool {
	return c.Unwilling != nil && c.Unwilling(NodeOf(string(server)))
}

// chooseSuccessor returns the voter that this leader can hand its leadership to: asked, or if that
// is "" the willing voter with the most log entries. It must have answered this leader within an
// election timeout, and be caught up: raft accepts no commands while it sends what the voter lacks.
// If the voter is receiving a snapshot, raft 1.8 waits for the end of that, even after the transfer
// has failed.
func (i *instance) chooseSuccessor(asked raft.ServerID) (to raft.ServerID, err error) {
	voters, err := i.voters()
	if err != nil {
		return "", err
	}
	term, last := i.CurrentTerm(), i.LastIndex()
	var furthest uint64
	why := "no answer from"
	for _, v := range voters {
		id := raft.ServerID(v)
		if id == i.cfg.Self || asked != "" && id != asked {
			continue
		}
		matched, silent := i.transport.Progress(term, v)
		switch {
		case silent >= i.cfg.Election:
		case matched+caughtUpEntries < last:
			why = "the log is not complete yet on"
		case to == "" || i.cfg.isUnwilling(to) && !i.cfg.isUnwilling(id),
			matched > furthest && i.cfg.isUnwilling(to) == i.cfg.isUnwilling(id):
			to, furthest = id, matched
		}
	}
	if to == "" {
		return "", fmt.Errorf("%s %s", why, cmp.Or(string(asked), "any voter"))
	}
	return to, nil
}

// transfer hands the leadership to a voter, or with "" to the one with the most log entries.
// It never chooses a silent voter: raft accepts no commands until the other leads or an
// election timeout has passed, so a frozen node would stop the group with each attempt. The
// wait is limited, because raft 1.8 does not answer if its leadership ends or its main loop
// blocks meanwhile.
//
// After a failure, transfer does not try the same voter again until it has the entries that it
// lacked. Raft 1.8 has left a request queued for that voter's replication goroutine. A second
// request would block, and raft would accept no commands until the goroutine continues. If this
// leadership ends first, that never happens.
func (i *instance) transfer(ctx context.Context, to raft.ServerID) error {
	to, err := i.chooseSuccessor(to)
	if err != nil {
		return fmt.Errorf("leadership transfer: %w", err)
	}
	term := i.CurrentTerm()
	if failed, ok := i.failedTransfers.Load(to); ok && failed.(failedTransfer).term == term {
		if matched, _ := i.transport.Progress(term, raft.ServerAddress(to)); matched < failed.(failedTransfer).last {
			return fmt.Errorf("leadership transfer: %s still lacks entries that it lacked at the last attempt", to)
		}
	}
	if err = i.handOver(ctx, to); err != nil {
		i.failedTransfers.Store(to, failedTransfer{term, i.LastIndex()})
	}
	return err
}

// handOver makes raft transfer the leadership, and waits for the outcome.
func (i *instance) handOver(ctx context.Context, to raft.ServerID) error {
	i.handovers.Add(1)
	defer i.handovers.Add(-1)
	i.awaitCommitted(ctx)
	f := future{i.LeadershipTransferToServer(to, raft.ServerAddress(to)), i.stopped}
	done := make(chan error, 1)
	go func() {
		_, err := f.wait()
		done <- err
	}()
	t := time.NewTimer(transferElections * i.cfg.Election)
	defer t.Stop()
	select {
	case err := <-done:
		return err
	case <-t.C:
		return errors.New("leadership transfer: no answer")
	case <-ctx.Done():
		return raft.ErrRaftShutdown
	}
}

// awaitCommitted waits a while for the entries in flight. Raft would wait for them too, but only for an election timeout.
// On a disk that is slower than that, each transfer would fail, and stop the group for nothing.
func (i *instance) awaitCommitted(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, aliveTimeout)
	defer cancel()
	for ctx.Err() == nil && i.State() == raft.Leader && i.CommitIndex() < i.LastIndex() {
		task.Pause(ctx, time.Millisecond)
	}
}

// requestTakeover asks the replica with the most log entries to take over the leadership at once. It
// does not use this node's raft instance, whose main loop may be blocked in a write.
func (i *instance) requestTakeover() {
	to, err := i.chooseSuccessor("")
	if err == nil {
		header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(i.cfg.Self), Addr: []byte(i.cfg.Self)}
		err = i.transport.TimeoutNow(to, raft.ServerAddress(to), &raft.TimeoutNowRequest{RPCHeader: header}, &raft.TimeoutNowResponse{})
	}
	if err != nil { // the others elect a leader anyway, after their timeout
		i.cfg.Log.Debug("could not ask another replica to take over the leadership", "to", to, "err", err)
	}
}
