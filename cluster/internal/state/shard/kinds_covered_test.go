package shard

import (
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/state/stream"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// entryOfEachKind calls f for each kind of Proposal and Command, with an entry that has only this kind.
func entryOfEachKind(f func(kind protoreflect.FieldDescriptor, e *shoalpb.Entry)) {
	p, c := &shoalpb.Proposal{}, &shoalpb.Command{}
	batch := &shoalpb.Batch{Node: "x", Boot: 1, TargetLife: 1, First: 1, Commands: []*shoalpb.Command{c}}
	for m, proposal := range map[proto.Message]*shoalpb.Proposal{p: p, c: {Batch: batch}} {
		fields := m.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			proto.Reset(m)
			m.ProtoReflect().Mutable(fields.Get(i))
			f(fields.Get(i), &shoalpb.Entry{Format: logformat.LastFormat, Proposals: []*shoalpb.Proposal{proposal}})
		}
	}
}

// TestEveryKindHasAGroup: a kind without a row counts as one for the other group, so only both tables
// together show that a row is missing.
func TestEveryKindHasAGroup(t *testing.T) {
	entryOfEachKind(func(kind protoreflect.FieldDescriptor, e *shoalpb.Entry) {
		if errors.Is(Check(e), stream.ErrNotHere) && errors.Is(directory.Check(e), stream.ErrNotHere) {
			t.Errorf("%s: add a row to kinds.go in cluster/internal/state/shard or cluster/directory", kind.FullName())
		}
	})
}

// TestWorldMakesEveryKind: the random tests cover each kind that shards accept.
func TestWorldMakesEveryKind(t *testing.T) {
	covered := map[protoreflect.FullName]bool{
		// Other tests cover these.
		"shoal.v1.Proposal.arrival": true, "shoal.v1.Proposal.recover": true, "shoal.v1.Proposal.live": true,
		"shoal.v1.Command.connector": true, "shoal.v1.Proposal.give_up": true,
		"shoal.v1.Proposal.disk_budget": true, "shoal.v1.Proposal.refill": true, "shoal.v1.Proposal.cut": true, "shoal.v1.Proposal.skip": true,
		"shoal.v1.Proposal.room": true, "shoal.v1.Command.history": true, "shoal.v1.Proposal.history_budget": true, "shoal.v1.Proposal.history_page": true,
		"shoal.v1.Proposal.history_pins": true, "shoal.v1.Proposal.rules_update": true, "shoal.v1.Command.judge_will": true,
		"shoal.v1.Proposal.erase": true, "shoal.v1.Proposal.limits_update": true, "shoal.v1.Command.history_replay": true,
	}
	note := func(m proto.Message) {
		for kind := range m.ProtoReflect().Range {
			covered[kind.FullName()] = true
		}
	}
	proposals := rapid.Custom(func(t *rapid.T) *shoalpb.Proposal {
		w, plain := newWorld(t, Limits{}), newModel(testConfig())
		w.replays, w.told, w.loading = plain.pages, func() uint64 { return 0 }, func() *modelLoading { return nil }
		w.format, w.conns = logformat.LastFormat, []scriptConn{{client: "c0", conn: 1}}
		return w.proposal()
	})
	for seed := range 2000 {
		p := proposals.Example(seed)
		note(p)
		for _, c := range p.GetBatch().GetCommands() {
			note(c)
		}
	}
	entryOfEachKind(func(kind protoreflect.FieldDescriptor, e *shoalpb.Entry) {
		if !covered[kind.FullName()] && !errors.Is(Check(e), stream.ErrNotHere) {
			t.Errorf("%s: make it in world_test.go, and apply it in model_test.go", kind.FullName())
		}
	})
}
