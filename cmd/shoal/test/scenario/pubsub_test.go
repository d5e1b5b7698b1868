package scenario_test

import (
	"io"
	"strings"
	"sync"
	"testing"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
)

// What a durable subscriber has not acknowledged is there the next time: also
// after kill -9, for every version of the protocol. At QoS 2 nothing comes
// twice; at QoS 1 what was acknowledged just before the kill may.
func TestDurableSessionsThroughKillMinus9(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t)
		sub := func(version, qos string, more ...string) []string {
			return append([]string{"sub", "-V", version, "-i", "reader-" + version + "-" + qos, "-c", "-q", qos, "-t", "a/+", "-v"}, more...)
		}
		each := func(f func(version, qos string)) {
			var all sync.WaitGroup
			for _, version := range []string{"5", "311", "31"} {
				for _, qos := range []string{"1", "2"} {
					all.Go(func() { f(version, qos) })
				}
			}
			all.Wait()
		}
		each(func(version, qos string) {
			if _, err := shoal(p, sub(version, qos, "-E")...); err != nil {
				t.Errorf("V%s QoS %s subscribes: %v\n%s", version, qos, err, &p.Log)
			}
		})
		for _, m := range []string{"one\n", "\ntwo\nthree\n"} { // one of them empty
			if _, err := clitest.Run(p.Context(), rootCommand(), strings.NewReader(m), "pub", "-q", "2", "-t", "a/b", "-l"); err != nil {
				t.Fatalf("publish: %v\n%s", err, &p.Log)
			}
		}
		for round, want := range []string{"a/b one\na/b \n", "a/b two\na/b three\n"} {
			each(func(version, qos string) {
				got, err := shoal(p, sub(version, qos, "-C", "2")...)
				again := qos == "1" && strings.Count(got, "\n") == 2 && strings.Contains("a/b one\na/b \na/b two\na/b three\n", got)
				if err != nil || got != want && !again {
					t.Errorf("round %d, V%s QoS %s: got %q, %v, want %q", round, version, qos, got, err, want)
				}
			})
			p.Machine.Kill()
			p = restart(t, p)
		}
	})
}

func TestWhatCannotBePrintedIsNotAcknowledged(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t)
		for _, version := range []string{"5", "311"} {
			args := []string{"sub", "-V", version, "-i", "reader" + version, "-c", "-q", "1", "-t", "t/" + version}
			if _, err := shoal(p, append(args, "-E")...); err != nil {
				t.Fatal(err)
			}
			if _, err := shoal(p, "pub", "-q", "1", "-t", "t/"+version, "-m", "kept"); err != nil {
				t.Fatal(err)
			}
			root := rootCommand()
			root.SetArgs(append(args, "-C", "1"))
			r, w := io.Pipe()
			r.Close()
			root.SetOut(w)
			if err := root.ExecuteContext(p.Context()); err == nil {
				t.Errorf("V%s: no error", version)
			}
			if got, err := shoal(p, append(args, "-C", "1")...); got != "kept\n" {
				t.Errorf("V%s: got %q, %v", version, got, err)
			}
		}
	})
}
