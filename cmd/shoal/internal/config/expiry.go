package config

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

const messageExpiryKey = "message-expiry"

// checkExpiryNode explains the mistakes that YAML invites.
func checkExpiryNode(n *yaml.Node) error {
	switch {
	case n.Kind == yaml.MappingNode || slices.ContainsFunc(n.Content, func(item *yaml.Node) bool { return item.Kind == yaml.MappingNode }):
		return errors.New("want a list of FILTER=TIME, such as [meters/+/command=24h]")
	case slices.ContainsFunc(n.Content, func(item *yaml.Node) bool { return item.Tag == "!!null" }):
		return errors.New("an item is empty; if it begins with #, YAML takes it for a comment, so put it in quotes")
	}
	return nil
}

// parseMessageExpiry reads a list of FILTER=TIME. A filter may contain "=", but no comma.
func parseMessageExpiry(c *Config, v string) error {
	if c.MessageExpiry = nil; strings.TrimSpace(v) == "" || value.Is(v, off) {
		return nil
	}
	c.MessageExpiry = map[string]uint32{}
	for item := range strings.SplitSeq(v, ",") {
		at := strings.LastIndex(item, "=")
		if at < 0 {
			return errors.New("want FILTER=TIME, comma-separated, such as meters/+/command=24h")
		}
		filter := strings.TrimSpace(item[:at])
		d, err := value.Duration(item[at+1:])
		if err != nil || d < time.Second || d%time.Second != 0 || d/time.Second > math.MaxUint32 {
			return fmt.Errorf("filter %q: %w", filter, value.Want(err, "whole seconds from 1s to 136y, with a unit, such as 90s or 7d"))
		}
		if err := checkExpiryFilter(filter); err != nil {
			return fmt.Errorf("filter %q: %w", filter, err)
		}
		if c.MessageExpiry[filter] > 0 {
			return fmt.Errorf("filter %q: given twice", filter)
		}
		c.MessageExpiry[filter] = uint32(d / time.Second)
	}
	return nil
}

// gluedItems matches the end of an item that no comma follows.
var gluedItems = lazyregexp.New(`=\s*\d[\w.]*[a-z][\s;]`)

// checkExpiryFilter also refuses valid filters that are surely mistakes, because they would silently match nothing.
func checkExpiryFilter(filter string) error {
	switch {
	case gluedItems.MatchString(filter):
		return errors.New("looks like several items; put a comma between them, or a dash before each line")
	case strings.Contains(filter, "%u") || strings.Contains(filter, "%c"):
		return errors.New("only rules have %u and %c; write + for that level")
	}
	if topic.IsSystem(filter) || strings.HasPrefix(filter, "$share/") {
		return errors.New("nobody can publish there; want the topics of the messages")
	}
	return topic.ValidateFilter(filter)
}

// formatMessageExpiry sorts the list, so that nodes agree whatever its order is.
func formatMessageExpiry(c *Config) string {
	if len(c.MessageExpiry) == 0 {
		return off
	}
	var items []string
	for _, filter := range slices.Sorted(maps.Keys(c.MessageExpiry)) {
		items = append(items, fmt.Sprint(filter, "=", time.Duration(c.MessageExpiry[filter])*time.Second))
	}
	return strings.Join(items, ",")
}
