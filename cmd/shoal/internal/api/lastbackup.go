package api

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/storage/durable"
)

// This file remembers when the cluster's last whole backup was taken.
//
// The node to which a backup is confirmed notes its time, and the others learn it from their checks of the cluster's health. Each
// keeps it in its data directory. So it outlasts restarts and the loss of nodes, and needs no entry in a log.

// maxBackupAhead is how far a time may lie in the future. A later one is that of a wrong clock, and would hide all true ones.
const maxBackupAhead = time.Minute

// LastBackup is this node's copy of the time. Safe for concurrent use.
type LastBackup struct {
	path string
	log  *slog.Logger

	saving sync.Mutex // held while the file is written, which may take long
	mu     sync.Mutex
	at     time.Time
}

// OpenLastBackup reads the time from a data directory. If the file is missing or damaged, the other nodes bring it back.
func OpenLastBackup(dataDir string, log *slog.Logger) *LastBackup {
	r := &LastBackup{path: filepath.Join(dataDir, "last-backup"), log: log}
	text, _ := os.ReadFile(r.path)
	r.at, _ = time.Parse(time.RFC3339, strings.TrimSpace(string(text)))
	return r
}

// Time returns the zero time if no backup is known.
func (r *LastBackup) Time() time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Until(r.at) > maxBackupAhead {
		return time.Time{}
	}
	return r.at
}

// Note records a backup, unless a later one is known.
func (r *LastBackup) Note(at time.Time) {
	if at = at.UTC().Truncate(time.Second); !at.After(r.Time()) || time.Until(at) > maxBackupAhead {
		return
	}
	r.mu.Lock()
	r.at = at
	r.mu.Unlock()
	r.saving.Lock()
	defer r.saving.Unlock()
	if err := durable.ReplaceFile(os.OpenFile, r.path, []byte(r.Time().Format(time.RFC3339)+"\n")); err != nil {
		r.log.Warn("cannot save the time of the last backup", "err", err)
	}
}

// Metric returns the gauge with the time.
func (r *LastBackup) Metric() prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "shoal_backup_last_timestamp_seconds", Help: "When the cluster's last whole backup was taken, in seconds since 1970; 0 if none is known.",
	}, func() float64 { return float64(max(r.Time().Unix(), 0)) })
}
