package leader

import (
	"slices"
	"sync/atomic"

	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/sender"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// outboxRun are entries with consecutive numbers.
type outboxRun struct {
	first    uint64
	commands []*shoalpb.Command
}

type outboxReply struct {
	refusal shoalpb.Refusal
	// refused are answers for entries that the target did not accept unchanged.
	refused []*shoalpb.Answer
}

// outboxPipe carries runs to a target and the answers back.
type outboxPipe = sender.Pipe[outboxRun, outboxReply]

// ForwardPipe carries forwards to one node and its replies back.
type ForwardPipe = sender.Pipe[*shoalpb.ForwardRequest, *shoalpb.ForwardReply]

// groupOutbox sends runs to the leader of another group as batches.
type groupOutbox struct {
	s    *outboxSender
	pipe peers.BatchPipe
}

func (o *groupOutbox) Send(run outboxRun) error {
	b := &shoalpb.Batch{
		Group: o.s.l.g.ID(), SourceLife: 1, TargetLife: 1, Target: o.s.target.Group,
		First: run.first, Fence: o.s.l.shardFence(), Answered: o.s.settled(), Commands: run.commands,
	}
	data, err := b.MarshalVT()
	if err != nil {
		panic("encode batch: " + err.Error()) // cannot fail: no required fields
	}
	r := &shoalpb.AppendRequest{Group: o.s.target.Group, Batch: data, Joined: o.s.target.Group == 0}
	if r.Joined { // if this node has a crowd, the others probably have one too
		r.Sender, r.Again = o.s.l.g.Name(), len(run.commands) > 1 && o.s.l.c.Peers.Cycle.IsCrowded()
	}
	return o.pipe.Send(r)
}

func (o *groupOutbox) Recv() (outboxReply, error) {
	r, err := o.pipe.Recv()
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

func (o *groupOutbox) Close() { o.pipe.Close() }

// nodeOutbox sends runs to a process, for its transient subscribers.
type nodeOutbox struct {
	s    *outboxSender
	pipe ForwardPipe
}

// reach says how much of its outbox a process may have got from this leader.
type reach struct {
	sent atomic.Uint64 // last number that was sent
	ends atomic.Uint64 // if not 0, the process ends, and accepts nothing from this number on
}

// reached says how much of their outboxes dead processes may have got, from this leader or former
// ones. They get nothing more: see nodeOutbox.Send.
func (l *outboxes) reached() (list []*shoalpb.OutboxSent) {
	l.g.Read(func(m *Machine) {
		m.SentToProcesses(func(t *shoalpb.Target, _ uint64) { list = append(list, &shoalpb.OutboxSent{Target: t}) })
	})
	list = slices.DeleteFunc(list, func(x *shoalpb.OutboxSent) bool {
		return !l.view.IsFenced(routing.Process{Node: x.Target.Node, Boot: x.Target.Boot})
	})
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, x := range list {
		x.Last = l.former[KeyOf(x.Target)]
		if s := l.senders[KeyOf(x.Target)]; s != nil {
			x.Last = max(x.Last, s.reach.sent.Load())
			if ends := s.reach.ends.Load(); ends > 0 {
				x.Last = min(x.Last, ends-1)
			}
		}
	}
	return list
}

// Send implements sender.Pipe. It stores what the process may get before it looks whether that is
// fenced, and reached does the reverse, so nothing is sent that reached does not know of.
func (o *nodeOutbox) Send(run outboxRun) error {
	o.s.reach.sent.Store(max(o.s.reach.sent.Load(), run.first+uint64(len(run.commands))-1))
	if o.s.isFenced() {
		return peers.ErrAgain
	}
	r := &shoalpb.ForwardRequest{
		Group: o.s.l.g.ID(), SourceLife: 1, Target: o.s.target.Node, TargetBoot: o.s.target.Boot,
		First: run.first, Fence: o.s.l.shardFence(),
	}
	for i, c := range run.commands {
		r.Messages = append(r.Messages, c.GetAppend().GetMessage())
		r.Picks = routing.AppendPicks(r.Picks, i, c.GetAppend().GetPicks())
	}
	return o.pipe.Send(r)
}

func (o *nodeOutbox) Recv() (outboxReply, error) {
	r, err := o.pipe.Recv()
	if err != nil {
		return outboxReply{}, err
	}
	if r.Ends {
		o.s.reach.ends.Store(r.Last + 1)
	}
	return outboxReply{refusal: r.Refusal}, nil
}

func (o *nodeOutbox) Close() { o.pipe.Close() }
