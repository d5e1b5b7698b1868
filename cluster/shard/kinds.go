package shard

import (
	"fmt"

	"github.com/shoalmq/shoal/cluster/shard/check"
	"github.com/shoalmq/shoal/cluster/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// The kinds of Proposal and Command that a shard accepts, each with the functions that check
// and apply it.

type (
	proposalKind = stream.Kind[shoalpb.Proposal, func(*Machine, *shoalpb.Proposal) Result]
	commandKind  = stream.Kind[shoalpb.Command, commandApply]
)

// commandApply says how a shard applies one kind of Command.
type commandApply struct {
	// do applies the command and returns nil for "done".
	do func(*Machine, *shoalpb.Command) *shoalpb.Answer
	// relayed: outboxes of other shards may send the command, too.
	relayed bool
}

var proposalKinds = stream.NewKinds(
	proposalKind{
		Name:  "batch",
		Check: func(p *shoalpb.Proposal) error { return checkBatch(p.Batch) },
		Apply: func(m *Machine, p *shoalpb.Proposal) Result { return m.applyBatch(p.Batch) },
	},
	proposal("outbox_answered", (*shoalpb.Proposal).GetOutboxAnswered, check.OutboxAnswered, (*Machine).outboxAnswered),
	proposal("tick", (*shoalpb.Proposal).GetTick, check.Tick, (*Machine).tick),
	unlessPaused(proposal("dispatch", (*shoalpb.Proposal).GetDispatch, check.Dispatch, (*Machine).dispatch)),
	unlessPaused(proposal("page", (*shoalpb.Proposal).GetPage, check.Page, (*Machine).page)),
	proposal("live", (*shoalpb.Proposal).GetLive, check.Live, (*Machine).live),
	unlessPaused(proposal("relieve", (*shoalpb.Proposal).GetRelieve, check.Known, (*Machine).relieve)),
	unlessPaused(proposal("behind", (*shoalpb.Proposal).GetBehind, check.Known, (*Machine).setBehind)),
	proposal("fence", (*shoalpb.Proposal).GetFence, check.Fence, (*Machine).takeFence),
	proposal("budget", (*shoalpb.Proposal).GetBudget, check.Budget, (*Machine).setBudget),
	proposal("limits", (*shoalpb.Proposal).GetLimits, check.Known, (*Machine).setBounds),
	unlessPaused(proposal("announce", (*shoalpb.Proposal).GetAnnounce, check.Announce, (*Machine).announce)),
	proposal("load", (*shoalpb.Proposal).GetLoad, check.Load, (*Machine).loadPart),
	proposal("arrival", (*shoalpb.Proposal).GetArrival, check.Arrival, (*Machine).arrive),
	proposal("recover", (*shoalpb.Proposal).GetRecover, check.Recover, (*Machine).recover),
)

var commandKinds = stream.NewKinds(
	fromAll("append", (*shoalpb.Command).GetAppend, check.Append, (*Machine).appendCommand),
	fromOwner("ack", (*shoalpb.Command).GetAck, check.Known, (*Machine).ack),
	fromOwner("received", (*shoalpb.Command).GetReceived, check.Received, (*Machine).receive),
	fromOwner("released", (*shoalpb.Command).GetReleased, check.Known, (*Machine).released),
	fromOwner("release", (*shoalpb.Command).GetRelease, check.Known, (*Machine).release),
	fromAll("retain", (*shoalpb.Command).GetRetain, check.Retain, (*Machine).retainCommand),
	fromOwner("subscribe", (*shoalpb.Command).GetSubscribe, check.Subscribe, (*Machine).subscribe),
	fromOwner("unsubscribe", (*shoalpb.Command).GetUnsubscribe, check.Known, (*Machine).unsubscribe),
	fromNode("open", (*shoalpb.Command).GetOpen, check.Open, (*Machine).openCommand),
	fromNode("close", (*shoalpb.Command).GetClose, check.Known, (*Machine).close),
	fromNode("confirm", (*shoalpb.Command).GetConfirm, check.Known, (*Machine).confirm),
	fromNode("drained", (*shoalpb.Command).GetDrained, check.Known, (*Machine).drained),
	fromNode("connector", (*shoalpb.Command).GetConnector, check.Connector, (*Machine).changeConnector),
)

// proposal returns the row of a kind whose proposer gets no result.
func proposal[P any](name string, get func(*shoalpb.Proposal) *P, check func(*P) error, apply func(*Machine, *P)) proposalKind {
	return proposalKind{
		Name:  name,
		Check: func(p *shoalpb.Proposal) error { return check(get(p)) },
		Apply: func(m *Machine, p *shoalpb.Proposal) Result {
			apply(m, get(p))
			return Result{}
		},
	}
}

// unlessPaused returns a row that has no effect while the cluster pauses. Leaders propose such a
// thing again, because its repeat does no harm.
func unlessPaused(row proposalKind) proposalKind {
	apply := row.Apply
	row.Apply = func(m *Machine, p *shoalpb.Proposal) Result {
		if m.paused != 0 {
			return Result{}
		}
		return apply(m, p)
	}
	return row
}

// fromNode returns the row of a command that only nodes send.
func fromNode[C any](name string, get func(*shoalpb.Command) *C, check func(*C) error, apply func(*Machine, *C) *shoalpb.Answer) commandKind {
	return commandKind{
		Name:  name,
		Check: func(c *shoalpb.Command) error { return check(get(c)) },
		Apply: commandApply{do: func(m *Machine, c *shoalpb.Command) *shoalpb.Answer { return apply(m, get(c)) }},
	}
}

// fromOwner returns the row of a command that only the connection that owns a durable
// session may send. Commands for transient sessions never come to a shard.
func fromOwner[C any, P interface {
	*C
	GetClient() string
	GetConn() uint64
}](name string, get func(*shoalpb.Command) *C, check func(*C) error, apply func(*Machine, *session, *C) *shoalpb.Answer) commandKind {
	return fromNode(name, get, check, func(m *Machine, c *C) *shoalpb.Answer {
		s := m.owned(P(c).GetClient(), P(c).GetConn())
		if s == nil || !s.durable {
			return notOwner()
		}
		return apply(m, s, c)
	})
}

// fromAll returns the row of a command that nodes and outboxes of other shards may send.
func fromAll[C any](name string, get func(*shoalpb.Command) *C, check func(*C) error, apply func(*Machine, *C) *shoalpb.Answer) commandKind {
	row := fromNode(name, get, check, apply)
	row.Apply.relayed = true
	return row
}

// Check returns an error if this build does not understand all of e. Apply fails for such
// an entry, and the node stops. So a leader checks an entry before it proposes it, and a
// faulty peer harms only itself.
func Check(e *shoalpb.Entry) error {
	if err := stream.CheckFormat(e.Format); err != nil {
		return err
	}
	if err := check.Known(e); err != nil {
		return err
	}
	commands := 0
	for i, p := range e.Proposals {
		if err := checkProposal(p); err != nil {
			return fmt.Errorf("proposal %d: %w", i, err)
		}
		commands += len(p.GetBatch().GetCommands())
	}
	if commands > maxCommands {
		return fmt.Errorf("entry of %d commands: %w", commands, check.ErrValue)
	}
	return nil
}

func checkProposal(p *shoalpb.Proposal) error {
	if err := check.Known(p); err != nil {
		return err
	}
	kind, err := proposalKinds.Of(p)
	if err != nil {
		return err
	}
	return kind.Check(p)
}

func checkBatch(b *shoalpb.Batch) error {
	if err := check.Known(b); err != nil {
		return err
	}
	for i, c := range b.Commands {
		if err := checkCommand(c, b.Node != ""); err != nil {
			return fmt.Errorf("command %d: %w", i, err)
		}
	}
	return nil
}

// checkCommand checks one command, from a node or from another shard's outbox.
func checkCommand(c *shoalpb.Command, fromNode bool) error {
	if err := check.Known(c); err != nil {
		return err
	}
	kind, err := commandKinds.Of(c)
	switch {
	case err != nil:
		return err
	case !fromNode && !kind.Apply.relayed:
		return fmt.Errorf("%s from an outbox: %w", kind.Name, check.ErrNotForShard)
	}
	return kind.Check(c)
}
