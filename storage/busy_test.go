package storage

import (
	"runtime"
	"testing"
	"time"
)

// A disk that hangs fails nothing, but the log tells for how long it has been
// waiting, and goes on when the disk does.
func TestBusyTellsOfAHangingDisk(t *testing.T) { eachEngine(t, testBusyTellsOfAHangingDisk) }

func testBusyTellsOfAHangingDisk(t *testing.T) {
	hang := make(chan chan struct{}, 1)
	d := openDirWith(t, t.TempDir(), Options{BeforeSync: func(file string) {
		select {
		case release := <-hang:
			<-release
		default:
		}
	}})
	took := make(chan time.Duration, 100)
	l, err := d.OpenLog(LogOptions{Engine: testEngine, OnCommit: func(d time.Duration) { took <- d }})
	must(t, err)
	g := l.Group(1)
	must(t, g.StoreLogs(entries(1, 2, 1, 50)))
	<-took
	for l.Busy() != 0 { // the sweep after the commit is short
		runtime.Gosched()
	}
	release := make(chan struct{})
	hang <- release
	stored := make(chan error, 1)
	go func() { stored <- g.StoreLogs(entries(3, 2, 1, 50)) }()
	for l.Busy() < 50*time.Millisecond {
		select {
		case err := <-stored:
			t.Fatalf("stored on a disk that hangs: %v", err)
		case <-time.After(time.Millisecond):
		}
	}
	if last, _ := g.LastIndex(); last != 2 {
		t.Errorf("the log ends at %d", last)
	}
	close(release)
	must(t, <-stored)
	if d := <-took; d < 50*time.Millisecond {
		t.Errorf("the commit took %v", d)
	}
	for l.Busy() != 0 {
		runtime.Gosched()
	}
}

// hangingSweep is an engine on a disk that hangs when nobody waits.
type hangingSweep struct {
	engine
	release chan struct{}
}

func (e hangingSweep) sweep() bool {
	<-e.release
	return e.engine.sweep()
}

// TestBusyTellsOfAHangingSweep: a disk, or a file system that is frozen, may stop the committer between
// two commits. The next one waits then, without having begun.
func TestBusyTellsOfAHangingSweep(t *testing.T) {
	l := openTestLog(t, openDir(t, t.TempDir()))
	release := make(chan struct{})
	defer close(release)
	must(t, l.submit(&op{group: l.Group(1), edit: func(*head, *change) error {
		l.eng = hangingSweep{l.eng, release}
		return nil
	}}))
	for end := time.Now().Add(time.Minute); l.Busy() < 50*time.Millisecond; runtime.Gosched() {
		if time.Now().After(end) {
			t.Fatal("the log does not tell")
		}
	}
}
