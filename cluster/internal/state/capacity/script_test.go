package capacity

import (
	"cmp"
	"flag"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

var update = flag.Bool("update", false, "write the output of the scripts into them")

// TestScripts plays the scripts in testdata. Sizes are in kB, and rates in messages a second.
//
//	shards 2                          adds shards; each has a replica on every disk
//	disk a 1000                       sets the capacity of a node's disk
//	down a                            the node stops answering
//	queue app shard=1 owner=1         adds an offline session; also policy=block, size=10, and count=50 for a fleet
//	history h shard=1                 adds a history
//	publish app 40 percent=10         sets the rate, and what new messages take on disk
//	read app 40                       sets the rate
//	restore app 500                   adds messages from a backup
//	elect 1, silent 1                 a shard gets a new leader, or has none
//	stale 3                           leaders get old answers for so many seconds, unless they insist
//	run 10 every=5                    lets seconds pass, and shows the state in lines that begin with "=>"
//
// In any script, nothing may be evicted below the limit, without new messages or against its policy. The disks must not
// overflow, and proposals must end at rest.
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

// play returns the script with the output of this run.
func play(t *testing.T, script string) string {
	w := &world{t: t, disks: map[string]*modelDisk{}}
	var out strings.Builder
	for line := range strings.Lines(script) {
		if strings.HasPrefix(line, "=>") {
			continue
		}
		out.WriteString(line)
		if words := strings.Fields(line); len(words) > 0 && words[0] != "#" {
			w.do(command{t, words}, &out)
		}
	}
	w.checkRest()
	return out.String()
}

// command is a line of a script.
type command struct {
	t     *testing.T
	words []string
}

func (c command) number(text string) uint64 {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		c.t.Fatal(c.words, err)
	}
	return n
}

func (c command) arg(i int) uint64 { return c.number(c.words[i]) }

func (c command) text(key string) string {
	for _, word := range c.words {
		if value, ok := strings.CutPrefix(word, key+"="); ok {
			return value
		}
	}
	return ""
}

func (c command) option(key, otherwise string) uint64 {
	return c.number(cmp.Or(c.text(key), otherwise))
}

func (w *world) do(c command, out *strings.Builder) {
	switch verb, name := c.words[0], c.words[1]; verb {
	case "shards":
		for range c.arg(1) {
			w.shards = append(w.shards, &modelShard{w: w, group: uint32(len(w.shards) + 1), answers: map[uint32]*Report{}})
		}
	case "disk":
		w.disks[name], w.tolerated = &modelDisk{capacity: 1000 * c.arg(2)}, w.used()
	case "down":
		w.disks[name].last = w.measure(w.disks[name])
	case "queue", "history":
		w.queues = append(w.queues, &modelQueue{
			name: name, shard: w.shards[c.option("shard", "1")-1], owner: c.option("owner", "0"), isHistory: verb == "history", leftAt: w.now,
			policy: cmp.Or(c.text("policy"), "drop-oldest"), count: c.option("count", "1"), messageBytes: 1000 * c.option("size", "1"), percent: 100,
		})
	case "publish":
		w.queue(name).publish, w.queue(name).percent = c.arg(2), c.option("percent", "100")
	case "read":
		w.queue(name).read = c.arg(2)
	case "restore":
		q := w.queue(name)
		for range c.arg(2) {
			q.push()
		}
		q.shard.epoch, w.tolerated = q.shard.epoch+1, w.used()
	case "elect":
		s := w.shards[c.arg(1)-1]
		s.planner, s.answers, s.isSilent = Planner{}, map[uint32]*Report{}, false
	case "silent":
		s := w.shards[c.arg(1)-1]
		s.isSilent, s.silentSince = true, w.now
	case "stale":
		w.maxAge = time.Duration(c.arg(1)) * time.Second
	case "run":
		for i := range c.arg(1) {
			if w.second(); (i+1)%c.option("every", "1") == 0 {
				out.WriteString("=> " + w.String() + "\n")
			}
		}
	default:
		w.t.Fatal("unknown verb:", c.words)
	}
}
