package outbound

import (
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestSkippedBatchFreesItsNumbers: the next batch waits for the answer, and then takes them. A batch that a leader may have
// proposed keeps its numbers, or the group would take later commands for repeats.
func TestSkippedBatchFreesItsNumbers(t *testing.T) {
	s, answered := idleSource(), 0
	enqueue := func(optional bool) {
		s.Enqueue(&CommandQueue{}, &Command{Message: &shoalpb.Message{Topic: "t"}, Optional: optional, Done: func(uint64, *shoalpb.Answer, error) { answered++ }})
		s.Hurry()
	}
	expect := func(what string, first uint64, optional bool) {
		t.Helper()
		r, ok := s.Next()
		b := &shoalpb.Batch{}
		if !ok || b.UnmarshalVT(r.Batch) != nil || b.First != first || r.Optional != optional {
			t.Fatalf("%s: sent %t, begins at %d, optional %t", what, ok, b.First, r.GetOptional())
		}
	}
	skipped, committed := &shoalpb.AppendReply{Skipped: true}, &shoalpb.AppendReply{Answer: &shoalpb.BatchAnswer{}}

	enqueue(true)
	expect("a lone batch", 1, true)
	enqueue(true)
	if _, ok := s.Next(); ok {
		t.Fatal("a batch follows one that may be skipped")
	}
	if err := s.Take(skipped); err != nil || answered != 1 {
		t.Fatalf("%d commands are answered: %v", answered, err)
	}
	expect("after a skip", 1, true)

	s.Begin()
	expect("on a new stream", 1, false)
	if err := s.Take(skipped); err == nil || answered != 1 {
		t.Fatalf("a repeated batch is skipped: %d commands are answered", answered)
	}
	if err := s.Take(committed); err != nil {
		t.Fatal(err)
	}
	enqueue(true)
	enqueue(false)
	expect("beside another command", 2, false)
}
