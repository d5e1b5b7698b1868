package raftgroup

import (
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// late is a reader that waits after the first byte until it is ready. With the first byte the receiver
// hears of the snapshot.
type late struct {
	io.Reader
	begun bool
	ready chan struct{}
}

func newLate(r io.Reader) *late {
	return &late{Reader: r, ready: make(chan struct{})}
}

func (l *late) Read(b []byte) (int, error) {
	if !l.begun {
		l.begun = true
		return l.Reader.Read(b[:1])
	}
	<-l.ready
	return l.Reader.Read(b)
}

// install sends the leader's last checkpoint to another server, as its raft does.
func install(t *testing.T, from, to *server, name string, data func(io.Reader) io.Reader) chan error {
	t.Helper()
	store := from.State().SnapshotStore()
	list, err := store.List()
	if err != nil || len(list) != 1 {
		t.Fatal(list, err)
	}
	meta, r, err := store.Open(list[0].ID)
	if err != nil {
		t.Fatal(err)
	}
	self := []byte(from.cfg.Self)
	req := &raft.InstallSnapshotRequest{
		RPCHeader:       raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: self, Addr: self},
		SnapshotVersion: meta.Version, Term: from.instance.Load().CurrentTerm(), Leader: self,
		LastLogIndex: meta.Index, LastLogTerm: meta.Term,
		Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex, Size: meta.Size,
	}
	done, body := make(chan error, 1), data(r)
	go func() {
		defer r.Close()
		done <- from.mux.Group(1).InstallSnapshot("", raft.ServerAddress(name+"/d"), req, &raft.InstallSnapshotResponse{}, body)
	}()
	return done
}

// awaitInstall returns when raft's main loop receives a snapshot.
func (s *server) awaitInstall() {
	for !s.instance.Load().transport.Installing() {
		time.Sleep(time.Millisecond)
	}
}

func (g *group) follower() (name string, s *server) {
	l := g.leader()
	for name, s := range g.servers {
		if s != l {
			return name, s
		}
	}
	g.t.Fatal("no follower")
	return "", nil
}

// One goroutine writes the checkpoints of all groups. It must not wait until a replica has received
// its leader's snapshot, which may take minutes.
func TestCheckpointDuringInstall(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a", "b")
		g.commit(1)
		g.expect(1)
		if err := g.leader().Checkpoints.Write(); err != nil {
			t.Fatal(err)
		}
		name, f := g.follower()
		var l *late
		done := install(t, g.leader(), f, name, func(r io.Reader) io.Reader { l = newLate(r); return l })
		f.awaitInstall()
		written := make(chan error, 1)
		go func() { written <- f.Checkpoints.Write() }()
		select {
		case err := <-written:
			t.Log(err)
		case <-time.After(30 * time.Second):
			t.Error("the checkpoint waits for the install")
		}
		close(l.ready)
		t.Log(<-done)
	})
}

// A snapshot that is older than what a replica has applied sets the replica back. A checkpoint of the
// newer state that has begun before must not be written after it: raft would go on after it, and the
// replica would miss the entries between the two.
func TestCheckpointAcrossInstall(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a", "b")
		g.commit(1)
		g.expect(1)
		if err := g.leader().Checkpoints.Write(); err != nil {
			t.Fatal(err)
		}
		g.commit(2)
		g.expect(1, 2)
		name, f := g.follower()
		var l *late
		done := install(t, g.leader(), f, name, func(r io.Reader) io.Reader { l = newLate(r); return l })
		f.awaitInstall()
		written := make(chan error, 1)
		go func() { written <- f.instance.Load().Snapshot().Error() }()
		time.Sleep(100 * time.Millisecond)
		close(l.ready)
		t.Log("install:", <-done, "checkpoint:", <-written)
		g.commit(3)
		g.expect(1, 2, 3)
	})
}

// A replica that cannot read the state that it has received takes nothing more from its leader. So its node
// must stop, as if it had found that at its start.
func TestUnreadableInstall(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a", "b")
		g.commit(1)
		g.expect(1)
		if err := g.leader().Checkpoints.Write(); err != nil {
			t.Fatal(err)
		}
		name, f := g.follower()
		g.fatal = make(chan error, 1)
		f.Hold(func(m *numbers) { m.unreadable = true })
		t.Log(<-install(t, g.leader(), f, name, func(r io.Reader) io.Reader { return r }))
		select {
		case err := <-g.fatal:
			t.Log(err)
		case <-time.After(patience):
			t.Error("the node goes on without this replica")
		}
	})
}
