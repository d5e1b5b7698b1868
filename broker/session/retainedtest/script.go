package retainedtest

import (
	"embed"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
)

//go:embed testdata/*.txt
var scripts embed.FS

// Connect returns a new session whose queue holds at most queueLimit messages.
type Connect func(t *testing.T, queueLimit int) Session

// Run plays all scripts with one kind of session. Each script is a subtest.
func Run(t *testing.T, kind Kind, connect Connect) {
	files, err := scripts.ReadDir("testdata")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(file.Name(), ".txt"), func(t *testing.T) {
			text, err := scripts.ReadFile(path.Join("testdata", file.Name()))
			if err != nil {
				t.Fatal(err)
			}
			cases, err := parse(string(text), kind)
			if err != nil {
				t.Fatalf("%s: %v", file.Name(), err)
			}
			for _, steps := range cases {
				if err := runCase(steps, func(queueLimit int) Session { return connect(t, queueLimit) }); err != nil {
					t.Errorf("%s: %v", file.Name(), err)
				}
			}
		})
	}
}

// step is an event, and the messages that it must bring.
type step struct {
	line int
	text string
	want []string
}

// parse returns the cases of a script for one kind of session. The first step of each is connect.
func parse(script string, kind Kind) (cases [][]step, err error) {
	for i, line := range strings.Split(script, "\n") {
		words := strings.Fields(line)
		if len(words) == 0 || words[0][0] == '#' {
			continue
		}
		isEvent := strings.HasPrefix(line, words[0])
		if only, ok := strings.CutSuffix(words[0], ":"); ok {
			if Kind(only) != Clean && Kind(only) != Persistent || len(words) == 1 {
				return nil, fmt.Errorf("line %d: want clean: or persistent: before an event or a message", i+1)
			}
			if words = words[1:]; Kind(only) != kind {
				continue
			}
		}
		if isEvent && words[0] == "connect" {
			cases = append(cases, nil)
		}
		if len(cases) == 0 {
			return nil, fmt.Errorf("line %d: a script must begin with connect", i+1)
		}
		steps := &cases[len(cases)-1]
		if isEvent {
			*steps = append(*steps, step{line: i + 1, text: strings.Join(words, " ")})
			continue
		}
		last := &(*steps)[len(*steps)-1]
		last.want = append(last.want, strings.Join(words, " "))
	}
	if len(cases) == 0 {
		return nil, errors.New("the script is empty")
	}
	return cases, nil
}

// runCase plays a case with each of its QoS levels, and returns the first failure.
func runCase(steps []step, connect func(queueLimit int) Session) error {
	levels := []uint32{0, 1, 2}
	if strings.Contains(steps[0].text, "qos=") {
		levels = levels[:1] // connect replaces it
	}
	for _, qos := range levels {
		p := &player{newSession: connect, qos: qos}
		for _, s := range steps {
			got, err := p.play(s.text)
			if err == nil && !slices.Equal(got, s.want) {
				err = fmt.Errorf("\n got %q\nwant %q", got, s.want)
			}
			if err != nil {
				return fmt.Errorf("line %d, QoS %d: %s: %w", s.line, p.qos, s.text, err)
			}
		}
	}
	return nil
}
