package textfile

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// anchorKeyPrefix begins the keys of a file that only hold anchors, as in Docker Compose.
const anchorKeyPrefix = "x-"

// resolveAnchors replaces the aliases and the merge keys below n. Call it after checkExpansion. An anchor comes before its
// aliases, so each node is visited once.
func resolveAnchors(n *yaml.Node) error {
	n.Anchor = ""
	for i, inner := range n.Content {
		if inner.Kind == yaml.AliasNode {
			n.Content[i] = inner.Alias
		} else if err := resolveAnchors(inner); err != nil {
			return err
		}
	}
	if n.Kind != yaml.MappingNode {
		return nil
	}
	return merge(n)
}

// merge replaces the key << of a mapping by the entries that it stands for. The mapping's own keys win, and then the
// earlier ones of a list.
func merge(n *yaml.Node) error {
	at := -1
	for i := 0; i < len(n.Content); i += 2 {
		if n.Content[i].Tag != "!!merge" {
			continue
		} else if at >= 0 {
			return fmt.Errorf("line %d: << is given twice; write one list, such as <<: [*a, *b]", n.Content[i].Line)
		}
		at = i
	}
	if at < 0 {
		return nil
	}
	line, sources := n.Content[at].Line, []*yaml.Node{n.Content[at+1]}
	if sources[0].Kind == yaml.SequenceNode {
		sources = sources[0].Content
	}
	n.Content = slices.Delete(n.Content, at, at+2)
	taken, noted := map[string]bool{}, 0
	for _, source := range sources {
		if source.Kind != yaml.MappingNode {
			return fmt.Errorf("line %d: <<: want the alias of some keys, such as *defaults, or a list of these", line)
		}
		// A key that one source has twice stays twice, so that the reader of the mapping reports it.
		for ; noted < len(n.Content); noted += 2 {
			taken[n.Content[noted].Value] = true
		}
		for entry := range slices.Chunk(source.Content, 2) {
			if !taken[entry[0].Value] {
				n.Content = append(n.Content, entry...)
			}
		}
	}
	return nil
}

// dropAnchorKeys takes the keys with anchorKeyPrefix out of the root of a file, which may be nil.
func dropAnchorKeys(root *yaml.Node) {
	if root == nil || root.Kind != yaml.MappingNode {
		return
	}
	var kept []*yaml.Node
	for entry := range slices.Chunk(root.Content, 2) {
		if !strings.HasPrefix(entry[0].Value, anchorKeyPrefix) {
			kept = append(kept, entry...)
		}
	}
	root.Content = kept
}
