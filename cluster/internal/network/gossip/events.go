package gossip

import (
	"context"
	"slices"
	"sync"

	"github.com/hashicorp/memberlist"
)

// events are the event handlers for memberlist, which calls them while it holds its lock.
// They change the table, and then call OnChange, but not once Close was called: memberlist's
// timers may still fire after its Shutdown.
type events struct {
	table    *table
	onChange func()          // may be nil
	stop     context.Context // done once Close was called
	calls    sync.RWMutex    // held for reading while onChange runs
}

// NotifyJoin implements memberlist.EventDelegate.
func (e *events) NotifyJoin(n *memberlist.Node) {
	e.table.set(n)
	e.changed()
}

// NotifyUpdate implements memberlist.EventDelegate.
func (e *events) NotifyUpdate(n *memberlist.Node) {
	e.table.set(n)
	e.changed()
}

// NotifyLeave implements memberlist.EventDelegate.
func (e *events) NotifyLeave(n *memberlist.Node) {
	e.table.remove(n)
	e.changed()
}

func (e *events) changed() {
	e.calls.RLock()
	defer e.calls.RUnlock()
	if e.onChange != nil && e.stop.Err() == nil {
		e.onChange()
	}
}

// wait returns when the last call of onChange has returned. stop must be done.
func (e *events) wait() {
	e.calls.Lock()
	defer e.calls.Unlock()
}

// delegate gives this node's metadata to memberlist and ignores everything else.
type delegate struct{ table *table }

// NodeMeta implements memberlist.Delegate.
func (d delegate) NodeMeta(int) []byte {
	d.table.mu.Lock()
	defer d.table.mu.Unlock()
	return slices.Clone(d.table.encoded)
}

// NotifyMsg implements memberlist.Delegate.
func (delegate) NotifyMsg([]byte) {}

// GetBroadcasts implements memberlist.Delegate.
func (delegate) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState implements memberlist.Delegate.
func (delegate) LocalState(bool) []byte { return nil }

// MergeRemoteState implements memberlist.Delegate.
func (delegate) MergeRemoteState([]byte, bool) {}
