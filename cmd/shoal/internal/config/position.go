package config

import (
	"fmt"

	"go.yaml.in/yaml/v3"
)

// position is the position of a part of the configuration. Errors about the part begin with it:
// with the file and the line, if there are any, and with the names of the keys that lead to
// the part.
type position struct {
	file string
	node *yaml.Node // nil if the part is not in a file
	name string     // such as "limits: client", or "--mqtt-addr"
}

func (p position) String() string {
	if p.node == nil {
		return p.name
	}
	return p.lineOf(p.node) + p.name
}

// lineOf returns "file:line: ", or "" for a node that a flag has made.
func (p position) lineOf(n *yaml.Node) string {
	if n.Line == 0 {
		return ""
	}
	return fmt.Sprintf("%s:%d: ", p.file, n.Line)
}

func (p position) errorf(format string, args ...any) error {
	return fmt.Errorf("%s: "+format, append([]any{p}, args...)...)
}

// key returns the place of a key in this mapping. If the key is missing, the place has the
// line of the mapping.
func (p position) key(name string) position {
	at := position{p.file, p.node, p.name + ": " + name}
	if value := mappingValue(p.node, name); value != nil {
		at.node = value
	}
	return at
}

// item returns the place of an item of this list. Errors use the given name for it.
func (p position) item(i int, name string) position {
	at := position{p.file, p.node, p.name + ": " + name}
	if p.node == nil {
		return at
	}
	if items := asList(p.node).Content; i < len(items) {
		at.node = items[i]
	}
	return at
}

func mappingValue(n *yaml.Node, name string) *yaml.Node {
	if n == nil || n.Kind != yaml.MappingNode {
		return nil
	}
	for i := 0; i < len(n.Content); i += 2 {
		if n.Content[i].Value == name {
			return n.Content[i+1]
		}
	}
	return nil
}
