package raftnet

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
)

// slowCopy is a copy of a large state: it is made when it is read for the first time.
type slowCopy struct {
	io.Reader
	made bool
	sent *sentMessages
	t    *testing.T
}

func (c *slowCopy) Read(b []byte) (int, error) {
	if !c.made {
		c.made = true
		if c.sent.count > 0 {
			c.t.Error("the receiver's raft waits while the copy is made")
		}
		time.Sleep(10 * chunkTimeout)
	}
	return c.Reader.Read(b)
}

// sentMessages is a stream that counts what is sent.
type sentMessages struct {
	grpc.ClientStream
	count int
}

func (s *sentMessages) SendMsg(any) error {
	s.count++
	return nil
}

func (s *sentMessages) CloseSend() error { return nil }

// TestSlowCopy: copying a state of some gigabytes takes longer than a transfer may make no progress. The
// transfer does not time out while the copy is being made.
func TestSlowCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := &sentMessages{}
		s := &stream{ClientStream: out}
		late := false
		timer := time.AfterFunc(chunkTimeout, func() { late = true })
		defer timer.Stop()
		data := strings.Repeat("x", snapshotChunkBytes+1)
		if err := s.sendSnapshot(&frame{}, &slowCopy{Reader: strings.NewReader(data), sent: out, t: t}, timer); err != nil {
			t.Fatal(err)
		}
		if synctest.Wait(); late || out.count != 3 {
			t.Errorf("%d messages were sent, given up: %t", out.count, late)
		}
	})
}
