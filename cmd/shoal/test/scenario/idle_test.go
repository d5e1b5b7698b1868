// With the race detector, the heap also has what package lockorder keeps for each goroutine that has run.

//go:build !race

package scenario_test

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"testing"

	"github.com/spf13/pflag"

	"github.com/shoalmq/shoal/broker/test/heaptest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/server"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestIdleConnections measures what a node has in memory for a connection that does nothing, for the table
// in docs/performance.md, and compares it with what the node says. Only real sockets show that.
//
//test:long
func TestIdleConnections(t *testing.T) {
	skipIfShort(t)
	for scheme, most := range map[string]int{"mqtt": 2000, "mqtts": 10000, "ws": 2800, "wss": 10500} {
		t.Run(scheme, func(t *testing.T) {
			if !heaptest.RanInChild(t) {
				measureIdle(t, scheme, most)
			}
		})
	}
}

func measureIdle(t *testing.T, scheme string, most int) {
	const count = 800
	cert, key := servertest.KeyPair(t, t.TempDir())
	s, err := server.Open(loadConfig("--data-dir="+t.TempDir(), "--shards=2", "--gossip-addr=127.0.0.1:0", "--rpc-addr=127.0.0.1:0", "--http-addr=off",
		"--mqtt-addr=off", "--"+scheme+"-addr=127.0.0.1:0", "--tls-cert="+cert, "--tls-key="+key), server.ProcessEnv(io.Discard))
	must(err)
	defer s.Close()
	servertest.Eventually(t, "ready", s.Ready)
	held := sum(heldBy(t, s))
	heap, stacks := heaptest.LiveAndStacks()
	clients := exec.Command(os.Args[0], idleClients, scheme+"://"+s.MQTTAddr(), fmt.Sprint(count))
	clients.Stderr = os.Stderr
	stdin, err := clients.StdinPipe()
	must(err)
	must(clients.Start())
	defer clients.Wait()
	defer stdin.Close()
	servertest.Eventually(t, "all connections are idle", func() error {
		if n, _ := s.Broker().Population(); n != count {
			return fmt.Errorf("%d are connected", n)
		}
		nowHeap, nowStacks := heaptest.LiveAndStacks()
		grown, says := (nowHeap-heap)/count, (sum(heldBy(t, s))-held)/count
		if grown > most || max(grown-says, says-grown) > grown/5 {
			return fmt.Errorf("%d bytes of heap for each, at most %d are right, and the node says %d", grown, most, says)
		}
		t.Logf("%d bytes of heap for each, the node says %d; %d of stack", grown, says, (nowStacks-stacks)/count)
		return nil
	})
}

func loadConfig(args ...string) *config.Config {
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	config.AddFlags(flags)
	must(flags.Parse(append(args, "--node-id=a")))
	c, err := config.Load(flags, nil)
	must(err)
	return c
}
