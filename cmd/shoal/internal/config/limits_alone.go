package config

import (
	"fmt"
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
	err = l.check(at)
	return l, err
}

// ParseUserLimits is ReadUserLimits for a text.
func ParseUserLimits(name, text string) (UserLimits, error) {
	keys, err := filewatch.ParseYAML([]byte(text))
	if err != nil {
		return UserLimits{}, fmt.Errorf("%s: %w", name, err)
	}
	return ReadUserLimits("yaml", name, keys)
}

// Text returns l as one line of YAML, which is the same for equal limits.
func (l *UserLimits) Text() string {
	keys := new(yaml.Node)
	if err := keys.Encode(l); err != nil { // as in section.format
		panic(err)
	}
	keys.Style = yaml.FlowStyle
	text, err := yaml.Marshal(keys)
	if err != nil {
		panic(err)
	}
	return strings.Join(strings.Fields(string(text)), " ")
}
