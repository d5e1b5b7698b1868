package directory

import (
	"errors"
	"fmt"

	"github.com/shoalmq/shoal/cluster/internal/state/stream"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// The kinds of Proposal and Command that the directory accepts, each with the functions that
// check and apply it. Check looks for unknown fields in the whole entry.

type (
	proposalApply = func(*machine, *shoalpb.Proposal, *Effects) Result
	commandApply  = func(*routes, Source, *shoalpb.Command) *shoalpb.Answer
	proposalKind  = stream.Kind[shoalpb.Proposal, proposalApply]
	commandKind   = stream.Kind[shoalpb.Command, commandApply]
)

var proposalKinds = stream.NewKinds(
	proposalKind{
		Name:  "batch",
		Check: func(p *shoalpb.Proposal) error { return checkBatch(p.Batch) },
		Apply: func(m *machine, p *shoalpb.Proposal, eff *Effects) Result { return m.applyBatch(p.Batch, eff) },
	},
	newProposalKind("birth", (*shoalpb.Proposal).GetBirth, noCheck, (*machine).applyBirth),
	newProposalKind("node_up", (*shoalpb.Proposal).GetNodeUp, checkNodeUp, (*machine).applyNodeUp),
	newProposalKind("node_down", (*shoalpb.Proposal).GetNodeDown, noCheck, (*machine).applyNodeDown),
	newProposalKind("place", (*shoalpb.Proposal).GetPlace, noCheck, (*machine).applyPlace),
	newProposalKind("set_node", (*shoalpb.Proposal).GetSetNode, noCheck, (*machine).applySetNode),
	newProposalKind("remove_node", (*shoalpb.Proposal).GetRemoveNode, noCheck, (*machine).applyRemoveNode),
	newProposalKind("recover", (*shoalpb.Proposal).GetRecover, checkRecover, (*machine).applyRecover),
	// Since format 12.
	newProposalKind("set_ban", (*shoalpb.Proposal).GetSetBan, checkSetBan, (*machine).applySetBan),
	newProposalKind("add_shards", (*shoalpb.Proposal).GetAddShards, noCheck, (*machine).applyAddShards),
	newProposalKind("transfer", (*shoalpb.Proposal).GetTransfer, noCheck, (*machine).applyTransfer),
	// Since format 13.
	newProposalKind("tick", (*shoalpb.Proposal).GetTick, noCheck, (*machine).applyTick),
	newProposalKind("set_replicas", (*shoalpb.Proposal).GetSetReplicas, noCheck, (*machine).applySetReplicas),
	newProposalKind("change_users", (*shoalpb.Proposal).GetChangeUsers, noCheck, (*machine).applyChangeUsers),
	// Since format 19.
	newProposalKind("raise_version", (*shoalpb.Proposal).GetRaiseVersion, noCheck, (*machine).applyRaiseVersion),
)

var commandKinds = stream.NewKinds(
	commandKind{
		Name:  "route",
		Check: func(*shoalpb.Command) error { return nil },
		Apply: func(r *routes, s Source, c *shoalpb.Command) *shoalpb.Answer { return r.apply(s, c.Route) },
	},
)

// newProposalKind returns the table entry for a kind whose apply returns the reason of a refusal.
func newProposalKind[P any](name string, get func(*shoalpb.Proposal) *P, check func(*P) error, apply func(*machine, *P, *Effects) string) proposalKind {
	return proposalKind{
		Name:  name,
		Check: func(p *shoalpb.Proposal) error { return check(get(p)) },
		Apply: func(m *machine, p *shoalpb.Proposal, eff *Effects) Result {
			return Result{Err: apply(m, get(p), eff)}
		},
	}
}

// Check returns an error if this build cannot apply e. Do not propose what it rejects: once
// committed, such an entry stops every node.
func Check(e *shoalpb.Entry) error {
	if err := logformat.CheckFormat(e.Format); err != nil {
		return err
	}
	if err := stream.CheckKnown(e); err != nil {
		return err
	}
	for i, p := range e.Proposals {
		if err := checkProposal(p); err != nil {
			return fmt.Errorf("proposal %d: %w", i, err)
		}
	}
	return nil
}

func checkProposal(p *shoalpb.Proposal) error {
	kind, err := proposalKinds.Of(p)
	if err != nil {
		return err
	}
	return kind.Check(p)
}

func checkBatch(b *shoalpb.Batch) error {
	for i, c := range b.Commands {
		if _, err := commandKinds.Of(c); err != nil {
			return fmt.Errorf("command %d: %w", i, err)
		}
	}
	return nil
}

var errIncomplete = errors.New("a required field is missing or too long")

func checkNodeUp(up *shoalpb.NodeUp) error {
	if up.Node == nil {
		return errIncomplete
	}
	return nil
}

func checkRecover(r *shoalpb.Recover) error {
	if r.Server == nil {
		return errIncomplete
	}
	return nil
}

// noCheck is the check for kinds that need none: apply refuses what is wrong with them.
func noCheck[P any](*P) error { return nil }
