// Package missed has a bounded set of the topics or filters on which a node has missed messages. When the cluster has
// declared a node dead, shards and other nodes stop sending to it, and note here what they leave out. If the node was
// only cut off and comes back, it asks for these sets to learn which of its clients are affected. The package is pure.
package missed

import (
	"strings"

	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// maxBytes bounds a Set, and so an answer: some ten thousand names.
	maxBytes = 1 << 20
	// nameBytes is the overhead of a name.
	nameBytes = 24
)

// Set has Topic Names or Topic Filters. The zero value is empty and complete. It is not safe for concurrent use.
type Set struct {
	retained     map[string]bool // by name
	bytes        int
	isIncomplete bool
}

// Add adds a name. retained says that it stands for a retained message. A set that is full becomes incomplete.
func (s *Set) Add(name string, retained bool) {
	was, known := s.retained[name]
	if s.isIncomplete || known && (was || !retained) {
		return
	}
	if !known {
		s.bytes += nameBytes + len(name)
	}
	if s.bytes > maxBytes {
		s.AddUnknown()
		return
	}
	if s.retained == nil {
		s.retained = map[string]bool{}
	}
	s.retained[strings.Clone(name)] = retained
}

// AddUnknown makes the set incomplete: it may lack any name.
func (s *Set) AddUnknown() { *s = Set{isIncomplete: true} }

// Names returns the set for an answer, in no order. s may be nil.
func (s *Set) Names() *shoalpb.AbsenceNames {
	if s == nil {
		return &shoalpb.AbsenceNames{Complete: true}
	}
	names := &shoalpb.AbsenceNames{Complete: !s.isIncomplete}
	for name, retained := range s.retained {
		if retained {
			names.Retained = append(names.Retained, name)
		} else {
			names.Plain = append(names.Plain, name)
		}
	}
	return names
}

// Each visits names, which may be nil.
func Each(names *shoalpb.AbsenceNames, visit func(name string, retained bool)) {
	for _, name := range names.GetPlain() {
		visit(name, false)
	}
	for _, name := range names.GetRetained() {
		visit(name, true)
	}
}
