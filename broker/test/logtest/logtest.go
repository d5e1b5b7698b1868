// Package logtest has a Buffer that collects the output of a logger or a command, so that a test can search it.
package logtest

import (
	"strings"
	"sync"
)

// Buffer is a strings.Builder that one goroutine can write while another reads.
type Buffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *Buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// With returns the lines that have all of these parts.
func (b *Buffer) With(parts ...string) (found []string) {
	for line := range strings.Lines(b.String()) {
		has := true
		for _, part := range parts {
			has = has && strings.Contains(line, part)
		}
		if has {
			found = append(found, line)
		}
	}
	return found
}
