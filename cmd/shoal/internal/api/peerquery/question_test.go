package peerquery

import (
	"encoding"
	"errors"
	"flag"
	"log/slog"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cluster/report"
)

var update = flag.Bool("update", false, "add new fields to "+wireFile)

const wireFile = "testdata/wire.txt"

// wireFields returns a line for each value in the JSON of a type: its path, and its kind.
func wireFields(path string, t reflect.Type) (lines []string) {
	switch {
	case t.Kind() == reflect.Pointer:
		return wireFields(path, t.Elem())
	case t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return []string{path + " " + t.String()}
	case t.Kind() == reflect.Slice:
		return wireFields(path+"[]", t.Elem())
	case t.Kind() == reflect.Map:
		return wireFields(path+"{}", t.Elem())
	case t.Kind() != reflect.Struct:
		return []string{path + " " + t.Kind().String()}
	}
	for _, f := range reflect.VisibleFields(t) {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if name == "" {
			name = f.Name
		}
		if f.IsExported() && !f.Anonymous && name != "-" {
			lines = append(lines, wireFields(path+"."+name, f.Type)...)
		}
	}
	return lines
}

// TestWireFormat: the types of queries and answers belong to several packages. If one of their fields were
// renamed, nodes of different versions would silently read it as zero.
func TestWireFormat(t *testing.T) {
	var now []string
	for _, name := range slices.Sorted(maps.Keys(handlers)) {
		now = slices.Concat(now, wireFields(name+" query", handlers[name].query), wireFields(name+" answer", handlers[name].answer))
	}
	text, err := os.ReadFile(wireFile)
	if err != nil {
		t.Fatal(err)
	}
	recorded := strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' || r == '\r' })
	for _, line := range recorded {
		if !slices.Contains(now, line) {
			t.Errorf("%q is gone: keep it, or if no release has it, delete it from %s", line, wireFile)
		}
	}
	if *update && !t.Failed() {
		if err := os.WriteFile(wireFile, []byte(strings.Join(now, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	for _, line := range now {
		if !slices.Contains(recorded, line) {
			t.Errorf("%q is new: run go test ./cmd/shoal/internal/api/peerquery -update", line)
		}
	}
}

// TestAnswer: a question is answered under its current and its former name. A query that cannot be
// decoded has no effect.
func TestAnswer(t *testing.T) {
	var levels []slog.Level
	n := &Node{SetLogLevel: func(l slog.Level) { levels = append(levels, l) }}
	for _, c := range []struct {
		question, query string
		ok              bool
	}{{"set-log-level", `"WARN"`, true}, {"set-log-level", `"DEBUG"`, true}, {"set-log-level", `{`, false}, {"set-log-level", `"LOUD"`, false}} {
		if _, err := n.Answer(c.question, []byte(c.query)); (err == nil) != c.ok {
			t.Errorf("%s %s: %v", c.question, c.query, err)
		}
	}
	if want := []slog.Level{slog.LevelWarn, slog.LevelDebug}; !slices.Equal(levels, want) {
		t.Errorf("levels %v, want %v", levels, want)
	}
	if _, err := n.Answer("weather", nil); !errors.Is(err, report.ErrUnknownQuestion) {
		t.Errorf("an unknown question: %v", err)
	}
}
