package delivery

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// TestScripts plays testdata/*.txt. A line that is not indented is an event; the indented lines below it are the
// packets that follow from it, and then what Ready says. A '#' begins a comment.
//
//	connect [durable] [v3] [window=N] [max-window=N] [requested] [queue=N] [policy=NAME] [grows] [bytes-unset]
//	        [output=BYTES] [burst=BYTES] [max-packet=BYTES] [aliases=N] [sent-hi=N] [restored=N] [resumed]
//	set | clear  stalled gated short scarce subscribing watched reads-history    conditions of the Env
//	deny FILTER...                         the rules forbid these topics, and no others
//	sleep DURATION                         time passes, and Tick is called when it is due
//	written                                the client has read its output
//	resume                                 the gate may be open
//	describe TOPIC | sample | oversize | close [behind]
//
//	offer MESSAGE [share=NAME] [needs-room] [refused] [overlaps=N]    a live message for a transient session
//	entry MESSAGE [seq=N] [after=N] [age=DURATION] [share=NAME] [report] [released] [waiting=N] [of-history]
//	      [ordered] [at=MS]                              from the shard
//	sys FILTER TOPIC=VALUE...                            the values of $SYS for a new subscription
//	puback | pubrec | pubcomp  ID... [code=N]            the client answers
//	released SEQ                                         the shard has recorded a PUBREC
//	absent SEQ                                           the shard has no entry to send
//	join | leave SHARE, relieve SHARE limit=N
//	inspected [subscription=FILTER] [topic=TOPIC] [crowded] [others], retry    a queue that waits for the rules
//	history-room, history TOPIC... [qos=N]
//
//	hold FILTER...                                       the new filters of the next SUBSCRIBE; without it, nothing waits
//	subscribe FILTER [qos=N] [no-local] [no-retained] [prefetch], suback [failed], unsubscribe FILTER
//	probed [FILTER...] [failed]                          these filters have retained messages
//	page [TOPIC=VALUE...] [from=CLIENT] [expiry=DURATION] [size=BYTES] [more] [failed]    the answer to the last read
//
// A MESSAGE is TOPIC [qos=N] [retain] [value=TEXT] [size=BYTES] [expiry=DURATION] [from=CLIENT]. The client is "me". It
// reads its output at once, unless it is stalled.
//
// Each script is played twice, with and without the shortcuts that a holder may take, and must give the same results.
// After each event, every copy of a message must be accounted for.
func TestScripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatal("no scripts", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, takesShortcuts := range []bool{false, true} {
				play(t, file, strings.Split(string(text), "\n"), takesShortcuts)
			}
		})
	}
}

func play(t *testing.T, file string, lines []string, takesShortcuts bool) {
	p := &player{takesShortcuts: takesShortcuts}
	for i := 0; i < len(lines); {
		at, line := i, uncomment(lines[i])
		var want []string
		for i++; i < len(lines) && (strings.HasPrefix(lines[i], " ") || uncomment(lines[i]) == ""); i++ {
			if w := uncomment(lines[i]); w != "" {
				want = append(want, w)
			}
		}
		if line == "" {
			continue
		}
		got, err := p.step(line)
		if err != nil {
			t.Fatalf("%s:%d: %s (shortcuts: %v): %v", file, at+1, line, takesShortcuts, err)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("%s:%d: %s (shortcuts: %v)\n got %q\nwant %q", file, at+1, line, takesShortcuts, got, want)
		}
	}
}

func uncomment(line string) string {
	line, _, _ = strings.Cut(line, "#")
	return strings.TrimSpace(line)
}

// args are the words of a line behind the verb.
type args []string

func (a args) flag(name string) bool { return slices.Contains(a, name) }

func (a args) text(key string) string {
	for _, word := range a {
		if value, ok := strings.CutPrefix(word, key+"="); ok {
			return value
		}
	}
	return ""
}

func (a args) number(key string, otherwise int) int {
	if a.text(key) == "" {
		return otherwise
	}
	return int(must(strconv.ParseInt(a.text(key), 0, 64)))
}

func (a args) duration(key string) time.Duration {
	if a.text(key) == "" {
		return 0
	}
	return must(time.ParseDuration(a.text(key)))
}

// names returns the words without a value.
func (a args) names() []string {
	return slices.DeleteFunc(slices.Clone(a), func(word string) bool { return strings.Contains(word, "=") })
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(fmt.Sprint("bad script: ", err))
	}
	return value
}
