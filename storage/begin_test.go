package storage

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
)

func TestBeginStore(t *testing.T) { eachEngine(t, testBeginStore) }

func testBeginStore(t *testing.T) {
	hang := make(chan chan struct{}, 1)
	d := openDirWith(t, t.TempDir(), Options{BeforeSync: func(string) {
		select {
		case release := <-hang:
			<-release
		default:
		}
	}})
	l := openTestLog(t, d)
	g := l.Group(1)
	must(t, g.StoreLogs(entries(1, 2, 1, 50)))
	release, stopped := make(chan struct{}), make(chan struct{})
	hang <- release
	close(stopped)
	must(t, g.BeginStore(entries(3, 2, 1, 50)))

	var entry raft.Log
	if err := g.GetLog(4, &entry); err != nil || entry.Index != 4 || g.End() != 2 {
		t.Errorf("before the flush the log ends at %d, and has entry %d: %v", g.End(), entry.Index, err)
	}
	if err := g.GetLog(5, &entry); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("entry 5: %v", err)
	}
	if g.AwaitStored(stopped, 2) != nil || g.AwaitStored(stopped, 3) == nil {
		t.Error("before the flush, exactly the first two entries are durable")
	}
	close(release)
	must(t, g.SetUint64(keyCurrentTerm, 2))
	if err := g.AwaitStored(stopped, 4); err != nil || g.End() != 4 {
		t.Errorf("after a new term the log ends at %d: %v", g.End(), err)
	}

	must(t, g.BeginStore(entries(9, 1, 2, 50)))
	if err := g.AwaitStored(nil, 9); !errors.Is(err, ErrNotNext) {
		t.Errorf("an entry after a gap: %v", err)
	}
	if g.BeginStore(entries(5, 1, 2, 50)) == nil {
		t.Error("the log goes on after a failure")
	}
}
