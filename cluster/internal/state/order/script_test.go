package order

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
)

var update = flag.Bool("update", false, "write the output of the scripts into them")

// TestScripts plays testdata/*.txt. A line that is not indented is an event, and the indented lines below it are its results.
// Messages are numbered from 1. The publisher is on node-a.
//
//	= title                       begins with a new connection
//	match t shard-1:0 node-b:1    sets the targets of a topic, with their QoS; member-2:1 and member-b:1 share a subscription
//	publish t qos1 retain pick=1  qos2 is that of a durable session; pick is the member that gets it, from 0
//	arrive log shard-1            the first message of a stream arrives and is answered: log, feed, forward or outbox
//	pubcomp 1                     the exchange of a QoS 2 message is over
//	owners, owners will, drained  the connection begins to wait for former owners, perhaps with a Will; they have drained
//	full shard-1, full            these shards have no disk space
//	sleep 10ms                    time passes
func TestScripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatal("no scripts:", err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			got := play(t, string(text))
			if *update {
				err = os.WriteFile(file, []byte(got), 0o644)
			} else if got != string(text) {
				t.Errorf("the script now reads:\n%s", got)
			}
			if err != nil {
				t.Fatal(err)
			}
		})
	}
}

// script is a world with the matches of its topics.
type script struct {
	*world
	t       *testing.T
	matches map[string]*directory.Targets
}

// play returns the script with the results of this run.
func play(t *testing.T, text string) string {
	var out strings.Builder
	var s script
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "\t") {
			continue
		}
		out.WriteString(line)
		switch words := strings.Fields(line); {
		case len(words) == 0 || words[0] == "#":
		case words[0] == "=":
			s = script{newWorld(), t, map[string]*directory.Targets{}}
			s.out = &out
		default:
			s.do(words[0], words[1:])
		}
	}
	return out.String()
}

func (s script) do(verb string, args []string) {
	switch verb {
	case "match":
		s.matches[args[0]] = parseTargets(args[1:]...)
	case "publish":
		kind, ok := map[string]Kind{"qos0": QoS0, "qos1": Acked, "qos2": DurableQoS2}[args[1]]
		if !ok || s.matches[args[0]] == nil {
			s.t.Fatalf("publish %v: unknown QoS or topic", args)
		}
		m := &message{Message: Message{Topic: args[0], Kind: kind, Retain: slices.Contains(args, "retain")}, targets: s.matches[args[0]]}
		if pick, ok := strings.CutPrefix(args[len(args)-1], "pick="); ok {
			m.pick = s.number(pick)
		}
		s.publish(m)
	case "arrive":
		i := slices.IndexFunc(s.queues, func(q *queue) bool { return q.kind == args[0] && q.to.String() == args[1] && len(q.list) > 0 })
		if i < 0 {
			s.printf("nothing is under way there")
			return
		}
		s.arrive(s.queues[i])
	case "pubcomp":
		s.tracker.Completed(uint16(s.number(args[0])))
		s.resume()
	case "owners":
		s.behindOwners, s.behindWill = true, slices.Contains(args, "will")
	case "drained":
		s.drain()
	case "full":
		s.fullDisks = nil
		for _, name := range args {
			s.fullDisks = append(s.fullDisks, uint32(s.number(strings.TrimPrefix(name, "shard-"))))
		}
		s.resume()
	case "sleep":
		d, err := time.ParseDuration(args[0])
		if err != nil {
			s.t.Fatal(err)
		}
		s.now += d
		s.resume()
	default:
		s.t.Fatalf("unknown event %q", verb)
	}
}

func (s script) number(text string) int {
	n, err := strconv.Atoi(text)
	if err != nil {
		s.t.Fatal(err)
	}
	return n
}

// parseTargets reads words such as shard-1:0, node-b:1 and member-2:1.
func parseTargets(words ...string) *directory.Targets {
	t := &directory.Targets{}
	for _, word := range words {
		kind, rest, _ := strings.Cut(word, "-")
		to, qos := directory.Source{Node: rest[:1]}, rest[2]-'0'
		if rest[0] <= '9' {
			to = directory.Source{Group: uint32(rest[0] - '0')}
		}
		switch kind {
		case "shard":
			t.Shards = append(t.Shards, directory.ShardTarget{Group: to.Group, QoS: qos})
		case "node":
			t.Nodes = append(t.Nodes, directory.NodeTarget{Node: to.Node, QoS: qos})
		case "member":
			if t.Shares == nil {
				t.Shares = make([]directory.ShareTargets, 1)
			}
			t.Shares[0].Candidates = append(t.Shares[0].Candidates, directory.ShareCandidate{Source: to, QoS: qos})
		default:
			panic("unknown target " + word)
		}
	}
	return t
}
