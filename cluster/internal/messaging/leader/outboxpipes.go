package leader

import (
	"sync/atomic"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/streamloop"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// outboxRun is a run of entries with consecutive numbers.
type outboxRun struct {
	first    uint64
	commands []*shoalpb.Command
	// isFirst: it is the first run on its pipe. resumes is Batch.Resumes.
	isFirst, resumes bool
}

type outboxReply struct {
	refusal shoalpb.Refusal
	// refused are answers for entries that the target did not accept unchanged.
	refused []*shoalpb.Answer
}

// outboxPipe carries runs to a target and the answers back.
type outboxPipe = streamloop.Pipe[outboxRun, outboxReply]

// ForwardPipe carries forwards to one node and its replies back.
type ForwardPipe = streamloop.Pipe[*shoalpb.ForwardRequest, *shoalpb.ForwardReply]

// groupOutbox sends runs to the leader of another group as batches.
type groupOutbox struct {
	shard   *ledShard
	target  *shoalpb.Target
	answers *outboxAnswers
	pipe    peers.BatchPipe
}

func (p *groupOutbox) Send(run outboxRun) error {
	b := &shoalpb.Batch{
		Group: p.shard.replica.ID(), SourceLife: 1, TargetLife: 1, Target: p.target.Group,
		First: run.first, Fence: p.shard.fenceNumber(), Answered: p.answers.lastRemoved(), Commands: run.commands,
	}
	if run.isFirst {
		b.Resumes = run.resumes
	}
	if err := raftgroup.Sign(p.shard.replica.Replica, p.shard.term, b, run.isFirst); err != nil {
		return err
	}
	data, err := b.MarshalVT()
	if err != nil {
		panic("encode batch: " + err.Error()) // cannot fail: no required fields
	}
	r := &shoalpb.AppendRequest{Group: p.target.Group, Batch: data, Sender: p.shard.replica.Name()}
	if p.target.Group == 0 { // if this node has a crowd, the others probably have one too
		r.Joined, r.Again = true, len(run.commands) > 1 && p.shard.config.Peers.Cycle.IsCrowded()
	} else if !p.shard.replica.IsHurried() {
		r.Joined, r.Brief = true, true
	}
	return p.pipe.Send(r)
}

func (p *groupOutbox) Recv() (outboxReply, error) {
	r, err := p.pipe.Recv()
	if err != nil {
		return outboxReply{}, err
	}
	switch {
	case r.NotLeader:
		return outboxReply{}, peers.NotLeading(r.Leader)
	case r.Error != "" || r.Answer == nil:
		return outboxReply{}, peers.ErrNotTaken
	}
	return outboxReply{r.Answer.Refusal, r.Answer.Answers}, nil
}

func (p *groupOutbox) Close() { p.pipe.Close() }

// nodeOutbox sends runs to a process, for its transient subscribers.
type nodeOutbox struct {
	shard     *ledShard
	target    *shoalpb.Target
	forwarded *forwardProgress
	pipe      ForwardPipe
}

// forwardProgress says how much of its outbox a process may have got from this leader.
type forwardProgress struct {
	lastSent    atomic.Uint64 // last number that was sent
	refusedFrom atomic.Uint64 // if not 0, the process is ending, and accepts nothing from this number on
}

// Send implements streamloop.Pipe. It records the run before it checks whether the process is fenced.
// outboxes.sentToFenced does the same in reverse order, so it knows of everything that is sent.
func (p *nodeOutbox) Send(run outboxRun) error {
	p.forwarded.lastSent.Store(max(p.forwarded.lastSent.Load(), run.first+uint64(len(run.commands))-1))
	if p.shard.isFenced(p.target) {
		return peers.ErrAgain
	}
	r := &shoalpb.ForwardRequest{
		Group: p.shard.replica.ID(), SourceLife: 1, Target: p.target.Node, TargetBoot: p.target.Boot,
		First: run.first, Fence: p.shard.fenceNumber(),
	}
	for i, c := range run.commands {
		r.Messages = append(r.Messages, c.GetAppend().GetMessage())
		r.Picks = routing.AppendPicks(r.Picks, i, c.GetAppend().GetPicks())
	}
	return p.pipe.Send(r)
}

func (p *nodeOutbox) Recv() (outboxReply, error) {
	r, err := p.pipe.Recv()
	if err != nil {
		return outboxReply{}, err
	}
	if r.Ends {
		p.forwarded.refusedFrom.Store(r.Last + 1)
	}
	return outboxReply{refusal: r.Refusal}, nil
}

func (p *nodeOutbox) Close() { p.pipe.Close() }
