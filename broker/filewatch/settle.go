package filewatch

// maxUnsettledChecks is how many checks in a row may find changes before the files count as settled.
const maxUnsettledChecks = 5

// settling tells when files that were loaded have stopped changing. Watcher.checkMu guards it.
type settling struct {
	onSettled func() // nil for none
	checks    int    // number of checks since the first unsettled load, including that load's check; 0 for none
}

// OnSettled sets a function that is called after files were loaded again: by Look at once, and by Run
// at the next check that finds no change. It is for actions that cannot be undone, such as disconnecting the
// users that a file lacks, because an editor may pause in the middle of a file.
func (w *Watcher) OnSettled(f func()) {
	w.checkMu.Lock()
	defer w.checkMu.Unlock()
	w.settling.onSettled = f
}

// recordCheck is called after each check. stillWriting says that somebody may still be writing.
func (s *settling) recordCheck(loaded, stillWriting bool) {
	if loaded || s.checks > 0 {
		s.checks++
	}
	if s.checks == 0 || stillWriting && s.checks <= maxUnsettledChecks {
		return
	}
	if s.checks = 0; s.onSettled != nil {
		s.onSettled()
	}
}
