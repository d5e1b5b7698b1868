package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/broker/filewatch"
)

// This file reads and writes the limits of one user or group outside a configuration file, for the cluster to store.

// ReadUserLimits decodes and checks keys like those of an entry below limits.users. Its errors begin with the line, if
// the keys have one, and with name.
func ReadUserLimits(origin, name string, keys *yaml.Node) (l UserLimits, err error) {
	at := position{origin, keys, name}
	if err := at.decode(&l); err != nil {
		return l, err
	}
	if err = l.check(at); err != nil {
		return l, err
	}
	return l, checkStored(at, l.keys())
}

// checkStored refuses the keys that stored lacks. Those are 0, false or empty, which a limit cannot tell from a missing key, so
// they would not override the configuration.
func checkStored(at position, stored *yaml.Node) error {
	if at.node == nil || at.node.Kind != yaml.MappingNode {
		return nil
	}
	var errs []error
	for entry := range slices.Chunk(at.node.Content, 2) {
		name, given := entry[0].Value, entry[1]
		switch kept := mappingValue(stored, name); {
		case name == "client":
			errs = append(errs, checkStored(at.key(name), kept))
		case kept != nil:
		case given.Value == "" || given.Tag == "!!null":
			errs = append(errs, at.key(name).errorf("has no value: give it one, or take the key out"))
		case name == "no-topic-aliases":
			errs = append(errs, at.key(name).errorf("%s would not override the nodes' configuration: take the key out, here and there", given.Value))
		default:
			errs = append(errs, at.key(name).errorf("%s would neither forbid anything nor lift a limit of the nodes' configuration: "+
				"take the key out, write a high value to lift a limit, or forbid with a rule", given.Value))
		}
	}
	return errors.Join(errs...)
}

// ParseUserLimits is ReadUserLimits for a text.
func ParseUserLimits(name, text string) (UserLimits, error) {
	keys, err := filewatch.ParseYAML([]byte(text))
	if err != nil {
		return UserLimits{}, fmt.Errorf("%s: %w", name, err)
	}
	return ReadUserLimits("yaml", name, keys)
}

// keys returns a mapping with the values of l that are not zero.
func (l *UserLimits) keys() *yaml.Node {
	keys := new(yaml.Node)
	if err := keys.Encode(l); err != nil { // as in section.format
		panic(err)
	}
	return keys
}

// Text returns l as one line of YAML, which is the same for equal limits.
func (l *UserLimits) Text() string {
	keys := l.keys()
	keys.Style = yaml.FlowStyle
	text, err := yaml.Marshal(keys)
	if err != nil {
		panic(err)
	}
	return strings.Join(strings.Fields(string(text)), " ")
}
