package health

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// This file finds the settings that should be the same on all nodes, and are not: users, access
// rules, tokens and limits.
//
// Each node describes what is in force as Settings. CompareSettings turns these reports into a Comparison, which
// is all that operators see. A report has fingerprints, with which one could check guesses of secrets,
// so it travels only between nodes. A SettingsMonitor compares regularly, for the metric and the log.

// Comparison is the result of comparing the nodes that are up.
type Comparison struct {
	Differences []Difference `json:"differences"`
	// NotCompared are the nodes that do not answer, or run a version that cannot compare.
	NotCompared []NotCompared `json:"not_compared"`
}

// NotCompared is a node without a report.
type NotCompared struct {
	Node   string `json:"node"`
	Reason string `json:"reason"`
}

// Difference is a setting on which nodes disagree.
type Difference struct {
	// Setting: such as password-file or limits.client.publish-rate.
	Setting string `json:"setting"`
	// Certain is false if only the hashes of passwords differ, which may be due to their salts.
	Certain bool `json:"certain"`
	// Groups has the nodes that agree with each other, the largest group first.
	Groups []DifferenceGroup `json:"groups"`
	// Text says the same in words.
	Text string `json:"text"`
}

// DifferenceGroup is some nodes with the same value of a setting.
type DifferenceGroup struct {
	Nodes []string `json:"nodes"`
	// Value is the value of a key, or the size of a file, such as "12 users".
	Value string `json:"value"`
}

// CompareSettings returns the differences between the reports of nodes, ordered by setting.
func CompareSettings(reports map[string]Settings) []Difference {
	type place struct{ area, setting string }
	places := map[place]bool{}
	for _, r := range reports {
		for area, settings := range r {
			for setting := range settings {
				places[place{area, setting}] = true
			}
		}
	}
	all := []Difference{}
	for p := range places {
		values := map[string]SettingValue{}
		for node, r := range reports {
			if settings, has := r[p.area]; has {
				values[node] = settings[p.setting]
			}
		}
		d := Difference{Setting: p.setting, Certain: true, Groups: groupByValue(values, func(v SettingValue) SettingValue { v.Salted = ""; return v })}
		if len(d.Groups) == 1 {
			d.Certain, d.Groups = false, groupByValue(values, func(v SettingValue) SettingValue { return v })
		}
		if len(d.Groups) > 1 {
			d.Text = d.describe()
			all = append(all, d)
		}
	}
	slices.SortFunc(all, func(a, b Difference) int { return cmp.Compare(a.Setting, b.Setting) })
	return all
}

// groupByValue groups the nodes whose values have the same key.
func groupByValue(values map[string]SettingValue, key func(SettingValue) SettingValue) (groups []DifferenceGroup) {
	index := map[SettingValue]int{}
	for _, node := range slices.Sorted(maps.Keys(values)) {
		v := key(values[node])
		if _, known := index[v]; !known {
			index[v] = len(groups)
			groups = append(groups, DifferenceGroup{Value: cmp.Or(v.Text, "not set")})
		}
		groups[index[v]].Nodes = append(groups[index[v]].Nodes, node)
	}
	slices.SortStableFunc(groups, func(a, b DifferenceGroup) int { return cmp.Compare(len(b.Nodes), len(a.Nodes)) })
	return groups
}

func (d *Difference) describe() string {
	var parts []string
	for i, g := range d.Groups {
		value := g.Value
		switch {
		case !d.Certain && i > 0:
			value = "other hashes"
		case slices.ContainsFunc(d.Groups[:i], func(earlier DifferenceGroup) bool { return earlier.Value == g.Value }):
			value += ", but different,"
		}
		parts = append(parts, value+" on "+strings.Join(g.Nodes, ", "))
	}
	text := d.Setting + ": " + strings.Join(parts, "; ")
	if !d.Certain {
		text += ". Either passwords differ, or the nodes' files were hashed separately"
	}
	return text
}

// outliers returns the nodes outside the largest group, or all nodes if no group is the largest.
func (d *Difference) outliers() (nodes []string) {
	groups := d.Groups
	if len(groups[0].Nodes) > len(groups[1].Nodes) {
		groups = groups[1:]
	}
	for _, g := range groups {
		nodes = append(nodes, g.Nodes...)
	}
	return nodes
}
