package connector

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/link"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/declared"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// job runs one Definition whenever this node leads the shard of its session.
type job struct {
	Definition
	node   *cluster.Node
	expiry ExpiryLimits // may be nil
	// allowsControl is Manager.AllowControlCharacters.
	allowsControl bool
	log           *slog.Logger
	tasks         *task.Set
	applied       *declared.File[declaredLimits]
	// reserve replaces Queue.Reserved.
	reserve        atomic.Uint64
	reserveChanged task.Signal
	// started is set when the first attempt to create the session is over.
	started atomic.Bool
	// written, rejected and failures count what has happened on this node.
	written, rejected, failures atomic.Uint64
	// received, stale and uncertain do so for a bridge.
	received, stale, uncertain atomic.Uint64
	// stepped is when a target.Stepper last delivered a part of a batch; nil for never.
	stepped atomic.Pointer[time.Time]
	// awaited is since when the target owes an answer; nil if it owes none.
	awaited atomic.Pointer[time.Time]
	// predecessorStopped is nil for never: see Session.PredecessorStopped.
	predecessorStopped atomic.Pointer[time.Time]

	watcher *filewatch.Watcher
	// files is the fingerprint of Files. filesMu is held while they are read, and is taken before mu.
	filesMu sync.Mutex
	files   atomic.Uint64
	// checkedFiles is files at the last check of the target's position, and leftAt the position in the target
	// that other files have named. The goroutine of run owns both, and targetNotices.
	checkedFiles, leftAt uint64
	targetNotices        []target.Notice

	mu        sync.Mutex
	skip      skipRequest
	interrupt context.CancelCauseFunc // ends the last Write; may be nil
	progress  progress
	pace      target.Pace
	session   *Session // nil unless this node owns it
	// followed is the last state that follow has got; nil for none.
	followed *shoalpb.ConnectorInfo
	// historyNotices and lagNotices count only while it has a session. The latter have figures, and are not logged.
	historyNotices, lagNotices []target.Notice
}

// progress is what a job is doing.
type progress struct {
	// State is Running, Retrying, Paused or Waiting. Reason is set for Retrying and Waiting, and with SilentSince.
	State  string `json:"state"`
	Reason string `json:"reason,omitempty"`
	// SilentSince is set while the job is Running, and its target has owed an answer for silenceTime.
	SilentSince time.Time `json:"silent_since,omitzero"`
	// LastError is the last failure of the other system on this node, also if that is over.
	LastError   string    `json:"last_error,omitempty"`
	LastErrorAt time.Time `json:"last_error_at,omitzero"`
	// BlockedBy and Notices are nil unless the job has a session.
	BlockedBy *Blocker        `json:"blocked_by,omitempty"`
	Notices   []target.Notice `json:"notices,omitempty"`
}

const notStarted = "it is starting, or moving to another node"

func (m *Manager) startJob(ctx context.Context, d Definition) *job {
	j := &job{
		Definition: d, node: m.node, expiry: m.Expiry, allowsControl: m.AllowControlCharacters, log: m.log.With("connector", d.Name), applied: m.applied, tasks: task.NewSet(ctx),
		progress: progress{State: Waiting, Reason: notStarted}, reserveChanged: task.NewSignal(),
	}
	j.reserve.Store(d.Queue.GetReserved())
	j.watchFiles()
	j.tasks.Run(j.createSession)
	j.tasks.Run(func(ctx context.Context) { m.node.RunJob(ctx, clientOf(d.Name), j.run) })
	return j
}

// createSession makes sure that the connector has a session, so that its messages are queued even if the shard's leader
// lacks the definition.
func (j *job) createSession(ctx context.Context) {
	logged := false
	for ; ctx.Err() == nil; task.Pause(ctx, pollInterval) {
		if j.node.Ready() != nil {
			continue
		}
		if !j.isDecision() { // a decision is noted where it takes effect
			j.noteLimits()
		}
		attempt, cancel := context.WithTimeout(ctx, createTimeout)
		j.awaitTopics(attempt)
		err := j.create(attempt)
		cancel()
		if j.started.Store(true); err == nil || ctx.Err() != nil {
			return
		}
		if !logged {
			logged = true
			j.log.Warn("a connector waits, and gets no messages unless it has run before", "reason", err)
		}
		task.Pause(ctx, reopenDelay)
	}
}

// awaitTopics waits briefly if the session exists and lacks some of this node's topics. The shard's leader may
// have started with the same file just now.
func (j *job) awaitTopics(ctx context.Context) {
	for end := time.Now().Add(topicsTimeout); time.Now().Before(end); task.Pause(ctx, 2*pollInterval) {
		i, _ := j.node.Inventory.Connector(ctx, clientOf(j.Name), 0, 0)
		if i == nil || !slices.ContainsFunc(j.Topics, func(filter string) bool { return !slices.Contains(topicsOf(i), filter) }) {
			return
		}
	}
}

func topicsOf(i *shoalpb.ConnectorInfo) (filters []string) {
	if c := readersOf(i).present; c != nil {
		return c.Filters
	}
	for _, sub := range i.Session.List {
		if sub.History == nil {
			filters = append(filters, sub.Filter)
		}
	}
	return filters
}

// create gives the connector a session, unless it has one.
func (j *job) create(ctx context.Context) error {
	c := j.defineCommand(shoalpb.ConnectorCommand_ACTION_CREATE)
	if err := j.locateStart(ctx, c.History); err != nil {
		return err
	}
	return j.node.ChangeConnector(ctx, c)
}

func (j *job) defineCommand(action shoalpb.ConnectorCommand_Action) *shoalpb.ConnectorCommand {
	return &shoalpb.ConnectorCommand{
		Client: clientOf(j.Name), Action: action, Incarnation: newIncarnation(), Definition: j.Hash, Filters: j.Topics, Limits: j.Queue, Payer: payer,
		Bridge: j.Bridge, Excluded: j.Excluded, KeepNotes: j.readsSparkplug(), History: j.historyCursor(),
	}
}

// newIncarnation returns a random number that is not 0.
func newIncarnation() uint64 { return 1 + rand.Uint64N(math.MaxUint64) }

// run owns the session until ctx ends, and opens it again whenever it is lost.
func (j *job) run(ctx context.Context) {
	defer j.setState(Waiting, notStarted)
	for logged := ""; ; task.Pause(ctx, reopenDelay) {
		err := j.own(ctx)
		if ctx.Err() != nil {
			return
		}
		if j.setState(Waiting, err.Error()); err.Error() != logged {
			logged = err.Error()
			j.log.Info("a connector waits for its session", "reason", err)
		}
	}
}

// own opens the session and runs the Kind. It returns why that has ended.
func (j *job) own(parent context.Context) error {
	ctx, lose := context.WithCancelCause(parent)
	defer lose(nil)
	s, err := j.open(ctx, lose)
	if err != nil {
		return err
	}
	// Without SentHi, so that the queue never renumbers an entry that the other system may have.
	defer s.Link.Close(session.CloseRequest{})
	i, err := j.define(ctx, s)
	if err != nil {
		return err
	}
	if s.begin(j.node.Status().ClusterID, i); !j.hasSource(i) {
		j.tasks.Run(func(context.Context) { j.awaitSource(ctx, s, lose) })
	}
	j.tasks.Run(func(context.Context) { lose(j.followReserve(ctx, s)) })
	if err := j.requireHistory(ctx, lose); err != nil {
		return err
	}
	for !j.started.Load() && ctx.Err() == nil { // "running" promises that the subscriptions are visible
		task.Pause(ctx, pollInterval)
	}
	j.setSession(s)
	defer func() {
		s.endBlame(s.blame.seq, skipUnknown)
		s.SetNotices(nil)
		j.setSession(nil)
	}()
	j.log.Info("a connector runs on this node", "kind", j.KindName, "topics", j.Topics)
	s.Link.Fetch()
	if err = j.Kind.Run(ctx, s); ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// open takes the session over. lose is called when the session is lost.
func (j *job) open(ctx context.Context, lose func(error)) (*Session, error) {
	limits, err := j.queueLimits(ctx)
	if err != nil {
		return nil, err
	}
	s := &Session{job: j, inbox: newInbox(lose), stateChanged: task.NewSignal(), firstReserve: j.reserve.Load()}
	s.holder.changed = task.NewSignal()
	request := session.OpenRequest{
		Client: clientOf(j.Name), Connector: true, ExpirySeconds: math.MaxUint32, Window: window, Queue: withReserve(limits, s.firstReserve), Payer: payer,
		Holder: &s.holder,
	}
	open := func() error {
		done := make(chan error, 1)
		j.node.Open(request, s.inbox, func(l session.Link, opened session.Opened, err error) {
			s.Link, s.Opened, s.inbox.link = l, opened, l
			done <- err
		})
		select {
		case err := <-done:
			return err
		case <-ctx.Done(): // without a quorum the answer takes seconds
			go func() {
				if <-done == nil {
					s.Link.Close(session.CloseRequest{})
				}
			}()
			return context.Cause(ctx)
		}
	}
	err = open()
	if errors.Is(err, session.ErrOtherPayer) { // there is no such connector yet
		if err = j.create(ctx); err == nil {
			err = open()
		}
	}
	if err != nil {
		return nil, fmt.Errorf("open its session: %w", err)
	}
	j.noteLimits()
	s.conn = s.Link.(*link.Link).Conn()
	return s, nil
}

// define puts this node's definition in force, and returns the state that belongs to s. Its source may have to wait.
func (j *job) define(ctx context.Context, s *Session) (*shoalpb.ConnectorInfo, error) {
	for tried := false; ; tried = true {
		i, err := j.node.Inventory.Connector(ctx, clientOf(j.Name), 0, 0)
		switch {
		case err != nil:
			return nil, fmt.Errorf("read its state: %w", err)
		case i == nil || !s.isOwner(i): // the state may be that of another incarnation than the entries of s
			return nil, session.ErrNotOwner
		}
		if err := j.endOverlap(ctx, s, i); err != nil {
			return nil, fmt.Errorf("leave its former history: %w", err)
		}
		switch {
		case i.State.Definition == j.Hash && i.State.Incarnation != 0 && (tried || j.hasSource(i)):
			return i, nil
		case i.State.Definition != j.Hash:
			j.log.Info("this node's definition of a connector replaces another one", "former_topics", topicsOf(i), "topics", j.Topics)
			if err := s.queueRetainedOfNewTopics(ctx, topicsOf(i)); err != nil {
				return nil, fmt.Errorf("subscribe: %w", err)
			}
		}
		if err := j.putInForce(ctx, s, i); err != nil {
			return nil, fmt.Errorf("subscribe: %w", err)
		}
	}
}

// follow passes the replicated state on to the session, if this node owns it.
func (j *job) follow(i *shoalpb.ConnectorInfo) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.followed = i
	if s := j.session; s != nil && s.isOwner(i) {
		s.follow(i)
	}
}

// setSession also passes on what has changed while s was starting: Pause may have returned already.
func (j *job) setSession(s *Session) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.session = s; s != nil && j.followed != nil && s.isOwner(j.followed) {
		s.follow(j.followed)
	}
}

func (j *job) setState(state, reason string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.progress.State, j.progress.Reason = state, reason; state == Retrying {
		j.progress.LastError, j.progress.LastErrorAt = reason, time.Now()
	}
}

func (j *job) currentProgress() progress {
	j.mu.Lock()
	defer j.mu.Unlock()
	p := j.progress
	if j.addSilence(&p); j.session != nil {
		p.Notices = slices.Concat(j.lagNotices, j.historyNotices, p.Notices)
	}
	return p
}
