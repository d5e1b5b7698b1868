package connector

import (
	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/credential"
)

// watchFiles makes the connector connect again whenever the contents of its files change.
func (j *job) watchFiles() {
	j.watcher = filewatch.New(j.log)
	_ = j.watcher.Add("connector", j.Files, func() error {
		j.readFiles()
		return nil // the next connection reports a bad file
	})
	if j.checkedFiles = j.files.Load(); len(j.Files) > 0 {
		j.tasks.Run(j.watcher.Run)
	}
}

// readFiles returns the fingerprint of the connector's files, and wakes the session if that has changed.
func (j *job) readFiles() uint64 {
	j.filesMu.Lock()
	defer j.filesMu.Unlock()
	now := credential.Fingerprint(j.Files)
	if j.files.Swap(now) != now {
		j.mu.Lock()
		defer j.mu.Unlock()
		if j.session != nil {
			j.session.stateChanged.Set()
		}
	}
	return now
}

// ReloadFiles checks the files of all connectors now.
func (m *Manager) ReloadFiles() {
	for _, j := range m.currentJobs() {
		j.watcher.Look()
		j.readFiles() // a copy may have kept the size and the time
	}
}

// MustDisconnect reports whether the connection to the other system has to end: the connector is paused, or its files
// have changed since it connected. StateChanged signals both.
func (s *Session) MustDisconnect() bool { return s.paused.Load() || s.files != s.job.files.Load() }
