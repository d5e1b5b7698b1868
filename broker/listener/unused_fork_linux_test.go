package listener

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"sync"
	"testing"
)

// TestUnusedPortWhileProgramsStart: a child has copies of all sockets until it runs its program, also of the one that tried the port.
func TestUnusedPortWhileProgramsStart(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	var starting sync.WaitGroup
	defer starting.Wait()
	defer stop()
	for range 4 {
		starting.Go(func() {
			for ctx.Err() == nil {
				_ = exec.Command("/bin/true").Run() // there is a child even if the program is missing
			}
		})
	}
	for range 300 {
		port, err := UnusedPort()
		if err != nil {
			t.Fatal(err)
		}
		l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
		if err != nil {
			t.Fatal(err)
		}
		l.Close()
	}
}
