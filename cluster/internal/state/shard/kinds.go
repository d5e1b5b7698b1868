package shard

import (
	"fmt"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/check"
	"github.com/shoalmq/shoal/cluster/internal/state/stream"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// The kinds of Proposal and Command that a shard accepts, each with the functions that check
// and apply it.

type (
	proposalKind = stream.Kind[shoalpb.Proposal, func(*machine, *shoalpb.Proposal) Result]
	commandKind  = stream.Kind[shoalpb.Command, commandApply]
)

// commandApply says how a shard applies one kind of Command.
type commandApply struct {
	// do applies the command and returns nil for "done".
	do func(*machine, *shoalpb.Command) *shoalpb.Answer
	// relayed: outboxes of other shards may send the command, too.
	relayed bool
}

var proposalKinds = stream.NewKinds(
	proposalKind{
		Name:  "batch",
		Check: func(p *shoalpb.Proposal) error { return checkBatch(p.Batch) },
		Apply: func(m *machine, p *shoalpb.Proposal) Result { return m.applyBatch(p.Batch) },
	},
	newProposalKind("outbox_answered", (*shoalpb.Proposal).GetOutboxAnswered, check.OutboxAnswered, (*machine).applyOutboxAnswered),
	newProposalKind("tick", (*shoalpb.Proposal).GetTick, check.Tick, (*machine).applyTick),
	unlessPaused(newProposalKind("dispatch", (*shoalpb.Proposal).GetDispatch, check.Dispatch, (*machine).applyDispatch)),
	unlessPaused(newProposalKind("page", (*shoalpb.Proposal).GetPage, check.Page, (*machine).applyPage)),
	newProposalKind("live", (*shoalpb.Proposal).GetLive, check.Live, (*machine).applyLive),
	unlessPaused(newProposalKind("relieve", (*shoalpb.Proposal).GetRelieve, check.Known, (*machine).applyRelieve)),
	unlessPaused(newProposalKind("behind", (*shoalpb.Proposal).GetBehind, check.Known, (*machine).applyBehind)),
	newProposalKind("fence", (*shoalpb.Proposal).GetFence, check.Fence, (*machine).applyFence),
	newProposalKind("budget", (*shoalpb.Proposal).GetBudget, check.Budget, (*machine).applyBudget),
	newProposalKind("disk_budget", (*shoalpb.Proposal).GetDiskBudget, check.DiskBudget, (*machine).applyDiskBudget),
	newProposalKind("room", (*shoalpb.Proposal).GetRoom, check.Room, (*machine).applyRoom),
	newProposalKind("refill", (*shoalpb.Proposal).GetRefill, check.Refill, (*machine).applyRefill),
	newProposalKind("cut", (*shoalpb.Proposal).GetCut, check.Known, (*machine).applyCut),
	newProposalKind("erase", (*shoalpb.Proposal).GetErase, check.Erase, (*machine).applyErase),
	newProposalKind("give_up", (*shoalpb.Proposal).GetGiveUp, check.Known, (*machine).applyGiveUp),
	newProposalKind("purge", (*shoalpb.Proposal).GetPurge, check.Known, (*machine).applyPurge),
	newProposalKind("rules_version", (*shoalpb.Proposal).GetRulesVersion, check.RulesStamp, (*machine).applyRulesVersion),
	newProposalKind("limits_update", (*shoalpb.Proposal).GetLimitsUpdate, check.LimitsUpdate, (*machine).applyLimitsUpdate),
	newProposalKind("rules_update", (*shoalpb.Proposal).GetRulesUpdate, check.RulesUpdate, (*machine).applyRulesUpdate),
	newProposalKind("skip", (*shoalpb.Proposal).GetSkip, check.Known, (*machine).applySkip),
	newProposalKind("history_budget", (*shoalpb.Proposal).GetHistoryBudget, check.Known, (*machine).applyHistoryBudget),
	newProposalKind("history_pins", (*shoalpb.Proposal).GetHistoryPins, check.HistoryPins, (*machine).applyHistoryPins),
	unlessPaused(newProposalKind("history_page", (*shoalpb.Proposal).GetHistoryPage, check.HistoryPage, (*machine).applyHistoryPage)),
	newProposalKind("limits", (*shoalpb.Proposal).GetLimits, check.Known, (*machine).applyLimits),
	unlessPaused(newProposalKind("announce", (*shoalpb.Proposal).GetAnnounce, check.Announce, (*machine).applyAnnounce)),
	newProposalKind("load", (*shoalpb.Proposal).GetLoad, check.Load, (*machine).applyLoad),
	newProposalKind("arrival", (*shoalpb.Proposal).GetArrival, check.Arrival, (*machine).applyArrival),
	newProposalKind("recover", (*shoalpb.Proposal).GetRecover, check.Recover, (*machine).applyRecover),
)

var commandKinds = stream.NewKinds(
	relayedCommand("append", (*shoalpb.Command).GetAppend, check.Append, (*machine).applyAppend),
	ownerCommand("ack", (*shoalpb.Command).GetAck, check.Known, (*machine).applyAck),
	ownerCommand("received", (*shoalpb.Command).GetReceived, check.Received, (*machine).applyReceived),
	ownerCommand("released", (*shoalpb.Command).GetReleased, check.Known, (*machine).applyReleased),
	ownerCommand("release", (*shoalpb.Command).GetRelease, check.Known, (*machine).applyRelease),
	relayedCommand("retain", (*shoalpb.Command).GetRetain, check.Retain, (*machine).applyRetain),
	ownerCommand("subscribe", (*shoalpb.Command).GetSubscribe, check.Subscribe, (*machine).applySubscribe),
	ownerCommand("unsubscribe", (*shoalpb.Command).GetUnsubscribe, check.Known, (*machine).applyUnsubscribe),
	nodeCommand("judge_will", (*shoalpb.Command).GetJudgeWill, check.Known, (*machine).applyJudgeWill),
	nodeCommand("open", (*shoalpb.Command).GetOpen, check.Open, (*machine).applyOpen),
	nodeCommand("close", (*shoalpb.Command).GetClose, check.Known, (*machine).applyClose),
	nodeCommand("confirm", (*shoalpb.Command).GetConfirm, check.Known, (*machine).applyConfirm),
	nodeCommand("drained", (*shoalpb.Command).GetDrained, check.Known, (*machine).applyDrained),
	nodeCommand("connector", (*shoalpb.Command).GetConnector, check.Connector, (*machine).applyConnector),
	nodeCommand("end_offline", (*shoalpb.Command).GetEndOffline, check.EndOffline, (*machine).applyEndOffline),
	nodeCommand("set_queue_limits", (*shoalpb.Command).GetSetQueueLimits, check.SetQueueLimits, (*machine).applySetQueueLimits),
	nodeCommand("history", (*shoalpb.Command).GetHistory, check.History, (*machine).applyHistory),
	nodeCommand("history_replay", (*shoalpb.Command).GetHistoryReplay, check.HistoryReplayCommand, (*machine).applyHistoryReplay),
)

// newProposalKind returns the table row for a kind whose proposer gets no result.
func newProposalKind[P any](name string, get func(*shoalpb.Proposal) *P, check func(*P) error, apply func(*machine, *P)) proposalKind {
	return proposalKind{
		Name:  name,
		Check: func(p *shoalpb.Proposal) error { return check(get(p)) },
		Apply: func(m *machine, p *shoalpb.Proposal) Result {
			apply(m, get(p))
			return Result{}
		},
	}
}

// unlessPaused returns a row that has no effect while the cluster is paused. Use it for proposals that
// the leader repeats after the pause, and that are safe to repeat.
func unlessPaused(row proposalKind) proposalKind {
	apply := row.Apply
	row.Apply = func(m *machine, p *shoalpb.Proposal) Result {
		if m.isPaused() {
			return Result{}
		}
		return apply(m, p)
	}
	return row
}

// nodeCommand returns the row of a command that only nodes send.
func nodeCommand[C any](name string, get func(*shoalpb.Command) *C, check func(*C) error, apply func(*machine, *C) *shoalpb.Answer) commandKind {
	return commandKind{
		Name:  name,
		Check: func(c *shoalpb.Command) error { return check(get(c)) },
		Apply: commandApply{do: func(m *machine, c *shoalpb.Command) *shoalpb.Answer { return apply(m, get(c)) }},
	}
}

// ownerCommand returns the row of a command that only the connection that owns a durable
// session may send. Commands for transient sessions never come to a shard.
func ownerCommand[C any, P interface {
	*C
	GetClient() string
	GetConn() uint64
}](name string, get func(*shoalpb.Command) *C, check func(*C) error, apply func(*machine, *session, *C) *shoalpb.Answer) commandKind {
	return nodeCommand(name, get, check, func(m *machine, c *C) *shoalpb.Answer {
		s := m.sessions.owned(P(c).GetClient(), P(c).GetConn())
		if s == nil || !s.durable {
			return notOwner()
		}
		return apply(m, s, c)
	})
}

// relayedCommand returns the row of a command that nodes and outboxes of other shards may send.
func relayedCommand[C any](name string, get func(*shoalpb.Command) *C, check func(*C) error, apply func(*machine, *C) *shoalpb.Answer) commandKind {
	row := nodeCommand(name, get, check, apply)
	row.Apply.relayed = true
	return row
}

// Check returns an error if this build does not understand all of e. Apply fails for such
// an entry, and the node stops. So a leader checks an entry before it proposes it, and a
// faulty peer harms only itself.
func Check(e *shoalpb.Entry) error {
	if err := logformat.CheckFormat(e.Format); err != nil {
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
		return fmt.Errorf("the entry has %d commands, more than %d: %w", commands, maxCommands, check.ErrValue)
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
		return fmt.Errorf("command %s came from another shard, but only nodes may send it: %w", kind.Name, check.ErrNotForShard)
	}
	return kind.Check(c)
}
