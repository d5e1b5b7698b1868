package defined

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/plan"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file makes connectors a plan.Kind, which comes after that of histories.

// definitionKeys returns the keys of r as they are stored, but with its Topic Filters sorted.
func (r *record) definitionKeys() (*config.Connector, error) {
	c, err := parse(r.name, r.YAML, nil)
	if err == nil {
		slices.Sort(c.Topics)
		slices.Sort(c.ExcludeTopics)
	}
	return c, err
}

// thingOf returns nil for nil. A record that this node cannot read has no fields.
func thingOf(r *record) *plan.Thing {
	if r == nil {
		return nil
	}
	t := &plan.Thing{ManagedBy: r.managedBy, Revision: r.Revision}
	c, err := r.definitionKeys()
	if err != nil {
		return t
	}
	t.Fields = plan.FieldsOf(c)[1:] // without the name
	kind, _, _ := c.Kind()
	for _, k := range config.FileKeys(c) {
		i := slices.IndexFunc(t.Fields, func(f plan.Field) bool { return f.Name == kind+"."+k.Name })
		if i < 0 {
			continue
		}
		// Sums are compared, so that the time of a comparison tells nothing about a secret.
		contents, has := r.files(k)[k.Name]
		switch sum := sha256.Sum256([]byte(contents)); {
		case !has:
			t.Fields[i].Value = "(missing)"
		case k.IsSecret():
			t.Fields[i].Value, t.Fields[i].IsSecret = string(sum[:]), true
		default:
			t.Fields[i].Value = fmt.Sprintf("(certificates %x)", sum[:8])
		}
	}
	return t
}

// storedThing is thingOf for what the cluster has. With isWanted false, it also returns a connector that is being removed.
func (s *Service) storedThing(c *shoalpb.StoredConnector, isWanted bool) *plan.Thing {
	if c != nil && len(c.Definition) == 0 && !isWanted {
		return &plan.Thing{ManagedBy: c.ManagedBy}
	}
	return thingOf(decode(c, s.Keys.Load()))
}

// Plan implements plan.Kind. It tells whether a given secret is the stored one, so only those may call it who can replace that.
func (s *Service) Plan(ctx context.Context, d *plan.Draft) error {
	all, err := s.all(ctx)
	if err != nil {
		return err
	}
	var inFiles map[string][]string
	if len(d.Definitions.Connectors) > 0 {
		inFiles = s.InFiles(ctx)
	}
	var newTargets []Connector
	count, sessions := len(all.Connectors()), s.remoteSessions(all.Connectors())
	for _, x := range d.Definitions.Connectors {
		if !d.Define(types.KindConnector, x.Name) {
			continue
		}
		stored := all.Connector(x.Name)
		if stored == nil {
			count++
		}
		if nodes := inFiles[x.Name]; nodes != nil {
			d.Mistake(types.KindConnector, x.Name, "is also in the configuration of %s: take it out there and send SIGHUP, which keeps its queue, or take it out here", strings.Join(nodes, ", "))
		} else if stored == nil && count > maxConnectors {
			d.Mistake(types.KindConnector, x.Name, "%v", errTooMany)
		} else if c, isNewTarget, err := s.planDefined(ctx, d, x, stored); isRefusal(err) {
			for text := range strings.SplitSeq(err.Error(), "\n") {
				d.Mistake(types.KindConnector, x.Name, "%s", strings.TrimPrefix(text, "connector "+x.Name+": "))
			}
		} else if err != nil {
			return err
		} else if sessions.check(d, x.Name, c.Keys.MQTT); isNewTarget && !d.NoCheck {
			newTargets = append(newTargets, c)
		}
	}
	checkTargets(ctx, d, newTargets)
	for _, stored := range all.Connectors() {
		if !d.IsDefined(types.KindConnector, stored.Name) {
			if err := s.planUndefined(ctx, d, stored); err != nil {
				return err
			}
		}
	}
	return s.checkReaders(ctx, d)
}

// isRefusal reports whether an error is about the request, and not that the cluster cannot answer.
func isRefusal(err error) bool {
	return errors.As(err, new(connector.Invalid)) || errors.As(err, new(connector.Conflict))
}

// step adds a step, and converts its refusals.
func step(d *plan.Draft, stage plan.Stage, c *types.Change, do func(context.Context) error) {
	d.Step(stage, func(ctx context.Context) error {
		err := do(ctx)
		if isRefusal(err) {
			return plan.Conflictf("%v", err)
		}
		return err
	}, c)
}

// planDefined plans a connector that the definitions have. stored may be nil.
func (s *Service) planDefined(ctx context.Context, d *plan.Draft, x types.ConnectorDefinition, stored *shoalpb.StoredConnector) (c Connector, isNewTarget bool, err error) {
	if x.YAML == "" { // a Draft would keep the stored keys
		return c, false, connector.Invalidf("yaml: is missing; want the keys of the connector")
	}
	old := decode(stored, s.Keys.Load())
	isSameURL := old != nil && subtle.ConstantTimeCompare([]byte(old.secrets["url-file"]), []byte(x.Files["url-file"])) == 1
	r, c, err := s.prepare(connector.Draft{Name: x.Name, YAML: x.YAML, Files: x.Files}, old, isSameURL)
	if err == nil {
		err = s.checkHistory(ctx, d, &c.Definition)
	}
	if err != nil {
		return c, false, err
	}
	r.managedBy = d.Name()
	change := d.Compare(types.KindConnector, x.Name, thingOf(old), thingOf(r))
	if change == nil {
		return c, false, nil
	}
	step(d, stageOf(d, change, old, c.Keys), change, func(ctx context.Context) error { return s.carryOut(ctx, change, old, r, c, d.Force) })
	if change.Action == types.ActionAdopt {
		return c, false, nil
	}
	if _, err := s.protect(ctx, r); err != nil {
		return c, false, err
	}
	noteRemoteQueue(d, x.Name, bridgeOf(old), c.Keys.MQTT)
	note, drops, err := s.redirectsQueue(ctx, old, c)
	if err != nil {
		return c, false, err
	}
	d.Note(change.Kind, change.Name, note)
	d.Note(change.Kind, change.Name, s.repeatsNote(ctx, old, c.Keys))
	fills, above, err := s.fillsQueue(ctx, change, c.Keys)
	change.DeletesMessages, change.Messages = drops || fills, above
	return c, changesTarget(c.KindName, change.Fields), err
}

// stageOf returns when the connector old, which may be nil, gets the keys next.
func stageOf(d *plan.Draft, change *types.Change, old *record, next *config.Connector) plan.Stage {
	if old == nil {
		return plan.StoreConnectors
	}
	was, err := old.definitionKeys()
	if err != nil {
		return plan.StoreConnectors
	}
	topics := func(c *config.Connector) plan.Topics {
		return plan.Topics{Filters: c.Filters(), Excluded: c.ExcludeTopics}
	}
	return d.StageOfTopics(plan.StoreConnectors, change, topics(was), topics(next))
}

// carryOut replaces old with r, whose connector is c. An adoption leaves the definition as it is, so that the connector goes on.
func (s *Service) carryOut(ctx context.Context, change *types.Change, old, r *record, c Connector, force bool) error {
	if fills, _, err := s.fillsQueue(ctx, change, c.Keys); err != nil {
		return err
	} else if fills && !force { // its messages have come since the plan
		return connector.Conflictf("with its new limits, the queue of connector %s would be full, and each new message would push out an old one: wait until they are written, or allow that with --force", r.name)
	}
	if _, drops, err := s.redirectsQueue(ctx, old, c); err != nil {
		return err
	} else if drops && !force {
		return connector.Conflictf("the new rules of connector %s may drop messages that are queued: wait until they are sent, or allow that with --force", r.name)
	}
	isAdoption := change.Action == types.ActionAdopt
	err := s.change(ctx, r.name, func(now *shoalpb.StoredConnector) (*shoalpb.StoredConnector, error) {
		if err := plan.CheckUnchanged(change, s.storedThing(now, true)); err != nil {
			return nil, err
		} else if !isAdoption {
			return s.protect(ctx, r)
		}
		adopted := proto.CloneOf(now)
		adopted.ManagedBy = r.managedBy
		return adopted, nil
	})
	if err == nil && !isAdoption {
		s.AwaitDefinition(ctx, r.name, c.Hash)
	}
	return err
}

// fillsQueue is BeginsToPushOut for the limits that a change gives to a connector. A new connector may find an orphaned queue.
func (s *Service) fillsQueue(ctx context.Context, change *types.Change, c *config.Connector) (fills bool, above uint64, err error) {
	isOfQueue := func(f types.FieldChange) bool {
		return strings.HasPrefix(f.Name, "max-queued-") || f.Name == "queue-overflow"
	}
	limits := s.QueueOf(c)
	if limits.Policy.KeepsOldest() || c.History != "" || !slices.ContainsFunc(change.Fields, isOfQueue) {
		return false, 0, nil
	}
	return s.BeginsToPushOut(ctx, c.Name, limits)
}

// checkHistory refuses a connector whose history, if it has one, will not exist. It notes the topics that this will not keep.
func (s *Service) checkHistory(ctx context.Context, d *plan.Draft, c *connector.Definition) error {
	if c.History == "" {
		return nil
	}
	kept, isDefined := definedTopics(d, c.History)
	if !isDefined {
		h, err := s.Node.FindHistory(ctx, c.History)
		if err != nil {
			return err
		} else if h == nil || slices.Contains(d.Deleted(types.KindHistory), c.History) {
			return connector.Invalidf("history: after this apply there is no history %s, so the connector would get no messages: correct the name, or define the history", c.History)
		}
		kept = h.State.Definition.Filters
	}
	noteUnkept(d, c.Name, connector.NoticesOfHistory(c.Topics, c.History, kept))
	return nil
}

// definedTopics returns the topics that the definitions give to a history.
func definedTopics(d *plan.Draft, history string) (topics []string, isDefined bool) {
	for _, h := range d.Definitions.Histories {
		if h.Name == history {
			return h.Row().Filters, true
		}
	}
	return nil, false
}

func noteUnkept(d *plan.Draft, name string, notices []target.Notice) {
	for _, n := range notices {
		d.Note(types.KindConnector, name, n.Text)
	}
}

// checkTargets connects to all targets at once.
func checkTargets(ctx context.Context, d *plan.Draft, list []Connector) {
	errs := make([]error, len(list))
	var checks sync.WaitGroup
	for i, c := range list {
		checks.Go(func() { errs[i] = checkTarget(ctx, c) })
	}
	checks.Wait()
	for i, err := range errs {
		if err != nil {
			d.Mistake(types.KindConnector, list[i].Name, "%v. Correct that, or skip this check with --no-check", err)
		}
	}
}

// planUndefined plans a stored connector that the definitions lack.
func (s *Service) planUndefined(ctx context.Context, d *plan.Draft, stored *shoalpb.StoredConnector) error {
	change := d.Compare(types.KindConnector, stored.Name, s.storedThing(stored, false), nil)
	if change == nil {
		return nil
	}
	step(d, plan.DeleteConnectors, change, func(ctx context.Context) error {
		_, err := s.remove(ctx, stored.Name, d.Force, func(now *shoalpb.StoredConnector) error {
			return plan.CheckUnchanged(change, s.storedThing(now, false))
		})
		return err
	})
	r, err := s.planRemoval(ctx, stored.Name)
	if r.endsQueue {
		noteRemoteQueue(d, stored.Name, bridgeOf(decode(stored, s.Keys.Load())), nil)
	}
	if change.DeletesMessages = r.needsForce(); change.DeletesMessages {
		change.Messages = r.Queued + r.SetAside
	} else if !r.endsQueue {
		d.Note(types.KindConnector, stored.Name, "only its definition in the cluster goes: a node's configuration has it too, so it stays with its messages")
	}
	return err
}

// checkReaders refuses to delete a history that a connector outside the definitions goes on reading. It notes the topics of
// such a connector that a history of the definitions will not keep.
func (s *Service) checkReaders(ctx context.Context, d *plan.Draft) error {
	histories, connectors := d.Deleted(types.KindHistory), d.Deleted(types.KindConnector)
	if len(histories)+len(d.Definitions.Histories) == 0 {
		return nil
	}
	page, err := s.List(ctx)
	if err == nil && len(page.Missing) > 0 {
		err = fmt.Errorf("read the connectors: %s has no leader", strings.Join(page.Missing, ", "))
	}
	for _, c := range page.Items {
		if d.IsDefined(types.KindConnector, c.Name) || slices.Contains(connectors, c.Name) || c.History == "" {
			continue
		}
		if kept, isDefined := definedTopics(d, c.History); isDefined {
			noteUnkept(d, c.Name, connector.NoticesOfHistory(c.Topics, c.History, kept))
		} else if slices.Contains(histories, c.History) {
			d.Mistake(types.KindHistory, c.History, "would be deleted, but connector %s reads it: keep it in the definitions, or remove that connector first", c.Name)
		}
	}
	return err
}

// Export implements plan.Kind. It leaves out a connector that nodes run from their files.
func (s *Service) Export(ctx context.Context, into *types.Definitions, selects func(managedBy string) bool) error {
	all, err := s.all(ctx)
	if err != nil || len(all.Connectors()) == 0 {
		return err
	}
	inFiles := s.InFiles(ctx)
	for _, stored := range all.Connectors() {
		r := decode(stored, s.Keys.Load())
		if r == nil || inFiles[r.name] != nil || !selects(r.managedBy) {
			continue
		}
		c, err := r.definitionKeys()
		if err != nil {
			return fmt.Errorf("read the definition of connector %s: %w", r.name, err)
		}
		into.Connectors = append(into.Connectors, types.ConnectorDefinition{Name: r.name, YAML: config.FormatConnector(c)})
	}
	return nil
}
