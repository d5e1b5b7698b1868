package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cluster/report"
)

const mostNodes, mostShards = 7, 6

// command runs an operator's command at any ready node. It ends when that node dies.
func (w *world) command(r *rand.Rand, what string, f func(context.Context, *process) error) error {
	p := pick(r, w.ready()...)
	if p == nil {
		return errors.New("no node is ready")
	}
	ctx, cancel := context.WithTimeout(p.Alive, time.Minute)
	defer cancel()
	w.Note("operator at %s: %s", p, what)
	err := f(ctx, p)
	if err = errors.Join(err, p.Alive.Err()); err != nil {
		w.Note("operator at %s: %s has failed: %v", p, what, err)
	}
	return err
}

func (w *world) operate(r *rand.Rand, command string, m *machine, force bool) error {
	return w.command(r, command+" "+m.Name, func(ctx context.Context, p *process) error {
		_, err := p.Node().Operate(ctx, command, m.Name, force)
		return err
	})
}

// insist repeats a command until it works, for about 5 minutes.
func (w *world) insist(command func() error) error {
	err := command()
	for wait := time.Second; err != nil && wait < 3*time.Minute; wait *= 2 {
		time.Sleep(wait)
		err = command()
	}
	return err
}

// undrain repeats the command until it has worked. It returns false if the node is no member any more.
func (w *world) undrain(r *rand.Rand, m *machine) (isMember bool) {
	err := w.insist(func() error {
		err := w.operate(r, "undrain", m, false)
		if isMember = err == nil || !strings.Contains(err.Error(), "there is no node"); !isMember {
			return nil
		}
		return err
	})
	if err != nil {
		w.Violate(healing, "", "undrain %s fails for minutes: %v", m, err)
	}
	return isMember
}

func addShards(w *world, r *rand.Rand, _ time.Duration) bool {
	err := w.command(r, "add a shard", func(ctx context.Context, p *process) error {
		shards := len(p.Node().Status().Placement)
		if shards >= mostShards {
			return errors.New("there are enough")
		}
		_, err := p.Node().AddShards(ctx, uint32(shards+1), false)
		return err
	})
	return err == nil
}

func setReplicas(w *world, r *rand.Rand, _ time.Duration) bool {
	n := pick[uint32](r, 3, 5)
	return nil == w.command(r, fmt.Sprint("replicas ", n), func(ctx context.Context, p *process) error {
		_, err := p.Node().SetReplicas(ctx, n)
		return err
	})
}

func drain(w *world, r *rand.Rand, span time.Duration) bool {
	if !w.members.TryLock() {
		return false
	}
	defer w.members.Unlock()
	m := pick(r, w.machines()...)
	err := w.operate(r, "drain", m, false)
	time.Sleep(span)
	w.undrain(r, m) // a command that has failed may have had its effect
	if oneIn(r, 2) {
		_ = w.operate(r, "rebalance", m, false) // the history has the error
	}
	return err == nil
}

func join(w *world, _ *rand.Rand, _ time.Duration) bool {
	if !w.members.TryLock() {
		return false
	}
	defer w.members.Unlock()
	if len(w.machines()) >= min(w.nodes+2, mostNodes) {
		return false
	}
	m := w.addMachine()
	defer m.power.Unlock()
	w.start(m)
	return true
}

// takeAway calls f with a machine of which can-lose says that the cluster can do without it.
func (w *world) takeAway(r *rand.Rand, f func(m *machine) bool) bool {
	if !w.members.TryLock() {
		return false
	}
	defer w.members.Unlock()
	m := pick(r, w.machines()...)
	if !m.power.TryLock() {
		return false
	}
	defer m.power.Unlock()
	err := w.command(r, "can-lose "+m.Name, func(ctx context.Context, p *process) error {
		loss, err := p.Node().CanLose(ctx, m.Name)
		if err == nil && !loss.Can {
			err = errors.New(strings.Join(loss.Reasons, "; "))
		}
		return err
	})
	return err == nil && m.process.Load() != nil && f(m)
}

// wipe replaces the disk of a node.
func wipe(w *world, r *rand.Rand, span time.Duration) bool {
	return w.takeAway(r, func(m *machine) bool {
		w.kill(m)
		w.wipe(m)
		time.Sleep(span)
		w.start(m)
		return true
	})
}

// remove takes a node out of the cluster, which may be dead by then. Later it joins again with an empty disk.
func remove(w *world, r *rand.Rand, span time.Duration) bool {
	return w.takeAway(r, func(m *machine) bool {
		if oneIn(r, 2) {
			w.kill(m)
		}
		isJoining := m.isJoining()
		if w.operate(r, "remove", m, true) != nil && w.undrain(r, m) {
			if m.process.Load() == nil {
				w.start(m)
			}
			return false
		}
		hasJoined := false // the removal may be over before an empty disk is admitted, which is then a new node
		err := until(5*time.Minute, func() error {
			if hasJoined = isJoining && m.isStaying(); hasJoined {
				return nil
			}
			return w.isForgotten(m)
		})
		if err != nil {
			w.Violate(healing, "", "5 minutes after the removal of %s, %v", m, err)
		}
		if err != nil || hasJoined {
			return false
		}
		w.stop(m)
		w.wipe(m)
		time.Sleep(span)
		w.start(m)
		return true
	})
}

// ownEntry returns what the process of a machine knows about itself as a member, with its present disk.
func (m *machine) ownEntry() (n report.NodeStatus, isMember bool) {
	if p := m.process.Load(); p != nil {
		s := p.Node().Status()
		if i := slices.IndexFunc(s.Nodes, func(n report.NodeStatus) bool { return n.Node == s.Node && n.Disk == s.Disk }); i >= 0 {
			return s.Nodes[i], true
		}
	}
	return n, false
}

// isJoining reports whether a machine runs with a disk that has not been admitted yet.
func (m *machine) isJoining() bool {
	_, isMember := m.ownEntry()
	return m.process.Load() != nil && !isMember
}

// isStaying reports whether a machine is a member that serves clients, and is not being removed.
func (m *machine) isStaying() bool {
	n, isMember := m.ownEntry()
	p := m.process.Load()
	return isMember && !n.Leaving && p != nil && p.Node().Ready() == nil
}

// isForgotten returns nil once the removal of a node is over.
func (w *world) isForgotten(m *machine) error {
	if p := m.process.Load(); p != nil && !p.Node().IsGone() {
		return errors.New("it has not been told")
	}
	ready := w.ready()
	for _, p := range ready {
		if slices.ContainsFunc(p.Node().Status().Nodes, func(n report.NodeStatus) bool { return n.Node == m.Name }) {
			return fmt.Errorf("%s still has it as a member", p)
		}
	}
	if len(ready) == 0 {
		return errors.New("no node is ready")
	}
	return nil
}

// backupFile is a backup, and when it was taken.
type backupFile struct {
	data         []byte
	began, ended time.Time
}

func takeBackup(w *world, r *rand.Rand, _ time.Duration) bool {
	var file bytes.Buffer
	began := time.Now()
	err := w.command(r, "backup", func(ctx context.Context, p *process) error {
		take := p.Node().Backups.TakeWithoutHistories
		if w.histories != nil && w.histories.areBackedUp {
			take = p.Node().Backups.Take
		}
		_, err := take(ctx, &file)
		return err
	})
	if err == nil {
		w.Note("the backup is complete")
		w.backup.Store(&backupFile{file.Bytes(), began, time.Now()})
	}
	return err == nil
}
