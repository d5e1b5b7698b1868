package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"
)

// Output is the flag -o. It selects JSON, YAML or the command's own output format.
type Output struct {
	formats []string // the first is the command's own format, the default
	chosen  string
}

// OutputFlag adds the flag to a command. own is the name of the command's own format, the
// default. others are the other formats, json and yaml if none are given.
func OutputFlag(cmd *cobra.Command, own string, others ...string) *Output {
	if len(others) == 0 {
		others = slices.DeleteFunc([]string{"json", "yaml"}, func(form string) bool { return form == own })
	}
	o := &Output{append([]string{own}, others...), own}
	cmd.Flags().VarP(o, "output", "o", o.formatList())
	return o
}

// OutputOf returns the flag that OutputFlag has added to a command of Root.
func OutputOf(cmd *cobra.Command) *Output {
	return cmd.Flag("output").Value.(*singleValue).Value.(*Output)
}

// formatList names the formats.
func (o *Output) formatList() string {
	last := len(o.formats) - 1
	return strings.Join(o.formats[:last], ", ") + " or " + o.formats[last]
}

// JSON reports whether the user wants JSON.
func (o *Output) JSON() bool { return o.chosen == "json" }

func (o *Output) String() string { return o.chosen }
func (o *Output) Type() string   { return "form" }

func (o *Output) Set(v string) error {
	if v = strings.ToLower(v); !slices.Contains(o.formats, v) {
		return fmt.Errorf("want %s", o.formatList())
	}
	o.chosen = v
	return nil
}

// Write prints v in the format that the user wants. own prints it in the command's own format.
func (o *Output) Write(w io.Writer, v any, own func(io.Writer) error) error {
	switch o.chosen {
	case o.formats[0]:
		return own(w)
	case "yaml":
		return writeYAML(w, v)
	}
	return WriteJSON(w, v)
}

// WriteJSON prints a value as indented JSON, which programs and people can read.
func WriteJSON(w io.Writer, v any) error {
	enc := json.NewEncoder(JSONWriter(w))
	enc.SetIndent("", "  ")
	return enc.Encode(v)
}

// writeYAML prints a value as YAML, with the same keys in the same order as JSON.
func writeYAML(w io.Writer, v any) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	var n yaml.Node
	if err := yaml.Unmarshal([]byte(escapeYAML(text)), &n); err != nil { // JSON is also YAML
		return err
	}
	clearJSONStyle(&n)
	var out bytes.Buffer
	enc := yaml.NewEncoder(&out)
	enc.SetIndent(2)
	if err := enc.Encode(&n); err != nil {
		return err
	}
	_, err = io.WriteString(w, escapeYAML(out.Bytes()))
	return err
}

// clearJSONStyle removes the style of JSON from a document: braces, and quotes that are not needed.
func clearJSONStyle(n *yaml.Node) {
	empty := (n.Kind == yaml.MappingNode || n.Kind == yaml.SequenceNode) && len(n.Content) == 0
	quoted := n.Kind == yaml.ScalarNode && (isYAMLBool(n.Value) || strings.ContainsFunc(n.Value, value.IsHidden))
	if !empty && !quoted {
		n.Style = 0
	}
	for _, c := range n.Content {
		clearJSONStyle(c)
	}
}

// isYAMLBool reports whether many programs would read a text without quotes as true or false.
func isYAMLBool(s string) bool {
	return slices.Contains([]string{"y", "n", "yes", "no", "on", "off"}, strings.ToLower(s))
}
