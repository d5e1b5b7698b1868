package sim

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

// history is what has happened in a run, and the promises that were broken. Safe for concurrent use.
type history struct {
	began time.Time

	mu         sync.Mutex
	events     []event
	violations []violation
	counts     map[string]int // what the run has done, for its summary
}

// event is one line of the history. Few are ever read, so it is formatted then.
type event struct {
	at     time.Time
	who    string // a client, nodeLog, or "" for the cluster
	format string
	args   []any
}

const nodeLog = "log"

// violation is a broken promise. at and clients say which part of the history explains it.
type violation struct {
	promise, text string
	at            time.Time
	clients       []string
}

// The promises, as violations name them.
const (
	noLoss      = "nothing acknowledged is lost"
	sessionKept = "a persistent session stays"
	exactlyOnce = "exactly once"
	visible     = "a subscription holds from its SUBACK"
	inOrder     = "order"
	register    = "retained messages"
	oneOwner    = "one connection for each client"
	wills       = "Wills"
	minority    = "a minority serves nobody"
	accounts    = "every loss is counted"
	readyIsAble = "ready means able"
	available   = "a majority serves"
	healing     = "the cluster heals"
	backups     = "backup and restore"
	protocol    = "MQTT"
	nodeRuns    = "a node does not fail"
)

func newHistory() *history { return &history{began: time.Now(), counts: map[string]int{}} }

func (h *history) add(who, format string, args ...any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.events = append(h.events, event{time.Now(), who, format, args})
}

// note records what happens to the cluster.
func (h *history) note(format string, args ...any) { h.add("", format, args...) }

func (h *history) count(what string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.counts[what]++
}

// violate records that a promise is broken now.
func (h *history) violate(promise, client, format string, args ...any) {
	h.violateAt(promise, time.Now(), []string{client}, format, args...)
}

func (h *history) violateAt(promise string, at time.Time, clients []string, format string, args ...any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	v := violation{promise, fmt.Sprintf(format, args...), at, clients}
	if h.violations = append(h.violations, v); len(h.violations) <= shownViolations {
		h.events = append(h.events, event{time.Now(), "", "VIOLATION (%s): %s", []any{promise, v.text}})
	}
}

func (h *history) hasFailed() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.violations) > 0
}

// clock returns a time as the history shows it: in seconds since the run began.
func (h *history) clock(t time.Time) string { return fmt.Sprintf("%.3f", t.Sub(h.began).Seconds()) }

// logWriter adds the log of a process to the history, while the process lives.
type logWriter struct {
	h     *history
	alive context.Context
}

func (w logWriter) Write(b []byte) (int, error) {
	if w.alive.Err() == nil {
		_, b, _ := bytes.Cut(b, []byte(" ")) // without the time
		w.h.add(nodeLog, "%s", string(bytes.TrimSpace(b)))
	}
	return len(b), nil
}

func (h *history) line(e event) string {
	return fmt.Sprintf("%9s  %-14s %s\n", h.clock(e.at), e.who, fmt.Sprintf(e.format, e.args...))
}

// How much a report shows: violations, and events of clients before and after the first one.
const shownViolations, shownBefore, shownAfter = 8, 15, 10

// report returns the violations, what happened to the cluster, and what the clients of the first
// violation did at its time. It is empty if there is no violation.
func (h *history) report() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.violations) == 0 {
		return ""
	}
	var b strings.Builder
	for _, v := range h.violations[:min(len(h.violations), shownViolations)] {
		fmt.Fprintf(&b, "violation at %s (%s): %s\n", h.clock(v.at), v.promise, v.text)
	}
	if more := len(h.violations) - shownViolations; more > 0 {
		fmt.Fprintf(&b, "and %d more\n", more)
	}
	first := h.violations[0]
	var concerned []int
	before := 0
	for i, e := range h.events {
		if e.who != "" && slices.Contains(first.clients, e.who) {
			if concerned = append(concerned, i); !e.at.After(first.at) {
				before++
			}
		}
	}
	concerned = concerned[max(0, before-shownBefore):min(len(concerned), before+shownAfter)]
	b.WriteString("\n")
	for i, e := range h.events {
		if e.who == "" && e.at.Before(first.at.Add(15*time.Second)) || slices.Contains(concerned, i) {
			b.WriteString(h.line(e))
		}
	}
	return b.String()
}

// save writes all events to a file: also every packet of the clients, and the logs of the nodes.
func (h *history) save(path string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	var b bytes.Buffer
	for _, e := range h.events {
		b.WriteString(h.line(e))
	}
	return os.WriteFile(path, b.Bytes(), 0o644)
}
