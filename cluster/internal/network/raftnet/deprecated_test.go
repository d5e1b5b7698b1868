package raftnet

import (
	"testing"

	"github.com/hashicorp/raft"
)

func TestConfirmedOfTransport(t *testing.T) {
	var transport Transport
	transport.recordAnswer("b/1", 7, 7, 100)
	if got := transport.Confirmed(7, []raft.ServerAddress{"a/1", "b/1", "c/1"}, "a/1"); got != 100 {
		t.Errorf("confirmed at %v, want the time at which the answered request was sent", got)
	}
}
