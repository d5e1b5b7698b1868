package leader

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file tells operators which queued messages no replica can read, and gives them up on request.

// missingLogInterval is how often the leader looks for missing messages that it has not logged.
const missingLogInterval = 10 * time.Second

// Missing is a run of queued messages whose files are damaged or missing on all replicas.
type Missing struct {
	Client   string
	Messages uint64
	// The files have messages that were queued between From and To. Since is when the damage was found.
	From, To, Since time.Time

	parts []raftgroup.BadPart
}

func (x *Missing) add(y Missing) {
	if x.Messages == 0 {
		x.Client, x.From, x.Since = y.Client, y.From, y.Since
	}
	x.Messages, x.To, x.parts = x.Messages+y.Messages, y.To, append(x.parts, y.parts...)
}

func (x *Missing) queueRange() *shoalpb.QueueRange {
	return &shoalpb.QueueRange{Messages: x.Messages, FromMs: x.From.UnixMilli(), ToMs: x.To.UnixMilli()}
}

// MissingOf returns the missing messages of a shard as far as a replica knows them, queue by queue and the oldest first.
func MissingOf(g Replica) []Missing { return badRuns(g, true) }

// BadPartsOf returns the bad files of a replica whose messages are still queued.
func BadPartsOf(g Replica) (parts []raftgroup.BadPart) {
	for _, x := range append(badRuns(g, true), badRuns(g, false)...) {
		parts = append(parts, x.parts...)
	}
	return parts
}

// badRuns returns the messages in a replica's bad files: in those that are lost, or in those that may be repaired.
func badRuns(g Replica, lost bool) (runs []Missing) {
	bad := slices.DeleteFunc(g.Parts.Status().Bad, func(p raftgroup.BadPart) bool { return p.Lost != lost })
	if len(bad) == 0 {
		return nil
	}
	clients, tails := map[uint64]string{}, map[uint64]shard.Tail{}
	g.Read(func(m *Machine) {
		for client, id := range m.Tails {
			clients[id] = client
			tails[id], _ = m.Tail(client)
		}
	})
	var last raftgroup.BadPart
	for _, p := range bad {
		t := tails[p.Spool]
		part := partAt(t.View, p.From)
		if part == nil { // it has left the queue since the last checkpoint
			continue
		}
		if p.Spool != last.Spool || p.From != last.To {
			runs = append(runs, Missing{})
		}
		last = p
		runs[len(runs)-1].add(Missing{
			Client: clients[p.Spool], Messages: part.To - max(part.From, t.Cursor), Since: p.Since, parts: []raftgroup.BadPart{p},
			From: time.UnixMicro(int64(part.MinWallUs)).UTC(), To: time.UnixMicro(int64(part.MaxWallUs)).UTC(),
		})
	}
	return runs
}

// sumOf joins the runs of a client.
func sumOf(runs []Missing, client string) (sum Missing) {
	for _, x := range runs {
		if x.Client == client {
			sum.add(x)
		}
	}
	return sum
}

// skip gives up the missing messages of a client.
func (s *ledShard) skip(ctx context.Context, client string, dryRun bool) (*shoalpb.QueueRange, error) {
	found := sumOf(MissingOf(s.replica), client)
	if waiting := sumOf(badRuns(s.replica, false), client); found.Messages == 0 && waiting.Messages > 0 {
		if away := waiting.parts[0].Away; len(away) > 0 {
			return nil, fmt.Errorf("nothing was skipped: %d messages cannot be read now, but may be intact on %s. Start or remove the nodes that are down",
				waiting.Messages, strings.Join(away, ", "))
		}
		return nil, errUndecided // the other replicas are being asked
	}
	if dryRun {
		return found.queueRange(), nil
	}
	for _, p := range found.parts {
		if err := s.changeQueue(ctx, client, &shoalpb.Proposal{Skip: &shoalpb.Skip{Spool: p.Spool, From: p.From}}); err != nil {
			return nil, err
		}
	}
	if sumOf(MissingOf(s.replica), client).Messages > 0 {
		return nil, errUndecided
	}
	return found.queueRange(), nil
}

// runMissingLog logs a line for each queue whose missing messages have changed.
func (l *Lead) runMissingLog(ctx context.Context) {
	var logged map[string]uint64
	task.Every(ctx, missingLogInterval, func() {
		runs, now := MissingOf(l.shard.replica), map[string]uint64{}
		for _, run := range runs {
			if now[run.Client] > 0 {
				continue
			}
			x := sumOf(runs, run.Client)
			if now[x.Client] = x.Messages; logged[x.Client] != x.Messages {
				l.shard.replica.Log().Error("queued messages are missing on all replicas, and delivery stops at them", "client", x.Client,
					"messages", x.Messages, "from", x.From, "to", x.To, "remedy", "put their files back, or give them up with shoal queue skip")
			}
		}
		logged = now
	})
}
