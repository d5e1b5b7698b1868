package servertest

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// The promises that clients check, as violations name them.
const (
	NoLoss      = "nothing acknowledged is lost"
	SessionKept = "a persistent session stays"
	ExactlyOnce = "exactly once"
	InOrder     = "order"
	Register    = "retained messages"
	Wills       = "Wills"
	ReadyIsAble = "ready means able"
	Protocol    = "MQTT"
)

// How much a report shows: violations, and events of clients before and after the first one.
const shownViolations, shownBefore, shownAfter = 8, 15, 10

// History is what has happened in a run, and the promises that were broken. Safe for concurrent use.
type History struct {
	began time.Time
	out   io.Writer

	mu         sync.Mutex
	events     []event
	violations []violation
	counts     map[string]int
}

// event is one line of the history.
type event struct {
	at   time.Time
	who  string // a client, nodeLog, or "" for the cluster
	line string
}

const nodeLog = "log"

// violation is a broken promise. at and clients say which part of the history explains it.
type violation struct {
	promise, text string
	at            time.Time
	clients       []string
}

// NewHistory returns a history that writes each event to out at once, so that a panic loses none. If out is nil,
// the history leaves out the packets of messages, and so can take millions of them.
func NewHistory(out io.Writer) *History {
	return &History{began: time.Now(), out: out, counts: map[string]int{}}
}

// Record adds an event of a client.
func (h *History) Record(client, format string, args ...any) {
	now := time.Now()
	line := fmt.Sprintf("%9s  %-14s %s\n", h.Clock(now), client, fmt.Sprintf(format, args...))
	h.mu.Lock()
	defer h.mu.Unlock()
	h.events = append(h.events, event{now, client, line})
	if h.out != nil {
		_, _ = io.WriteString(h.out, line) // Report does not need it
	}
}

// Note adds an event of the cluster.
func (h *History) Note(format string, args ...any) { h.Record("", format, args...) }

// Log adds a line of a node's log.
func (h *History) Log(line []byte) { h.Record(nodeLog, "%s", strings.TrimSpace(string(line))) }

// HasLogged reports whether a node has logged a text.
func (h *History) HasLogged(text string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.ContainsFunc(h.events, func(e event) bool { return e.who == nodeLog && strings.Contains(e.line, text) })
}

// Count counts something for the summary.
func (h *History) Count(what string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.counts[what]++
}

// Counted returns how often something was counted.
func (h *History) Counted(what string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.counts[what]
}

// Summary returns the duration and the counts in one line.
func (h *History) Summary() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	summary := fmt.Sprintf("%.0f s", time.Since(h.began).Seconds())
	for _, what := range slices.Sorted(maps.Keys(h.counts)) {
		summary += fmt.Sprintf(", %d %s", h.counts[what], what)
	}
	return summary
}

// Violate records that a promise is broken now. client may be empty.
func (h *History) Violate(promise, client, format string, args ...any) {
	h.ViolateAt(promise, time.Now(), []string{client}, format, args...)
}

// ViolateAt records a broken promise that the events of some clients around a time explain.
func (h *History) ViolateAt(promise string, at time.Time, clients []string, format string, args ...any) {
	v := violation{promise, fmt.Sprintf(format, args...), at, clients}
	h.mu.Lock()
	h.violations = append(h.violations, v)
	isShown := len(h.violations) <= shownViolations
	h.mu.Unlock()
	if isShown {
		h.Note("VIOLATION (%s): %s", promise, v.text)
	}
}

// HasFailed reports whether a promise is broken.
func (h *History) HasFailed() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.violations) > 0
}

// Clock returns a time as the history shows it: in seconds since the run began.
func (h *History) Clock(t time.Time) string { return fmt.Sprintf("%.3f", t.Sub(h.began).Seconds()) }

// Report returns the violations, what happened to the cluster, and what the clients of the first
// violation did at its time. It is empty if there is no violation.
func (h *History) Report() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.violations) == 0 {
		return ""
	}
	var b strings.Builder
	for _, v := range h.violations[:min(len(h.violations), shownViolations)] {
		fmt.Fprintf(&b, "violation at %s (%s): %s\n", h.Clock(v.at), v.promise, v.text)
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
			b.WriteString(e.line)
		}
	}
	return b.String()
}
