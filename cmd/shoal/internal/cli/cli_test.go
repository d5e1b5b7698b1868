//test:package serial
//test:package slow

package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// TestYAML: the keys are those of JSON, in their order, and texts stay texts.
func TestYAML(t *testing.T) {
	v := struct {
		Client string            `json:"client"`
		Queued uint64            `json:"queued"`
		Texts  []string          `json:"texts"`
		None   []string          `json:"none"`
		Map    map[string]string `json:"map"`
		Gone   string            `json:"gone,omitempty"`
	}{"a/b", 1 << 62, []string{"on", "12", "true", "a: b", "two\nlines", "<ü>"}, []string{}, map[string]string{"x": ""}, ""}
	var out strings.Builder
	if err := writeYAML(&out, v); err != nil {
		t.Fatal(err)
	}
	want := `client: a/b
queued: 4611686018427387904
texts:
  - "on"
  - "12"
  - "true"
  - 'a: b'
  - |-
    two
    lines
  - <ü>
none: []
map:
  x: ""
`
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", &out, want)
	}
}

// TestHidden: characters that change a terminal are escaped, and programs still read the same.
func TestHidden(t *testing.T) {
	const text = "a\x1b[31m\u009b31m\u202e\x7f\U000e0001\tü\n👍"
	var asJSON, asYAML strings.Builder
	if err := errors.Join(WriteJSON(&asJSON, []string{text}), writeYAML(&asYAML, []string{text})); err != nil {
		t.Fatal(err)
	}
	for name, read := range map[string]func([]byte, any) error{asJSON.String(): json.Unmarshal, asYAML.String(): yaml.Unmarshal} {
		var back []string
		if err := read([]byte(name), &back); err != nil || len(back) != 1 || back[0] != text || strings.ContainsFunc(name, value.IsHidden) {
			t.Errorf("%q is read as %q, %v", name, back, err)
		}
	}
	if got, want := Plain(errors.New(text)), `a\x1b[31m\u009b31m\u202e\x7f\U000e0001\tü`+"\n👍"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

// TestWatch: the first error ends the command, later ones are shown.
func TestWatch(t *testing.T) {
	run := func(show func(n int, out io.Writer) error) (string, error) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		cmd := &cobra.Command{Use: "list"}
		w := WatchFlag(cmd)
		n := 0
		cmd.RunE = func(cmd *cobra.Command, _ []string) error {
			return w.Run(cmd, func(_ context.Context, out io.Writer) error {
				if n++; n == 4 {
					cancel()
				}
				return show(n, out)
			})
		}
		var out strings.Builder
		cmd.SetOut(&out)
		cmd.SetArgs([]string{"--watch=100ms"})
		err := cmd.ExecuteContext(ctx)
		return out.String(), err
	}
	out, err := run(func(n int, out io.Writer) error {
		if n == 2 {
			return errors.New("no answer")
		}
		fmt.Fprintln(out, "look", n)
		return nil
	})
	if want := "look 1\n\nshoal: no answer\n\nlook 3\n"; err != nil || out != want {
		t.Errorf("%v\n%s", err, out)
	}
	if _, err := run(func(int, io.Writer) error { return errors.New("no answer") }); err == nil {
		t.Error("the first error is ignored")
	}
}

func TestCut(t *testing.T) {
	for line, want := range map[string]string{"abc": "abc", "abcd": "abc\x1b[0m", "\x1b[1mäbc\x1b[0m": "\x1b[1mäbc\x1b[0m"} {
		if got := Cut(line, 3); got != want {
			t.Errorf("%q: %q", line, got)
		}
	}
}
