// Package surfacetest lists what users of Shoal can depend on: commands, flags, keys, environment
// variables, HTTP routes, metrics, Helm values, protobuf fields, and defaults.
//
// A test of cmd/shoal compares that with the list of the newest release, in cmd/shoal/testdata/surface.
package surfacetest

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Surface maps items, such as "flag shoal pub --topic", to what holds for them, such as "-t" and
// "string". The first word of an item is its kind. Users lose nothing if items or properties are added.
type Surface map[string][]string

func (s Surface) add(item string, properties ...string) {
	all := s[item]
	for _, p := range properties {
		all = append(all, strings.ReplaceAll(p, " ", "%20"))
	}
	slices.Sort(all)
	s[item] = slices.Compact(all)
}

// Parse reads what String has written.
func Parse(text string) Surface {
	s := Surface{}
	for line := range strings.Lines(text) {
		item, properties, _ := strings.Cut(strings.TrimSpace(line), "\t")
		s.add(item, strings.Fields(properties)...)
	}
	return s
}

// String returns a line for each item, in which a tab precedes the properties.
func (s Surface) String() string {
	var text strings.Builder
	for _, item := range slices.Sorted(maps.Keys(s)) {
		fmt.Fprintln(&text, strings.TrimSpace(item+"\t"+strings.Join(s[item], " ")))
	}
	return text.String()
}

// Losses returns the items of s that later lacks or has with fewer properties, and what has
// happened to each.
func (s Surface) Losses(later Surface) map[string]string {
	losses := map[string]string{}
	for item, was := range s {
		is, exists := later[item]
		if !exists {
			losses[item] = "removed"
		} else if slices.ContainsFunc(was, func(p string) bool { return !holds(is, p) }) {
			losses[item] = fmt.Sprintf("changed from %v to %v", was, is)
		}
	}
	return losses
}

// holds reports whether p follows from the properties.
func holds(properties []string, p string) bool {
	return slices.Contains(properties, p) ||
		strings.HasPrefix(p, valuePrefix) && slices.Contains(properties, anyValue)
}
