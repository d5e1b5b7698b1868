package watch

// settlePatience is how many checks in a row may find changes before the files count as settled.
const settlePatience = 5

// settling tells when files that were loaded have stopped changing. Watcher.looking guards it.
type settling struct {
	then   func() // nil for nobody
	checks int    // since the first load that is not settled, including its own; 0 for none
}

// OnSettled sets a function that is called after files were loaded again: by Look at once, and by Run
// at the next check that finds no change. It is for what cannot be undone, such as disconnecting the
// users that a file lacks, because an editor may pause in the middle of a file.
func (w *Watcher) OnSettled(f func()) {
	w.looking.Lock()
	defer w.looking.Unlock()
	w.settling.then = f
}

// note is called after each check. mayGoOn says that somebody may still be writing.
func (s *settling) note(loaded, mayGoOn bool) {
	if loaded || s.checks > 0 {
		s.checks++
	}
	if s.checks == 0 || mayGoOn && s.checks <= settlePatience {
		return
	}
	if s.checks = 0; s.then != nil {
		s.then()
	}
}
