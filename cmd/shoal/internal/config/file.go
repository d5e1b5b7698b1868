package config

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/broker/filewatch"
)

// maxFileBytes is more than any configuration needs. A larger file was probably named by mistake.
const maxFileBytes = 1 << 20

// fileContents is what a configuration file contains: the text of each key, and the sections
// undecoded.
type fileContents struct {
	path     string
	values   map[string]source
	sections map[string]*yaml.Node
}

// readFile reads a YAML mapping. Its values are scalars, lists of scalars, or sections.
func readFile(path string) (*fileContents, error) {
	text, err := filewatch.ReadCommented(path, maxFileBytes)
	if err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}
	root, err := filewatch.ParseYAML(text)
	switch {
	case err != nil:
		return nil, fmt.Errorf("read configuration: %s: %w%s", path, err, formatHint(text))
	case root == nil:
		return &fileContents{}, nil // empty, or comments only
	case root.Kind != yaml.MappingNode:
		return nil, fmt.Errorf("%s:%d: want lines of the form \"key: value\"%s", path, root.Line, formatHint(text))
	}
	return readMapping(path, root)
}

func readMapping(path string, root *yaml.Node) (*fileContents, error) {
	at := func(n *yaml.Node) string { return fmt.Sprintf("%s:%d", path, n.Line) }
	in := &fileContents{path: path, values: map[string]source{}, sections: map[string]*yaml.Node{}}
	var errs []error
	for i := 0; i < len(root.Content); i += 2 {
		name, node := root.Content[i].Value, root.Content[i+1]
		where := at(root.Content[i]) + ": " + name
		if keyByName(name) == nil && sectionByName(name) == nil {
			errs = append(errs, unknownTopKeyError(at(root.Content[i]), name, node))
			continue
		}
		if in.has(name) {
			errs = append(errs, fmt.Errorf("%s: given twice", where))
			continue
		}
		if sectionByName(name) != nil {
			in.sections[name] = node
			continue
		}
		value, err := scalar(node)
		if name == messageExpiryKey {
			err = cmp.Or(checkExpiryNode(node), err)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", where, err))
			continue
		}
		in.values[name] = source{fromFile, where, value}
	}
	return in, errors.Join(errs...)
}

func (in *fileContents) has(name string) bool {
	_, value := in.values[name]
	_, section := in.sections[name]
	return value || section
}

// scalar returns a value as text. The items of a list are joined by commas.
func scalar(n *yaml.Node) (string, error) {
	switch n.Kind {
	case yaml.ScalarNode:
		if n.Tag == "!!null" {
			return "", errors.New("has no value; leave the line out for the default")
		}
		return n.Value, nil
	case yaml.SequenceNode:
		items := make([]string, 0, len(n.Content))
		for _, item := range n.Content {
			if item.Kind != yaml.ScalarNode {
				return "", errors.New("want a list of plain values")
			}
			items = append(items, item.Value)
		}
		return strings.Join(items, ","), nil
	}
	return "", errors.New("want a plain value or a list of them")
}
