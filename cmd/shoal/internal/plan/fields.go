package plan

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// List returns the Value of a field that is a list.
func List(items []string) string {
	texts := slices.Clone(items)
	for i, text := range texts {
		if text == "" || strings.ContainsAny(text, `,"`) {
			texts[i] = strconv.Quote(text)
		}
	}
	return strings.Join(texts, ", ")
}

// FieldsOf returns a field for each value in the YAML of a struct, with names such as postgres.table. So no key can be
// forgotten in a comparison.
func FieldsOf(v any) []Field {
	var root yaml.Node
	if err := root.Encode(v); err != nil { // only for types that cannot be printed
		panic(err)
	}
	return appendFields(nil, "", &root)
}

func appendFields(fields []Field, prefix string, mapping *yaml.Node) []Field {
	for entry := range slices.Chunk(mapping.Content, 2) {
		if name, n := prefix+entry[0].Value, entry[1]; n.Kind == yaml.MappingNode && len(n.Content) > 0 {
			fields = appendFields(fields, name+".", n)
		} else {
			fields = append(fields, Field{Name: name, Value: textOf(n)})
		}
	}
	return fields
}

// textOf never returns "", which would stand for a missing key.
func textOf(n *yaml.Node) string {
	var items []string
	for _, item := range n.Content {
		if n.Kind == yaml.SequenceNode && item.Kind == yaml.ScalarNode {
			items = append(items, item.Value)
		}
	}
	if plain := n.Value + List(items); plain != "" && len(items) == len(n.Content) {
		return plain
	}
	n.Style = yaml.FlowStyle
	text, _ := yaml.Marshal(n) // it has just been encoded
	return strings.TrimSpace(string(text))
}

// Texts returns a text for each field, such as "max-age 1h -> 2h". A thing that is created or deleted has only one value.
func Texts(action string, changes []types.FieldChange) []string {
	texts := make([]string, len(changes))
	for i, f := range changes {
		if action == types.ActionCreate || action == types.ActionDelete {
			texts[i] = f.Name + " " + f.Old + f.New
		} else {
			texts[i] = f.Name + " " + cmp.Or(f.Old, "(none)") + " -> " + cmp.Or(f.New, "(none)")
		}
	}
	return texts
}
