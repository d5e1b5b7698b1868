package e2e

import (
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/test/logtest"
)

// TestPubAndSubOutliveTheirNode kills the node to which shoal pub and shoal sub are connected, and
// then the one to which sub has gone. At QoS 2 each line arrives once, and in order.
func TestPubAndSubOutliveTheirNode(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := newCluster(t, 3, 6).serve()
	const lines = 3000
	run := func(args string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), program, strings.Fields(args)...)
		cmd.Args = append(cmd.Args, "-h", strings.Join(c.addrs(), ","), "-q", "2", "-t", "lines")
		return cmd
	}
	must(t, run("sub -i reader -c -E").Run())
	sub, pub := run(fmt.Sprint("sub -i reader -c -C ", lines)), run("pub -l")
	var got, notes logtest.Buffer
	sub.Stdout, sub.Stderr, pub.Stderr = &got, &notes, io.Discard
	in, err := pub.StdinPipe()
	must(t, err)
	must(t, sub.Start())
	must(t, pub.Start())

	// kill kills the node of sub, and waits until sub is connected to another one.
	kill := func() {
		before := len(notes.String())
		c.home("reader").kill()
		eventually(t, "sub is connected to another node", func() error {
			if now := notes.String()[before:]; !strings.Contains(now, "connected to ") {
				return errors.New(now)
			}
			return nil
		})
	}
	want := ""
	for i := range lines {
		switch i {
		case lines / 3:
			eventually(t, "the first lines have arrived", func() error {
				if got.String() == "" {
					return errors.New("none has")
				}
				return nil
			})
			kill()
		case 2 * lines / 3:
			c.serve()
			kill()
		}
		line := fmt.Sprintln(i)
		want += line
		_, err := io.WriteString(in, line)
		must(t, err)
	}
	must(t, in.Close())
	must(t, pub.Wait())
	must(t, sub.Wait())
	if got.String() != want {
		t.Errorf("got %d lines of %d, or in another order", strings.Count(got.String(), "\n"), lines)
	}
}
