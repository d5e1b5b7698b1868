package e2e

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// BenchmarkMeasureHistoryParts exports, replays and erases a tenth of SHOAL_MESSAGES readings on three nodes, and then all of them on
// three others. The erased sensor has a reading in each file of the history and of an offline client's queue, so all are rewritten.
func BenchmarkMeasureHistoryParts(b *testing.B) {
	total := numberFromEnv(b, "SHOAL_MESSAGES", 2_000_000)
	for _, stored := range []int{total / 10, total} {
		b.Run(fmt.Sprint(stored), func(b *testing.B) {
			c := newCluster(b, 3, 6).serve()
			c.awaitPreferredLeaders()
			n, s := c.nodes[0], newSensors(b, c, 1)
			n.shoal("history", "add", "plant", "--topic=plant/#", "--max-bytes=20GiB")
			c.read(b, "offline", sensorFilter, new(readingTally)).Close()
			s.sendUpTo(stored)
			s.settle()
			live, replayed := new(readingTally), new(readingTally)
			defer c.read(b, "live", "live", live).Close()
			defer c.read(b, "app", sensorFilter, replayed).Close()
			sensor, r, sent := openClient(b, c.options("sensor")), rand.New(rand.NewPCG(2, 2)), 0
			// measure runs a command beside 1,000 live readings a second, and returns its output.
			measure := func(name string, args ...string) *lineCounter {
				cmd, out := exec.Command(program, append(args, "--http-addr="+n.http)...), new(lineCounter)
				cmd.Stdout = out
				began, before, first, resident, done := time.Now(), c.processorTime(), sent, int64(0), make(chan error)
				var inCommand int64
				must(b, cmd.Start())
				go func() { done <- cmd.Wait() }()
				for ticks := time.Tick(10 * time.Millisecond); ; {
					select {
					case err := <-done:
						must(b, err)
						use := cmd.ProcessState
						b.Logf("%s: %v; processor time %v in the nodes and %v in the command; at most %d MiB resident in a node, and %d in the command", name,
							time.Since(began).Round(time.Millisecond), c.processorTime()-before, (use.UserTime() + use.SystemTime()).Round(time.Millisecond),
							resident>>20, inCommand>>20)
						return out
					case <-ticks:
					}
					for ; sent < first+int(time.Since(began).Milliseconds()); sent++ {
						must(b, sensor.Publish(b.Context(), &packet.Publish{Topic: []byte("live"), QoS: 1, Payload: reading(r, sent)}))
					}
					inCommand = max(inCommand, commandRSS(cmd.Process.Pid))
					for _, x := range c.nodes {
						resident = max(resident, rssBytes(b, x.pid()))
					}
				}
			}
			export := func(name string, want int, args ...string) {
				if rows := measure(name, append([]string{"history", "read", "plant", "-ocsv"}, args...)...).lines - 1; rows != want {
					b.Fatalf("%s has %d rows, want %d", name, rows, want)
				}
			}
			export("export", stored)
			export("export with two fields", stored, "--field=temperature", "--field=vibration")
			measure("replay", "history", "replay", "plant", "--since=1d", "--to=app")
			replayed.await(b, "the replay", stored)
			measure("erase", "erase", "plant/data/sensor-4711", "--force", "--wait")
			export("export of the rest", stored-stored/sensorCount)
			if doubled, _ := live.await(b, "the live reader", sent); doubled > 0 {
				b.Errorf("%d live readings have come twice", doubled)
			}
		})
	}
}

type lineCounter struct{ lines int }

func (c *lineCounter) Write(b []byte) (int, error) {
	c.lines += bytes.Count(b, []byte{'\n'})
	return len(b), nil
}
