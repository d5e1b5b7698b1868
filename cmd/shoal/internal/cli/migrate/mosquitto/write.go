package mosquitto

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

// output is the new file.
type output struct {
	path    string // path of the old file
	entries []entry
	// open and closed are the items of the section listeners. The closed ones are written as comments.
	open, closed []config.Listener
	findings     []*finding
}

// entry is a key of the new file.
type entry struct {
	key   string
	value any
}

// set gives a key of the new file a value, instead of a former one.
func (o *output) set(key string, value any) {
	o.unset(key)
	o.entries = append(o.entries, entry{key, value})
}

func (o *output) unset(key string) {
	o.entries = slices.DeleteFunc(o.entries, func(e entry) bool { return e.key == key })
}

// whole stands for the old file as a whole.
func (o *output) whole() *setting { return &setting{file: o.path} }

// result returns the new file: the blockers, the keys, the listeners, the notes.
func (o *output) result() (*Result, error) {
	r := &Result{}
	slices.SortStableFunc(o.findings, func(a, b *finding) int {
		if a.severity == note && b.severity == note && a.file == b.file {
			return cmp.Compare(a.firstLine(), b.firstLine())
		}
		return cmp.Or(cmp.Compare(b.severity, a.severity), cmp.Compare(a.file, b.file))
	})
	for _, f := range o.findings {
		if f.severity == note {
			r.Notes = append(r.Notes, f.String())
		} else {
			r.Blockers = append(r.Blockers, f.String())
		}
	}
	keys, err := encode(o.sorted()...)
	listeners, err2 := o.listenerSection()
	if err := errors.Join(err, err2); err != nil {
		return nil, fmt.Errorf("write configuration: %w", err)
	}
	var out bytes.Buffer
	fmt.Fprintf(&out, "# Converted from %s by shoal config from-mosquitto.\n", printable(o.path))
	if len(r.Blockers) > 0 {
		out.WriteString("\n# BLOCKERS. Resolve these before clients move:\n" + comments(r.Blockers) + "\n")
	}
	out.WriteString(keys + listeners)
	if len(r.Notes) > 0 {
		out.WriteString("\n# Notes. What is different from Mosquitto:\n" + comments(r.Notes))
	}
	r.YAML = out.Bytes()
	return r, nil
}

// sorted returns the entries in the order of docs/configuration.md.
func (o *output) sorted() []entry {
	var order []string
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.SortFlags = false
	config.AddFlags(flags)
	flags.VisitAll(func(f *pflag.Flag) { order = append(order, f.Name) })
	position := func(key string) int {
		if i := slices.Index(order, key); i >= 0 {
			return i
		}
		return len(order) // a section
	}
	return slices.SortedStableFunc(slices.Values(o.entries), func(a, b entry) int { return position(a.key) - position(b.key) })
}

// listenerSection returns the section listeners. Removing "# " from the lines of a closed one opens it.
func (o *output) listenerSection() (text string, err error) {
	const key = "listeners"
	if len(o.open) > 0 {
		if text, err = encode(entry{key, o.open}); err != nil {
			return "", err
		}
	}
	if len(o.closed) == 0 {
		return text, nil
	}
	closed, err := encode(entry{key, o.closed})
	if len(o.open) > 0 {
		closed = strings.TrimPrefix(closed, key+":\n")
	}
	text += "\n# CLOSED. Resolve the blockers above, and only then remove \"# \" from the lines of a listener:\n"
	return text + "# " + strings.ReplaceAll(strings.TrimSuffix(closed, "\n"), "\n", "\n# ") + "\n", err
}

func encode(entries ...entry) (string, error) {
	doc := &yaml.Node{Kind: yaml.MappingNode}
	for _, e := range entries {
		value := &yaml.Node{}
		if err := value.Encode(e.value); err != nil {
			return "", fmt.Errorf("%s: %w", e.key, err)
		}
		doc.Content = append(doc.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: e.key}, value)
	}
	var out strings.Builder
	enc := yaml.NewEncoder(&out)
	enc.SetIndent(2)
	err := errors.Join(enc.Encode(doc), enc.Close())
	return out.String(), err
}

// comments returns the texts as a list in comments, with lines of at most 100 bytes if their words
// allow.
func comments(texts []string) string {
	var b strings.Builder
	for _, text := range texts {
		line := "# *"
		for i, word := range strings.Fields(text) {
			if i > 0 && len(line)+1+len(word) > 100 {
				b.WriteString(line + "\n")
				line = "#  "
			}
			line += " " + word
		}
		b.WriteString(line + "\n")
	}
	return b.String()
}
