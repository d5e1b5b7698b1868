package acl

import (
	"errors"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/broker/internal/textfile"
)

// names is a list of texts that may contain commas, or a single one.
type names []string

func (l *names) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind != yaml.ScalarNode {
		return decodeList(n, (*[]string)(l))
	}
	if strings.Contains(n.Value, ",") {
		return fmt.Errorf("%q may be one value or several: write a list, [a, b] or [\"a,b\"]", n.Value)
	}
	*l = names{n.Value}
	return nil
}

// words is a list of texts without commas, or one text with commas between them.
type words []string

func (l *words) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind != yaml.ScalarNode {
		return decodeList(n, (*[]string)(l))
	}
	for word := range strings.SplitSeq(n.Value, ",") {
		*l = append(*l, strings.TrimSpace(word))
	}
	return nil
}

func decodeList(n *yaml.Node, list *[]string) error {
	if n.Decode(list) != nil {
		return errors.New("want a plain value or a list of them")
	}
	return nil
}

type yesNo bool

func (b *yesNo) UnmarshalYAML(n *yaml.Node) error {
	value, ok := textfile.ParseBool(strings.TrimSpace(n.Value))
	if !ok {
		return fmt.Errorf("%s: want true or false", quoted(n.Value))
	}
	*b = yesNo(value)
	return nil
}
