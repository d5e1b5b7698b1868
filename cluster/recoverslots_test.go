package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

// A logCut says where the copy of a group ends: before the first proposal that it accepts.
type logCut func(*shoalpb.Proposal) bool

// cutLog makes a copy older. A nil cut changes nothing.
func cutLog(log *storage.GroupLog, cut logCut) error {
	first, _ := log.FirstIndex()
	for index := first; cut != nil; index++ {
		l, e := &raft.Log{}, &shoalpb.Entry{}
		if err := log.GetLog(index, l); err != nil {
			return err
		}
		if l.Type != raft.LogCommand || e.UnmarshalVT(l.Data) != nil {
			continue
		}
		if slices.ContainsFunc(e.Proposals, cut) {
			return cutAfter(log, index-1)
		}
	}
	return nil
}

// TestRecoverInATransfer: the copies of the directory, of the shard that gives slots and of the one that gets them end at
// different steps of the first transfer. A session with its queue and a retained message of these slots are kept if any disk has them.
func TestRecoverInATransfer(t *testing.T) {
	skipIfShort(t)
	var client, topic string
	for i := 0; client == "" || topic == ""; i++ { // the last slots move first
		if name := fmt.Sprint("c", i); directory.Slot(name) == directory.Slots-1 {
			client = name
		} else if directory.RegisterSlot(name) == directory.Slots-2 {
			topic = name
		}
	}
	whole := t.TempDir()
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, 1)
		sub := newDevice(c, client)
		sub.subscribes("a", 1, "n1")
		sub.hangUp()
		n := c.node("n1")
		c.must(n.Publish(t.Context(), &shoalpb.Message{Topic: "a", Qos: 1, Payload: []byte("queued")}))
		c.must(n.Publish(t.Context(), retainedMessage(topic, 1, "kept")))
		begun := 0
		hold := func(ctx context.Context, _, what string) {
			if what == "begin" {
				if begun++; begun > 1 {
					<-ctx.Done()
				}
			}
		}
		c.net.onStep(hold)
		c.addShards(2)
		for group := uint32(1); group <= 2; group++ {
			eventually(t, "the transfer is over", func() (err error) {
				c.shard(group, func(m *shard.Machine) {
					if m.Moves() == 0 {
						err = errors.New("not yet")
					}
				})
				return err
			})
		}
		c.kill("n1")
		c.must(os.CopyFS(whole, os.DirFS(c.path("n1"))))
	})

	var (
		unadded   logCut = func(p *shoalpb.Proposal) bool { return p.AddShards != nil }
		undone    logCut = func(p *shoalpb.Proposal) bool { return p.Transfer.GetStep() == shoalpb.Transfer_STEP_DONE }
		unpaused  logCut = func(p *shoalpb.Proposal) bool { return p.Fence.GetPaused() > 0 }
		paused    logCut = func(p *shoalpb.Proposal) bool { return p.Fence.GetMoves() > 0 }
		atEnd     logCut = func(*shoalpb.Proposal) bool { return false }
		firstPage logCut = func(p *shoalpb.Proposal) bool { return p.Arrival.GetPage() == 2 }
	)
	for _, tc := range []struct {
		name                string
		directory, from, to logCut
		lost                uint32 // a shard that the disk does not have
		checkpoint          logCut // of the former shard
		older               bool   // another disk has a copy of the former shard from before the transfer
		incomplete          map[string]int
		gone                bool
	}{
		{name: "the directory is behind", directory: undone},
		{name: "the directory does not know the shard", directory: unadded},
		{name: "only the directory knows the end", from: paused, to: firstPage},
		{name: "only the former shard knows the end", directory: undone, to: firstPage},
		{name: "only the new shard knows the end", directory: unadded, from: unpaused},
		{name: "the new shard is behind", to: unpaused},
		{name: "the new shard is lost", lost: 2, checkpoint: unpaused},
		{name: "the new shard has got the copies", directory: undone, to: paused, checkpoint: atEnd, incomplete: map[string]int{"shard-1": 14, "shard-2": 2}},
		{name: "an older disk has them", lost: 2, checkpoint: atEnd, older: true},
		{name: "no disk has them", to: unpaused, checkpoint: atEnd, incomplete: map[string]int{"shard-2": 16}, gone: true},
	} {
		runCase(t, tc.name, func(t *testing.T) {
			c := newCluster(t, 1, 1)
			c.kill("n1")
			path, others := c.path("n1"), []string{}
			c.must(os.RemoveAll(path))
			c.must(os.CopyFS(path, os.DirFS(whole)))
			if tc.older {
				others = append(others, filepath.Join(c.dir, "older"))
				olderCopy(t, whole, others[0], unpaused)
			}
			edit(t, path, func(dir *storage.Dir, logs *storage.Log) error {
				err := errors.Join(cutLog(logs.Group(0), tc.directory), cutLog(logs.Group(1), tc.from), cutLog(logs.Group(2), tc.to))
				if tc.lost != 0 {
					err = errors.Join(err, logs.Group(tc.lost).Empty(), dir.RemoveState(tc.lost))
				}
				if tc.checkpoint != nil {
					err = errors.Join(err, writeCheckpoint(stoppedDisk{dir, logs}, tc.checkpoint))
				}
				return err
			})
			first, err := Recover(path, nil, others...)
			c.must(err)
			edit(t, path, func(dir *storage.Dir, _ *storage.Log) error { return dir.BeginRecovery(first.ClusterID, 2) }) // as if it had not ended
			r, err := Recover(path, nil, others...)
			c.must(err)
			if !maps.Equal(r.Incomplete, tc.incomplete) || len(r.Kept)+len(r.Lost) != 2 || (len(r.Lost) == 1) != (tc.lost != 0) {
				t.Errorf("recovered %+v", r)
			}
			n := c.start("n1")
			eventually(t, "n1 is ready", n.Ready)
			isOwner := func(s directory.ShardTarget) bool { return s.Group == n.view.ShardOf(client) }
			if !tc.gone && !slices.ContainsFunc(n.view.Routes.Match("a").Shards, isOwner) {
				t.Fatal("the node is ready, and messages would miss the session")
			}
			sub := newDevice(c, client)
			if tc.gone {
				sub.subscribes("a", 1, "n1")
				return
			}
			c.must(n.Publish(t.Context(), &shoalpb.Message{Topic: "a", Qos: 1, Payload: []byte("later")}))
			sub.gets("n1", "queued", "later")
			eventually(t, "the retained message is in its shard", func() (err error) {
				group := n.view.RegisterOf(topic)
				c.tick(group)
				c.shard(group, func(m *shard.Machine) {
					if paused, _ := m.Pause(); paused != 0 || !m.Retained().MayMatch(topic) {
						err = errors.New("it is not")
					}
				})
				return err
			})
		})
	}
}

// olderCopy makes the disk of another node with an older copy of the first shard.
func olderCopy(t *testing.T, from, to string, cut logCut) {
	t.Helper()
	edit(t, from, func(dir *storage.Dir, logs *storage.Log) error {
		d, err := openStoppedDisk(to, "n2", nil)
		if err != nil {
			return err
		}
		defer d.close()
		r := &recovery{log: slog.New(slog.DiscardHandler), stoppedDisk: d}
		err = errors.Join(d.dir.SetBirth(dir.Identity().ClusterID, 1), r.copyFrom(stoppedDisk{dir, logs}, 1), cutLog(d.logs.Group(1), cut))
		_, _, made := d.ends(1) // the state file
		return errors.Join(err, made)
	})
}

// writeCheckpoint writes one of the first shard, so that no earlier state can be read.
func writeCheckpoint(d stoppedDisk, cut logCut) error {
	m, ended := shard.New(shard.Config{Group: 1, Life: 1, SlotOf: directory.Slot}), false
	return d.replay(1, m.Restore, func(index uint64, e *shoalpb.Entry) (err error) {
		if ended = ended || slices.ContainsFunc(e.Proposals, cut); !ended {
			_, err = m.Apply(index, e, nil)
		}
		return err
	}, func(state *storage.StateFile) error {
		var last raft.Log
		if err := d.logs.Group(1).GetLog(m.Applied(), &last); err != nil {
			return err
		}
		servers := raft.Configuration{Servers: raftgroup.Voters([]string{"n1/" + d.dir.Identity().DiskID})}
		marker := storage.Marker{Index: last.Index, Term: last.Term, Configuration: servers, ConfigurationIndex: 1}
		return state.Checkpoint(marker, func(rows storage.Rows) error { return m.Freeze().Write(rows, func(f func()) { f() }) })
	})
}
