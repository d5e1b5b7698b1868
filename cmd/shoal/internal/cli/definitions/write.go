package definitions

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// Format returns definitions as a file that Read reads.
func Format(d *types.Definitions) ([]byte, error) {
	root := newMapping()
	for _, s := range sections {
		value, err := s.write(d)
		node, isNode := value.(*yaml.Node)
		if err == nil && value != nil && !isNode {
			node = new(yaml.Node)
			err = node.Encode(value)
		}
		if err != nil {
			return nil, fmt.Errorf("write %s: %w", s.key, err)
		}
		if node != nil {
			root.add(s.key, node)
		}
	}
	quoteDoubtful(root.Node)
	if len(root.Content) == 0 {
		return encode(root.Node)
	}
	var text []byte
	for pair := range slices.Chunk(root.Content, 2) {
		for i, piece := range piecesOf(pair[1]) {
			more, err := encode(&yaml.Node{Kind: yaml.MappingNode, Content: []*yaml.Node{pair[0], piece}})
			if err != nil {
				return nil, err
			}
			if i > 0 {
				_, more, _ = bytes.Cut(more, []byte("\n")) // the key again
			}
			text = append(text, more...)
		}
	}
	return text, nil
}

// itemsInPiece bounds the memory of the encoder, which keeps several KB for each item until its document ends.
const itemsInPiece = 200

// piecesOf divides a long list into shorter ones.
func piecesOf(n *yaml.Node) (pieces []*yaml.Node) {
	if n.Kind != yaml.SequenceNode || n.Style == yaml.FlowStyle || len(n.Content) <= itemsInPiece {
		return []*yaml.Node{n}
	}
	for items := range slices.Chunk(n.Content, itemsInPiece) {
		pieces = append(pieces, &yaml.Node{Kind: yaml.SequenceNode, Content: items})
	}
	return pieces
}

func encode(n *yaml.Node) ([]byte, error) {
	var text bytes.Buffer
	out := yaml.NewEncoder(&text)
	out.SetIndent(2)
	err := cmp.Or(out.Encode(n), out.Close())
	return text.Bytes(), err
}

// quoteDoubtful quotes the texts that the encoder would leave plain, and that Shoal or other programs would misread.
func quoteDoubtful(n *yaml.Node) {
	if n.Tag == "!!str" && (filewatch.Lookalike(n.Value) != "" || slices.Contains(specialWords, strings.ToLower(n.Value))) {
		n.Style = yaml.DoubleQuotedStyle
	}
	for _, inner := range n.Content {
		quoteDoubtful(inner)
	}
}

var specialWords = []string{"<<", "y", "n", "yes", "no", "on", "off"}

// mapping builds a mapping, which is much faster than the encoder's way from a struct to a node.
type mapping struct{ *yaml.Node }

func newMapping() mapping { return mapping{&yaml.Node{Kind: yaml.MappingNode}} }

func plainNode(text string) *yaml.Node { return &yaml.Node{Kind: yaml.ScalarNode, Value: text} }
func textNode(text string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text}
}

func (m mapping) add(key string, value *yaml.Node) {
	m.Content = append(m.Content, plainNode(key), value)
}

func (m mapping) plain(key, text string) { m.add(key, plainNode(text)) }

// text and texts leave an empty value out.
func (m mapping) text(key, text string) {
	if text != "" {
		m.add(key, textNode(text))
	}
}

func (m mapping) texts(key string, texts []string) {
	if len(texts) == 0 {
		return
	}
	list := &yaml.Node{Kind: yaml.SequenceNode, Style: yaml.FlowStyle}
	for _, text := range texts {
		list.Content = append(list.Content, textNode(text))
	}
	m.add(key, list)
}

func writeName(d *types.Definitions) (any, error) {
	if d.Name == "" {
		return nil, nil
	}
	return d.Name, nil
}
