package losses

import (
	"cmp"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/storage/durable"
)

// This file remembers which processes have ended with messages that were only in their memory.
//
// No counter can have such a loss, because it ends with the process. So each node keeps a file that says that it runs, and how
// many messages its clean sessions have. The next process makes a Crash of that. For a node that is down, or has lost its disk,
// the others report what they have heard last.

const (
	// CrashInterval is how often CrashRecord.Save is due. The checks of health have the same beat, so one count serves for all.
	CrashInterval = 10 * time.Second
	maxCountAge   = time.Second
	// A node keeps its latest maxCrashes for retention.
	maxCrashes     = 5
	crashRetention = 7 * 24 * time.Hour
)

// The values of Crash.How.
const (
	Crashed = "crashed"
	Stopped = "stopped"
	Down    = "down"
)

// Crash says that a node's process has ended, and with it the messages that its clean sessions had not acknowledged.
type Crash struct {
	Node string `json:"node"`
	// crashed: it was killed, or lost its power or its disk. stopped: it was shut down with such messages. down: it does not answer,
	// so it may have done either.
	How string `json:"how" jsonschema:"enum=crashed,enum=stopped,enum=down"`
	// Time is when it was last known to run. It ended within about 10 s after that.
	Time time.Time `json:"time"`
	// Messages is how many of QoS 1 and 2 it had then. More may have come before its end.
	Messages int `json:"messages"`
}

// CrashState is what a node tells the others.
type CrashState struct {
	// Created identifies its file, so it changes when the node has lost its disk.
	Created  time.Time
	Messages int
}

// crashFile is the content of the file.
type crashFile struct {
	CrashState
	// Time is when Messages changed.
	Time time.Time
	// How is what the next process is to report, "" for nothing.
	How     string  `json:",omitempty"`
	Crashes []Crash `json:",omitempty"`
}

// CrashRecord is what one node knows. Safe for concurrent use.
type CrashRecord struct {
	node, path string
	count      func() int
	log        *slog.Logger

	saving sync.Mutex // held while the file is written, which may take long; guards the next three
	// alive has the time at which the process last ran. It is never flushed, so that an idle node does not wear its disk.
	alive    *os.File
	saved    string
	hasError bool

	mu        sync.Mutex
	file      crashFile
	countedAt time.Time
	heard     map[string]hearing
}

type hearing struct {
	CrashState
	at time.Time
}

// OpenCrashRecord reads what the former process has left in a data directory, and notes that this one runs. count returns the messages
// that are only in memory.
func OpenCrashRecord(dataDir, node string, count func() int, log *slog.Logger) *CrashRecord {
	r := &CrashRecord{node: node, path: filepath.Join(dataDir, "crashes"), count: count, log: log, heard: map[string]hearing{}}
	text, _ := os.ReadFile(r.path)
	alivePath := filepath.Join(dataDir, "last-alive")
	if json.Unmarshal(text, &r.file) != nil {
		r.file = crashFile{CrashState: CrashState{Created: time.Now().UTC()}}
	} else if r.file.How != "" {
		stamp, _ := os.ReadFile(alivePath)
		alive, _ := time.Parse(time.RFC3339, string(stamp)) // a power cut may have damaged it
		r.add(Crash{Node: node, How: r.file.How, Time: slices.MaxFunc([]time.Time{r.file.Time, alive}, time.Time.Compare), Messages: r.file.Messages})
	}
	r.alive, _ = os.OpenFile(alivePath, os.O_CREATE|os.O_WRONLY, 0o600) // save reports the failure
	r.file.How, r.file.Time = Crashed, time.Now()
	r.Save()
	return r
}

// add needs mu.
func (r *CrashRecord) add(c Crash) {
	c.Time = c.Time.UTC().Truncate(time.Second)
	r.file.Crashes = append(r.file.Crashes[max(len(r.file.Crashes)+1-maxCrashes, 0):], c)
}

// State counts the messages, unless that has just been done.
func (r *CrashRecord) State() CrashState {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.countedAt) >= maxCountAge {
		r.recount()
	}
	return r.file.CrashState
}

// recount needs mu.
func (r *CrashRecord) recount() {
	r.countedAt = time.Now()
	if n := r.count(); n != r.file.Messages {
		r.file.Messages, r.file.Time = n, r.countedAt
	}
}

// Save brings the files up to date.
func (r *CrashRecord) Save() {
	r.State()
	r.save()
}

// Stop notes that the process ends in order. Call it before the connections are closed, and after the last Save.
func (r *CrashRecord) Stop() {
	r.mu.Lock()
	r.recount()
	if r.file.How = ""; r.file.Messages > 0 {
		r.file.How = Stopped
	}
	r.mu.Unlock()
	r.save()
	_ = r.alive.Close()
}

func (r *CrashRecord) save() {
	r.saving.Lock()
	defer r.saving.Unlock()
	r.mu.Lock()
	text, err := json.Marshal(r.file)
	r.mu.Unlock()
	if err == nil && string(text) != r.saved {
		err = durable.ReplaceFile(os.OpenFile, r.path, text)
	}
	if r.saved = ""; err == nil {
		_, err = r.alive.WriteAt([]byte(time.Now().UTC().Format(time.RFC3339)), 0)
	}
	if err == nil {
		r.saved = string(text)
	} else if !r.hasError {
		r.log.Warn("cannot save how many messages a crash would lose", "err", err)
	}
	r.hasError = err != nil
}

// Hear takes the states of the nodes that have answered, and the names of the other members. If a node has lost its file or was
// removed, it cannot report its own end, so this one does.
func (r *CrashRecord) Hear(states map[string]CrashState, absent []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for node, last := range r.heard {
		if slices.Contains(absent, node) || states[node].Created.Equal(last.Created) {
			continue
		}
		if delete(r.heard, node); last.Messages > 0 {
			r.add(Crash{Node: node, How: Crashed, Time: last.at, Messages: last.Messages})
		}
	}
	for node, s := range states {
		if node != r.node {
			r.heard[node] = hearing{s, time.Now()}
		}
	}
}

// Crashes returns those that this node keeps.
func (r *CrashRecord) Crashes() []Crash {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(r.file.Crashes), func(c Crash) bool { return time.Since(c.Time) > crashRetention })
}

// OfSilent describes a node that does not answer, and has been down for some time.
func (r *CrashRecord) OfSilent(node string, downFor time.Duration) Crash {
	r.mu.Lock()
	defer r.mu.Unlock()
	last, known := r.heard[node]
	if !known {
		last.at = time.Now().Add(-downFor)
	}
	return Crash{Node: node, How: Down, Time: last.at.UTC().Truncate(time.Second), Messages: last.Messages}
}

// MergeCrashes sorts the crashes that several nodes report, the oldest first, and keeps one of those that they have all heard of.
func MergeCrashes(list []Crash) []Crash {
	slices.SortFunc(list, func(a, b Crash) int { return cmp.Or(cmp.Compare(a.Node, b.Node), a.Time.Compare(b.Time)) })
	list = slices.CompactFunc(list, func(a, b Crash) bool {
		return a.Node == b.Node && a.How == b.How && a.Messages == b.Messages && a.Time.Sub(b.Time).Abs() < CrashInterval/2
	})
	slices.SortStableFunc(list, func(a, b Crash) int { return a.Time.Compare(b.Time) })
	return list
}
