package scenario_test

import (
	"flag"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/internal/ordinary"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

var update = flag.Bool("update", false, "write the results of TestOrdinaryLoads into its table")

// runLoad also returns the metrics of the first node after the load.
func runLoad(t *testing.T, l ordinary.Load) (result ordinary.Result, metrics string) {
	worldtest.Run(t, func(t *testing.T) {
		o := servertest.Options{Founders: l.Nodes, Flags: []string{"--shards=2"}, Config: ordinary.ShoalConfig(l.Policy)}
		c := servertest.NewCluster(t, o).Start()
		c.AwaitLeaders()
		var err error
		result, err = l.Run(func(node int) (net.Conn, error) {
			return c.Clients.Dial(t.Context(), c.Machine(node).Host.Addr(servertest.MQTTPort))
		})
		if err != nil {
			t.Error(err)
		}
		_, metrics = c.Process(0).Get("/metrics")
	})
	return result, metrics
}

// TestOrdinaryLoads compares what becomes of each load with cmd/internal/ordinary/testdata/loads.txt.
func TestOrdinaryLoads(t *testing.T) {
	rows, err := ordinary.Rows()
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(ordinary.Table, "\n")
	for _, want := range rows {
		if testing.Short() && !want.IsShort {
			continue
		}
		t.Run(want.Name, func(t *testing.T) {
			result, _ := runLoad(t, want.Load)
			got := want.With(result)
			t.Logf("jobs %v in %v, readings %v in %v, publisher %v", result.Jobs, result.Jobs.Longest(), result.Readings, result.Readings.Longest(), result.PublisherWait)
			if lines[want.Line] = got.String(); !*update && !slices.Equal(got.Cells, want.Cells) {
				t.Errorf("got %v, want %v", got.Cells, want.Cells)
			}
		})
	}
	if *update {
		if err := os.WriteFile("../../../internal/ordinary/testdata/loads.txt", []byte(strings.Join(lines, "\n")), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// TestAcknowledgementsDuringBursts: the reader frees places in a full queue while a burst comes. Chance decides how many
// messages fit, so the table cannot have these loads. But each message must arrive, be refused, or be counted.
func TestAcknowledgementsDuringBursts(t *testing.T) {
	skipIfShort(t)
	const published = 2400
	for load, reason := range map[string]string{
		"persistent v5 same 300ms too-slow steady qos2 plain large drop-new":  "queue_full",
		"persistent v5-max same 50ms too-slow bursts qos1 plain small reject": "rejected",
	} {
		t.Run(load, func(t *testing.T) {
			l, err := ordinary.ParseLoad(load)
			if err != nil {
				t.Fatal(err)
			}
			result, metrics := runLoad(t, l)
			jobs, readings := result.Jobs, result.Readings
			if jobs.Arrived <= ordinary.QueueLimit || jobs.Arrived == published {
				t.Errorf("jobs %v: want a queue that overflows, and whose free places are taken again", jobs)
			}
			if l.Policy == "reject" && jobs.Arrived != jobs.Owed {
				t.Errorf("jobs %v: want all that were acknowledged", jobs)
			}
			for _, want := range []string{
				fmt.Sprintf(`shoal_shard_messages_dropped_total{group="shard-1",reason=%q} %d`, reason, published-jobs.Arrived),
				fmt.Sprintf(`shoal_messages_dropped_total{reason="output_full"} %d`, readings.Owed-readings.Arrived),
			} {
				if !strings.Contains(metrics, want+"\n") {
					t.Errorf("jobs %v, readings %v: the metrics lack %s", jobs, readings, want)
				}
			}
		})
	}
}

// TestMemberIsAsFastAsAPlainSubscriber: its window begins again after each pause, which costs it one exchange of a message.
func TestMemberIsAsFastAsAPlainSubscriber(t *testing.T) {
	skipIfShort(t)
	for load, exchange := range map[string]time.Duration{
		"v3 same 50ms prompt bursts qos1 alone small no-limit readers=1 bursts=4 burst=2000 every=2s":  55 * time.Millisecond,
		"v5 same 300ms prompt bursts qos2 alone small no-limit readers=1 bursts=4 burst=2000 every=8s": 605 * time.Millisecond,
		"v3 same 0ms side-by-side bursts qos1 alone small no-limit readers=1 bursts=1 burst=500":       0,
		"v5 same 50ms side-by-side bursts qos1 alone small no-limit readers=1 bursts=1 burst=500":      0,
	} {
		for plain, member := range map[string]string{"persistent": "members", "clean": "clean-members"} {
			t.Run(member+" "+load, func(t *testing.T) {
				waits := func(reader string) []time.Duration {
					l, err := ordinary.ParseLoad(reader + " " + load)
					if err != nil {
						t.Fatal(err)
					}
					result, _ := runLoad(t, l)
					return result.Jobs.Waits
				}
				p, m := waits(plain), waits(member)
				t.Logf("the member has its bursts after %v, and the plain subscriber after %v", m, p)
				for i := range p {
					if m[i] > max(p[i]*3/2, p[i]+exchange*11/10) {
						t.Errorf("the member is too slow with burst %d", i)
					}
				}
			})
		}
	}
}
