package defined

import (
	"context"
	"fmt"
	"reflect"
	"slices"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	targetkeys "github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/internal/plan"
)

// This file says what a plan does to the messages that wait for a bridge, here and at the other broker.

// bridgeOf returns nil unless r, which may be nil, is a bridge that this node can read.
func bridgeOf(r *record) *targetkeys.MQTT {
	if r == nil {
		return nil
	}
	c, err := r.definitionKeys()
	if err != nil {
		return nil
	}
	return c.MQTT
}

// noteRemoteQueue warns if nobody will fetch what the other broker keeps for the bridge was. Both may be nil.
func noteRemoteQueue(d *plan.Draft, name string, was, next *targetkeys.MQTT) {
	if was != nil && len(was.In) > 0 && !was.CleanSession && (next == nil || next.CleanSession || next.URL != was.URL || next.ClientID != was.ClientID) {
		d.Note(types.KindConnector, name, "gives up its session at the other broker, so messages that wait for it there will not arrive")
	}
}

// checkOutRules warns if queued messages will meet other rules than those for which they were queued. Both bridges may be nil.
func (s *Service) checkOutRules(ctx context.Context, d *plan.Draft, change *types.Change, was, next *targetkeys.MQTT) error {
	if was == nil || next == nil || len(next.Out) >= len(was.Out) && reflect.DeepEqual(next.Out[:len(was.Out)], was.Out) {
		return nil
	}
	status, err := s.planRemoval(ctx, change.Name) // for its fresh count
	if err != nil || status.Queued == 0 {
		return err
	}
	d.Note(change.Kind, change.Name, fmt.Sprintf("the new rules of out also decide about the messages that are queued: %d. Those that no rule fits become dead letters", status.Queued))
	dropsMore := func(r targetkeys.Rule) bool {
		isOld := slices.ContainsFunc(was.Out, func(old targetkeys.Rule) bool { return reflect.DeepEqual(old, r) })
		return !isOld && (r.MaxAge != "" || r.WhileOffline != "" && r.WhileOffline != "queue")
	}
	change.DeletesMessages = change.DeletesMessages || slices.ContainsFunc(next.Out, dropsMore)
	return nil
}

// remoteSessions has the names of bridges by their broker and Client Identifier.
type remoteSessions map[[2]string]string

// check refuses a second bridge with the same session, which would take the messages of the first. b may be nil.
func (all remoteSessions) check(d *plan.Draft, name string, b *targetkeys.MQTT) {
	if b == nil || b.ClientID == "" {
		return
	}
	key := [2]string{b.URL, b.ClientID}
	if first, isTaken := all[key]; isTaken {
		d.Mistake(types.KindConnector, name, "mqtt: client-id: connector %s has it at the same broker, so they would take over each other's session: choose another", first)
	}
	all[key] = name
}
