package config

import (
	"fmt"
	"io"
	"maps"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/broker/lazyregexp"
)

// WriteYAML prints the effective configuration as a YAML file that Load can read. A comment
// names the origin of each value.
func (c *Config) WriteYAML(w io.Writer) error {
	doc := yaml.Node{Kind: yaml.MappingNode}
	for _, k := range keys {
		value := k.format(c)
		node := yaml.Node{Kind: yaml.ScalarNode, Value: value, LineComment: c.Origin(k.name)}
		if value == "" || node.ShortTag() == "!!null" { // such as a host with the name null
			node.Style = yaml.DoubleQuotedStyle
		}
		doc.Content = append(doc.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: k.name}, &node)
	}
	for _, s := range sections {
		node := &yaml.Node{}
		if err := node.Encode(s.field(c)); err != nil {
			return fmt.Errorf("print configuration: %s: %w", s.name, err)
		}
		if node.Tag != "!!null" {
			doc.Content = append(doc.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: s.name}, node)
		}
	}
	out, err := yaml.Marshal(&doc)
	if err != nil {
		return fmt.Errorf("print configuration: %w", err)
	}
	_, err = w.Write(out)
	return err
}

// Values returns the effective configuration by key, with values in the form that a user
// would write. Sections are in YAML. The queries of their URLs are left out, because they may
// contain secrets.
func (c *Config) Values() map[string]string {
	return redacted(c.formatAll())
}

// formatAll returns the value of each key and section.
func (c *Config) formatAll() map[string]string {
	values := map[string]string{}
	for _, s := range settings() {
		values[s.name] = s.format(c)
	}
	return values
}

// redacted returns a copy of the result of formatAll, without the queries of URLs in sections.
func redacted(values map[string]string) map[string]string {
	values = maps.Clone(values)
	for _, s := range sections {
		values[s.name] = urlQuery.ReplaceAllString(strings.TrimSpace(values[s.name]), "$1?...")
	}
	return values
}

var urlQuery = lazyregexp.New(`(?i)(https?://[^\s?]*)\?\S*`)
