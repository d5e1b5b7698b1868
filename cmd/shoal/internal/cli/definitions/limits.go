package definitions

import (
	"fmt"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

// storedLimits is the part of config.Limits that a cluster can store.
type storedLimits[T any] struct {
	Users  map[string]T `yaml:"users,omitempty" doc:"limits of certain users, by user name"`
	Groups map[string]T `yaml:"groups,omitempty" doc:"limits of each user in a group, by group name. A user with an entry in users has only that; otherwise its first group with an entry counts"`
}

func readLimits(r *reader, section *yaml.Node) {
	if section.Kind != yaml.MappingNode {
		r.fail(section, "limits: want the keys users and groups")
		return
	}
	for i := 0; i < len(section.Content); i += 2 {
		switch key, byName := section.Content[i], section.Content[i+1]; {
		case key.Value != "users" && key.Value != "groups":
			r.fail(key, "limits: %.80q: a cluster stores only the limits of users and groups; the others belong in the configuration of the nodes", key.Value)
		case byName.Kind == yaml.MappingNode:
			for j := 0; j < len(byName.Content); j += 2 {
				readLimitsOf(r, key.Value, byName.Content[j], byName.Content[j+1])
			}
		case byName.Tag == "!!null":
			r.failEmpty(byName, "limits: ", key.Value, "{}")
		default:
			r.fail(byName, `limits: %s: want lines of the form "NAME: {publish-rate: 100}"`, key.Value)
		}
	}
}

// readLimitsOf reads one entry below the key users or groups.
func readLimitsOf(r *reader, below string, name, keys *yaml.Node) {
	d := types.LimitsDefinition{User: name.Value}
	if below == "groups" {
		d = types.LimitsDefinition{Group: name.Value}
	}
	what := "limits: " + below + ": " + name.Value
	if !r.hasValues(what, keys) {
		return
	}
	l, err := config.ReadUserLimits(r.path, what, keys)
	if kind, _ := d.Names(); r.check(err) && r.define(kind, name.Value, name) {
		d.YAML = l.Text()
		r.Limits = append(r.Limits, d)
	}
}

func writeLimits(all *types.Definitions) (any, error) {
	if len(all.Limits) == 0 {
		return nil, nil
	}
	out := storedLimits[*yaml.Node]{map[string]*yaml.Node{}, map[string]*yaml.Node{}}
	for _, d := range all.Limits {
		var keys yaml.Node // also those that only the node's release knows
		if err := yaml.Unmarshal([]byte(d.YAML), &keys); err != nil || len(keys.Content) == 0 {
			return nil, fmt.Errorf("the limits of %q are no YAML: %q", d.User+d.Group, d.YAML)
		}
		if d.Group != "" {
			out.Groups[d.Group] = keys.Content[0]
		} else {
			out.Users[d.User] = keys.Content[0]
		}
	}
	return out, nil
}
