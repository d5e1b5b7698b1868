package histories

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cmd/shoal/internal/declared"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/definition"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// declareTimeout bounds an attempt to declare all histories, and so how long a node keeps its first clients out.
	declareTimeout = 10 * time.Second
	readyInterval  = 50 * time.Millisecond
	retryInterval  = time.Second

	// appliedName is the file in the data directory that has the declarations which this node has applied.
	appliedName = "declared-histories"
)

// declarations are the histories in the node's configuration.
type declarations struct {
	list    atomic.Pointer[[]Definition]
	changed task.Signal
	tried   atomic.Bool // the first attempt is over
	applied *declared.File[note]
	// sizes has, by name, the limit that a declaration stands for in this cluster: see Service.declare.
	sizes sync.Map
}

// note is a declaration that the node has applied.
type note struct {
	Definition
	// AsWritten: MaxBytes is 0 if the declaration has no size. Otherwise a release before 0.9.0 has filled in its default.
	AsWritten bool `json:"as_written,omitempty"`
}

// differsFrom reports whether the operator has changed the declaration to d.
func (n *note) differsFrom(d *Definition) bool {
	if !n.AsWritten {
		d = withFormerDefault(*d)
	}
	return n.MaxBytes != d.MaxBytes || !proto.Equal(n.Row(), d.Row())
}

// withFormerDefault returns d as earlier releases may have stored it: without a size, it had 1GiB.
func withFormerDefault(d Definition) *Definition {
	d.MaxBytes = cmp.Or(d.MaxBytes, 1<<30)
	return &d
}

func (d *declarations) has(name string) bool {
	return slices.ContainsFunc(*d.list.Load(), func(x Definition) bool { return x.Name == name })
}

// Declare replaces the histories of the node's configuration. One that is left out stays in the cluster.
func (s *Service) Declare(list []Definition) {
	s.declared.list.Store(&list)
	s.declared.changed.Set()
}

// Declared returns the histories of the node's configuration, with the defaults of their limits. It leaves out one without a
// size until the node has compared it with the cluster's.
func (s *Service) Declared() (list []Definition) {
	for _, d := range *s.declared.list.Load() {
		if d.MaxBytes == 0 {
			size, isKnown := s.declared.sizes.Load(d.Name)
			if !isKnown {
				continue
			}
			d.MaxBytes = size.(uint64)
		}
		list = append(list, definition.Of(d.Row()))
	}
	return list
}

// DeclaredQuestion is what nodes ask each other about their configurations: see AnswerDeclared.
const DeclaredQuestion = "declared-histories"

// AnswerDeclared returns the names of the histories in the node's configuration, with spaces between them.
func (s *Service) AnswerDeclared() (names []byte) {
	for _, d := range *s.declared.list.Load() {
		names = append(append(names, d.Name...), ' ')
	}
	return names
}

// declarers returns, by the name of a history, the nodes that answer and have it in their configurations.
func (s *Service) declarers(ctx context.Context) map[string][]string {
	answers, _ := s.node.AskAll(ctx, DeclaredQuestion, nil)
	nodes := map[string][]string{}
	for _, node := range slices.Sorted(maps.Keys(answers)) {
		for name := range strings.FieldsSeq(string(answers[node])) {
			nodes[name] = append(nodes[name], node)
		}
	}
	return nodes
}

// Starting returns an error while a ready node should keep its first clients out, because a history may miss their messages.
func (s *Service) Starting() error {
	if len(*s.declared.list.Load()) > 0 && !s.declared.tried.Load() {
		return errors.New("adding the histories of the configuration")
	}
	return nil
}

// Run puts declared histories in force, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	for {
		select {
		case <-s.declared.changed:
			s.declareUntilDone(ctx)
		case <-ctx.Done():
			return
		}
	}
}

func (s *Service) declareUntilDone(ctx context.Context) {
	for logged := false; ctx.Err() == nil && len(*s.declared.list.Load()) > 0; task.Pause(ctx, readyInterval) {
		if s.node.Ready() != nil {
			continue
		}
		err := s.declareAll(ctx)
		if s.declared.tried.Store(true); err == nil || ctx.Err() != nil {
			return
		}
		if !logged {
			logged = true
			s.log.Warn("a history of the configuration is not in force yet; trying again", "reason", err)
		}
		task.Pause(ctx, retryInterval)
	}
}

func (s *Service) declareAll(parent context.Context) (err error) {
	ctx, cancel := context.WithTimeout(parent, declareTimeout)
	defer cancel()
	cluster := s.node.ClusterID()
	for _, d := range *s.declared.list.Load() {
		last, isKnown := s.declared.applied.Last(cluster, d.Name)
		holds, failure := s.declare(ctx, d, isKnown && last.differsFrom(&d))
		if err = errors.Join(err, failure); !holds {
			continue
		}
		if err := s.declared.applied.Note(cluster, d.Name, note{d, true}); err != nil {
			s.log.Warn("cannot note the declaration of a history; after a restart, the configuration will only widen it", "history", d.Name, "err", err)
		}
	}
	return err
}

// declare puts a declaration in force, and reports whether the cluster has it as its own. Only a decision narrows a
// history: the file of a new node, or one that nobody has touched, may be out of date. Such a file also keeps the size
// that an earlier release has stored for it.
func (s *Service) declare(ctx context.Context, written Definition, isDecision bool) (holds bool, err error) {
	h, err := s.node.FindHistory(ctx, written.Name)
	if err != nil {
		return false, err
	}
	d := written.Row()
	if former := withFormerDefault(written).Row(); !isDecision && proto.Equal(h.GetState().GetDeclared(), former) {
		d = former
	}
	s.declared.sizes.Store(d.Name, d.MaxBytes)
	now, want := h.GetState().GetDefinition(), d
	isNews := h != nil && !proto.Equal(h.State.Declared, d) // otherwise the shard keeps what a command has changed
	if isNews && !isDecision {
		want = withoutNarrowing(now, d)
	}
	holds = want == d
	if holds || !proto.Equal(want, now) {
		if err := s.commit(ctx, &shoalpb.HistoryCommand{Action: shoalpb.HistoryCommand_ACTION_DECLARE, Definition: want}); err != nil {
			return false, err
		}
	}
	if changes := differences(now, want); isNews && changes != "" {
		s.log.Info("this node's configuration has changed a history", "history", d.Name, "changes", changes)
	}
	if !holds {
		s.log.Warn("a history keeps more than this node's configuration says, and is not narrowed", "history", d.Name,
			"not_changed", differences(want, d), "remedy", "correct the configuration, or narrow the history with: shoal history change "+d.Name)
	}
	return holds, nil
}

// withoutNarrowing returns d itself if it keeps all that now keeps. Otherwise it adds the topics of d to now. It raises a
// limit only if d lowers neither, because somebody has chosen the two together. It changes no keys that now has.
func withoutNarrowing(now, d *shoalpb.HistoryDefinition) *shoalpb.HistoryDefinition {
	both := history.Union(now, d)
	if both.MaxAgeMs != d.MaxAgeMs || both.MaxBytes != d.MaxBytes {
		both.MaxAgeMs, both.MaxBytes = now.MaxAgeMs, now.MaxBytes
	} else if len(history.Uncovered(now.Filters, d.Filters)) == 0 && proto.Equal(both.Keys, d.Keys) {
		return d
	}
	return both
}
