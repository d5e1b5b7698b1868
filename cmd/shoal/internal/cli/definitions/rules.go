package definitions

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/broker/acl"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// groupShape has the keys of an entry of groups.
type groupShape struct {
	Name  string       `yaml:"name" doc:"the name that its users have in groups"`
	Rules []types.Rule `yaml:"rules" doc:"the access rules of its members"`
}

func (r *reader) readGroups(list *yaml.Node) {
	for _, item := range r.items("groups", list) {
		if name, what, ok := r.entryName(types.KindGroup, item); ok {
			g := types.GroupDefinition{Name: name}
			r.eachKey(item, what, []string{"name", "rules"}, func(key string, v *yaml.Node) {
				if key == "rules" {
					g.Rules = r.rules(what, v)
				}
			})
			r.Groups = append(r.Groups, g)
		}
	}
}

func (r *reader) readEverybody(list *yaml.Node) {
	at := newMapping()
	at.add("rules", list)
	if at.Line = list.Line; r.define(types.KindRules, types.Everybody, at.Node) {
		r.Everybody = &types.EverybodyDefinition{Rules: r.rules("", list)}
	}
}

func (r *reader) readDefault(v *yaml.Node) {
	switch text := strings.ToLower(v.Value); {
	case text != "allow" && text != "deny":
		r.fail(v, "default: want allow or deny")
	case r.Everybody != nil && r.Everybody.Default != "":
		r.fail(v, "default: an earlier file has one already")
	case r.Everybody != nil:
		r.Everybody.Default = text
	case r.define(types.KindRules, types.Everybody, v):
		r.Everybody = &types.EverybodyDefinition{Default: text}
	}
}

// rules reads a list of rules, or a single one.
func (r *reader) rules(what string, list *yaml.Node) (rules []types.Rule) {
	items := list.Content
	if list.Kind == yaml.MappingNode {
		items = []*yaml.Node{list}
	} else if list.Kind != yaml.SequenceNode {
		r.fail(list, "%srules: want a list of rules, or [] for none", what)
	}
	for i, item := range items {
		rule, err := acl.ParseSpec(item)
		if err != nil {
			r.fail(item, "%srule %d: %s", what, i+1, strings.ReplaceAll(err.Error(), "\n", "; "))
		}
		rules = append(rules, rule)
	}
	return rules
}

func writeGroups(d *types.Definitions) (any, error) {
	if len(d.Groups) == 0 {
		return nil, nil
	}
	list := &yaml.Node{Kind: yaml.SequenceNode}
	for _, g := range d.Groups {
		m := newMapping()
		m.text("name", g.Name)
		m.rules(g.Rules)
		list.Content = append(list.Content, m.Node)
	}
	return list, nil
}

func writeEverybody(d *types.Definitions) (any, error) {
	if d.Everybody == nil || len(d.Everybody.Rules) == 0 && d.Everybody.Default != "" {
		return nil, nil
	}
	return rulesNode(d.Everybody.Rules), nil
}

func writeDefault(d *types.Definitions) (any, error) {
	if e := cmp.Or(d.Everybody, &types.EverybodyDefinition{}); e.Default != "" {
		return e.Default, nil
	}
	return nil, nil
}

func (m mapping) rules(rules []types.Rule) {
	if len(rules) > 0 {
		m.add("rules", rulesNode(rules))
	}
}

// rulesNode has one line for each rule. It is the reader's form: the API also takes actions in upper case.
func rulesNode(rules []types.Rule) *yaml.Node {
	lower := func(actions []string) []string { return strings.Fields(strings.ToLower(strings.Join(actions, " "))) }
	list := &yaml.Node{Kind: yaml.SequenceNode}
	for _, r := range rules {
		m := newMapping()
		m.Style = yaml.FlowStyle
		m.texts("allow", lower(r.Allow))
		m.texts("deny", lower(r.Deny))
		m.texts("topics", r.Topics)
		m.texts("users", r.Users)
		m.texts("clients", r.Clients)
		m.texts("groups", r.Groups)
		m.texts("certificates", r.Certificates)
		m.texts("addresses", r.Addresses)
		m.texts("listeners", r.Listeners)
		if len(r.Claims) > 0 {
			claims := newMapping()
			for _, name := range slices.Sorted(maps.Keys(r.Claims)) {
				claims.Content = append(claims.Content, textNode(name), textNode(r.Claims[name]))
			}
			m.add("claims", claims.Node)
		}
		if r.Anonymous != nil {
			m.plain("anonymous", fmt.Sprint(*r.Anonymous))
		}
		if len(r.QoS) > 0 {
			levels := &yaml.Node{Kind: yaml.SequenceNode}
			for _, qos := range r.QoS {
				levels.Content = append(levels.Content, plainNode(strconv.Itoa(qos)))
			}
			m.add("qos", levels)
		}
		if r.Retain != nil {
			m.plain("retain", fmt.Sprint(*r.Retain))
		}
		list.Content = append(list.Content, m.Node)
	}
	return list
}
