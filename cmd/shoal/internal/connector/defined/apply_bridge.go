package defined

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	targetkeys "github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/internal/plan"
	shoalpb "github.com/shoalmq/shoal/proto"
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
	switch {
	case was == nil || len(was.In) == 0 || was.CleanSession:
	case next == nil && was.ClientID != "":
		d.Note(types.KindConnector, name, "gives up its session at the other broker, so messages that wait for it there arrive only if another bridge gets its client-id")
	case next == nil || next.CleanSession || next.URL != was.URL || next.ClientID != was.ClientID:
		d.Note(types.KindConnector, name, "gives up its session at the other broker, so messages that wait for it there will not arrive")
	}
}

// outRoutes returns none for nil, or for a bridge that is not valid.
func outRoutes(b *targetkeys.MQTT) targetkeys.Routes {
	if b == nil {
		return nil
	}
	parsed, err := b.Parse()
	if err != nil {
		return nil
	}
	return parsed.Out
}

// redirectsQueue returns a note if queued messages will meet other rules, or another kind of target, than those for which they
// were queued. drops says that the new rules may drop some. old may be nil, because a new connector may find an orphaned queue.
func (s *Service) redirectsQueue(ctx context.Context, old *record, next Connector) (note string, drops bool, err error) {
	was, out := outRoutes(bridgeOf(old)), outRoutes(next.Keys.MQTT)
	drops = out.DropsMoreThan(was)
	isOtherKind := old != nil && kindOf(old) != next.KindName
	onlyAdds := len(out) >= len(was) && slices.Equal(out[:len(was)], was)
	if !drops && !isOtherKind && onlyAdds {
		return "", false, nil
	}
	status, err := s.planRemoval(ctx, next.Name) // for its fresh count
	switch {
	case err != nil || status.Queued == 0:
	case next.Bridge:
		note = fmt.Sprintf("the new rules of out also decide about the messages that are queued: %d. Those that no rule fits become dead letters", status.Queued)
	default:
		note = fmt.Sprintf("the new target also gets the messages that are queued: %d. Those that it cannot take become dead letters", status.Queued)
	}
	return note, drops && (status.Queued > 0 || !status.isCounted), err
}

// kindOf returns the key of the target of r, or "" if this node cannot read it.
func kindOf(r *record) (key string) {
	if c, err := r.definitionKeys(); err == nil {
		key, _, _ = c.Kind()
	}
	return key
}

// remoteSession is a session at another broker.
type remoteSession struct{ server, clientID string }

// sessionOf returns false for nil, and for a bridge whose Client Identifier is made of its name.
func sessionOf(b *targetkeys.MQTT) (_ remoteSession, ok bool) {
	if b == nil || b.ClientID == "" {
		return remoteSession{}, false
	}
	parsed, err := b.Parse()
	if err != nil {
		return remoteSession{}, false
	}
	return remoteSession{parsed.Servers[0].Addr + strings.TrimSuffix(parsed.Servers[0].Path, "/"), b.ClientID}, true
}

// remoteSessions has the names of bridges by their sessions: as the cluster has them, and as the definitions do.
type remoteSessions struct {
	stored  map[remoteSession][]string
	defined map[remoteSession]string
}

func (s *Service) remoteSessions(all []*shoalpb.StoredConnector) remoteSessions {
	found := remoteSessions{map[remoteSession][]string{}, map[remoteSession]string{}}
	for _, c := range all {
		if session, ok := sessionOf(bridgeOf(decode(c, s.Keys.Load()))); ok {
			found.stored[session] = append(found.stored[session], c.Name)
		}
	}
	return found
}

// check refuses a second bridge with the same session, which would take the messages of the first. That holds also if the plan
// deletes or changes the first, because both would run for a moment. b may be nil.
func (all remoteSessions) check(d *plan.Draft, name string, b *targetkeys.MQTT) {
	session, ok := sessionOf(b)
	if !ok {
		return
	}
	const taken = "mqtt: client-id: connector %s has it at the same broker, so they would take over each other's session: choose another"
	if first, isTaken := all.defined[session]; isTaken {
		d.Mistake(types.KindConnector, name, taken, first)
	} else if owners := all.stored[session]; len(owners) > 0 && !slices.Contains(owners, name) {
		d.Mistake(types.KindConnector, name, taken+". To replace %[1]s, keep its name, or remove it in one run and add this one in the next", owners[0])
	}
	all.defined[session] = name
}
