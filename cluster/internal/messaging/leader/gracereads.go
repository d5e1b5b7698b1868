package leader

import (
	"sync"

	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/missed"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// graceReads remembers the filters whose retained messages were read while a process was in its grace. These reads have not
// waited for what that process had under way. Safe for concurrent use.
type graceReads struct {
	mu      sync.Mutex
	filters missed.Set
	// fence is the fence number at which they were read. Those up to forgotten are gone.
	fence, forgotten uint64
}

func (g *graceReads) add(fence uint64, filters []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if fence > g.fence {
		g.filters, g.fence, g.forgotten = missed.Set{}, fence, g.fence
	}
	for _, filter := range filters {
		g.filters.Add(filter, true)
	}
}

// ReadSince returns the filters that this node has read in graces, from a fence number on.
func (r *Registers) ReadSince(fence uint64) *shoalpb.AbsenceNames {
	g := &r.graceReads
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.fence < fence {
		return &shoalpb.AbsenceNames{Complete: true}
	}
	names := g.filters.Names()
	names.Complete = names.Complete && g.forgotten < fence
	return names
}

// noteWhile calls settle, which waits for retained publishes before filters are read. It calls it again if a process was
// fenced meanwhile. So a process that comes back has either been waited for, or learns of the filters.
func (r *Registers) noteWhile(filters []string, settle func() error) error {
	for before := ^uint64(0); ; {
		var fence uint64
		r.view.Read(func(d *routing.Machine) {
			if fence = d.FenceNumber(); fence != before && d.HasGraces() {
				r.graceReads.add(fence, filters)
			}
		})
		if fence == before {
			return nil
		}
		if err := settle(); err != nil {
			return err
		}
		before = fence
	}
}

// AcceptAbsence answers a process that has come back from a fence, for a shard that this node leads.
func (l *Leads) AcceptAbsence(r *shoalpb.AbsenceRequest) (reply *shoalpb.AbsenceReply) {
	lead := l.serving(r.Group)
	if lead == nil {
		return &shoalpb.AbsenceReply{NotLeader: true, Leader: l.config.Peers.Hint(r.Group)}
	}
	lead.shard.replica.Read(func(m *Machine) { reply = m.Skipped(r) })
	return reply
}
