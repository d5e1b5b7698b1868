package acl

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/broker/internal/textfile"
	"github.com/shoalmq/shoal/broker/packet"
)

// file is the format in YAML:
//
//	default: deny            # if no rule applies; or allow
//	rules:                   # the first one that applies decides
//	- allow: [publish]       # allow or deny; publish, subscribe, connect
//	  topics: ["line/%c/#"]  # %c Client Identifier, %u user name, %{x} claim x
//	  users: [plc, "plc-*"]  # one of these; * stands for any text
//	  clients: ["%u-*"]
//	  groups: [maintenance]
//	  certificates: ["*.plant.example"]
//	  addresses: [10.0.0.0/8]
//	  listeners: [mqtts]
//	  claims: {site: north}  # all of these
//	  anonymous: false       # true: without a user name, false: with one
//	  qos: [0, 1]            # of a publish
//	  retain: false          # of a publish
//
// A single value may stand in place of a list.
type file struct {
	Default string      `yaml:"default"`
	Rules   []yaml.Node `yaml:"rules"`
}

type fileRule struct {
	Allow        words             `yaml:"allow"`
	Deny         words             `yaml:"deny"`
	Topics       names             `yaml:"topics"`
	Users        names             `yaml:"users"`
	Clients      names             `yaml:"clients"`
	Groups       names             `yaml:"groups"`
	Certificates names             `yaml:"certificates"`
	Addresses    words             `yaml:"addresses"`
	Listeners    words             `yaml:"listeners"`
	Claims       map[string]string `yaml:"claims"`
	Anonymous    *yesNo            `yaml:"anonymous"`
	QoS          words             `yaml:"qos"`
	Retain       *yesNo            `yaml:"retain"`
}

// ParseYAML reads rules in YAML; name is used in errors and the log. An unknown key is an
// error, because it may be meant to restrict a rule.
func ParseYAML(name string, data []byte) (*Rules, error) {
	rules, _, err := parseYAML(name, data)
	return rules, err
}

// parseYAML also returns the default in lower case, "" if there is none.
func parseYAML(name string, data []byte) (*Rules, string, error) {
	f, err := decodeFile(data)
	if err != nil {
		return nil, "", err
	}
	out, byDefault := &Rules{}, strings.ToLower(f.Default)
	out.allow = byDefault == "allow"
	var errs []error
	for i := range f.Rules {
		node := &f.Rules[i]
		r, err := parseRule(node)
		if err != nil {
			if len(errs) < 10 {
				errs = append(errs, fmt.Errorf("rule at line %d: %w", node.Line, err))
			}
			continue
		}
		r.where = fmt.Sprintf("%s:%d", name, node.Line)
		out.rules = append(out.rules, *r)
	}
	return out, byDefault, errors.Join(errs...)
}

func decodeFile(data []byte) (f file, err error) {
	root, err := textfile.ParseYAML(data)
	if root == nil {
		return f, err
	}
	if root.Kind != yaml.MappingNode {
		return f, fmt.Errorf("line %d: want the keys default and rules; a file in Mosquitto's format is for acl-file", root.Line)
	}
	for i := 0; i < len(root.Content); i += 2 {
		key, value := root.Content[i], root.Content[i+1]
		switch {
		case key.Value == "rules" && value.Kind == yaml.MappingNode:
			root.Content[i+1] = &yaml.Node{Kind: yaml.SequenceNode, Content: []*yaml.Node{value}}
		case key.Value == "rules" && value.Kind == yaml.ScalarNode && value.Tag != "!!null":
			return f, fmt.Errorf("line %d: rules: want a list of rules", key.Line)
		case key.Value == "default" && !isDefault(value):
			return f, fmt.Errorf("line %d: default: want allow or deny%s", key.Line, overlooked(value.Value))
		case slices.Contains(ruleKeys, key.Value):
			return f, fmt.Errorf("line %d: unknown key %q here; it belongs to a rule in the list rules", key.Line, key.Value)
		case key.Value != "default" && key.Value != "rules":
			return f, fmt.Errorf("line %d: %w", key.Line, unknownKey(key.Value, "default", "rules"))
		}
	}
	return f, root.Decode(&f)
}

func isDefault(value *yaml.Node) bool {
	var text string
	return value.Decode(&text) == nil && slices.Contains([]string{"", "allow", "deny"}, strings.ToLower(text))
}

// unknownKey quotes a key only if it looks like a mistyped one: it begins like a known key, and is hardly longer.
func unknownKey(key string, known ...string) error {
	name := ""
	if slices.ContainsFunc(known, func(k string) bool { return strings.HasPrefix(strings.ToLower(key), k[:2]) && len(key) <= len(k)+3 }) {
		name = fmt.Sprintf(" %q", key)
	}
	last := len(known) - 1
	return fmt.Errorf("unknown key%s: known are %s and %s%s", name, strings.Join(known[:last], ", "), known[last], overlooked(key))
}

func parseRule(node *yaml.Node) (*rule, error) {
	var f fileRule
	if err := decodeStrict(node, &f); err != nil {
		return nil, err
	}
	return f.compile()
}

func (f *fileRule) compile() (*rule, error) {
	r := &rule{
		filters: f.Topics, users: f.Users, clients: f.Clients, groups: f.Groups, certificates: f.Certificates,
		listeners: f.Listeners, claims: f.Claims, anonymous: (*bool)(f.Anonymous), retain: (*bool)(f.Retain), deny: f.Deny != nil,
	}
	if (f.Allow == nil) == (f.Deny == nil) {
		return nil, errors.New("want either allow or deny, with a list of publish, subscribe and connect")
	}
	for _, action := range slices.Concat(f.Allow, f.Deny) {
		switch strings.ToLower(action) {
		case "publish":
			r.publish = true
		case "subscribe":
			r.receive = true
		case "connect":
			r.connect = true
		default:
			return nil, fmt.Errorf("%s: want publish, subscribe or connect", quoted(action))
		}
	}
	err := errors.Join(r.parseTopics(), r.parseAddresses(f.Addresses), r.parseConditions(f.QoS), checkLists(f))
	r.spec = f.specOf(r)
	return r, err
}

// decodeStrict is node.Decode, but refuses unknown keys: a node has no option KnownFields.
func decodeStrict(node *yaml.Node, out *fileRule) error {
	if node.Kind != yaml.MappingNode {
		return errors.New("want keys and values")
	}
	if hasTooManyKeys(node) {
		return fmt.Errorf("has more than %d keys or claims", maxKeys)
	}
	for i := 0; i < len(node.Content); i += 2 {
		if !slices.Contains(ruleKeys, node.Content[i].Value) {
			return unknownKey(node.Content[i].Value, ruleKeys...)
		}
	}
	for i := 0; i < len(node.Content); i += 2 {
		key := node.Content[i].Value
		one := yaml.Node{Kind: yaml.MappingNode, Content: node.Content[i : i+2]} // so that the error can name the key
		if err := one.Decode(new(fileRule)); err != nil && key == "claims" {
			return errors.New("claims: want names with one value each, such as {site: north}")
		} else if err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
		if hasEmptyValue(node.Content[i+1]) {
			return fmt.Errorf("%s: is empty, or has an empty entry; leave the key out for all", key)
		}
	}
	return node.Decode(out)
}

// maxKeys bounds the time of the decoder, which compares each key with all others.
const maxKeys = 256

func hasTooManyKeys(node *yaml.Node) bool {
	return node.Kind == yaml.MappingNode && len(node.Content) > 2*maxKeys || slices.ContainsFunc(node.Content, hasTooManyKeys)
}

// hasEmptyValue reports whether a value is empty or contains an empty value. Such a value is refused:
// if a list that restricts a rule has lost its entries, the rule would apply to more clients.
func hasEmptyValue(node *yaml.Node) bool {
	return node.Tag == "!!null" || slices.ContainsFunc(node.Content, hasEmptyValue)
}

var ruleKeys = []string{
	"allow", "deny", "topics", "users", "clients", "groups", "certificates", "addresses", "listeners", "claims", "anonymous", "qos", "retain",
}

// checkLists refuses empty lists, because it is unclear whether they mean nobody or
// everybody.
func checkLists(f *fileRule) error {
	for name, list := range map[string][]string{
		"topics": f.Topics, "users": f.Users, "clients": f.Clients, "groups": f.Groups,
		"certificates": f.Certificates, "addresses": f.Addresses, "listeners": f.Listeners, "allow": f.Allow, "deny": f.Deny,
	} {
		if list != nil && len(list) == 0 || slices.Contains(list, "") {
			return fmt.Errorf("%s: is empty, or has an empty entry; leave the key out for all", name)
		}
	}
	if f.QoS != nil && len(f.QoS) == 0 || f.Claims != nil && len(f.Claims) == 0 {
		return errors.New("qos or claims is empty; leave the key out for all")
	}
	return nil
}

func (r *rule) parseTopics() error {
	if r.filters == nil {
		if r.publish || r.receive {
			return errors.New("topics: is missing; want [\"#\"] for all")
		}
		return nil
	}
	if !r.publish && !r.receive {
		return errors.New("topics: not allowed in a connect rule")
	}
	for _, f := range r.filters {
		if err := checkPlaceholders(f); err != nil {
			return fmt.Errorf("topic %s: %w", quoted(f), err)
		}
	}
	return nil
}

func (r *rule) parseAddresses(list []string) error {
	for _, text := range list {
		net, err := netip.ParsePrefix(text)
		if err != nil {
			var ip netip.Addr
			if ip, err = netip.ParseAddr(text); err == nil {
				net, err = ip.Prefix(ip.BitLen())
			}
		}
		if err != nil {
			return fmt.Errorf("address %q: want an address, or a network such as 10.0.0.0/8", text)
		}
		if ip := net.Addr(); ip.Is4In6() { // clients' addresses are compared as IPv4
			if net, err = ip.Unmap().Prefix(net.Bits() - 96); err != nil {
				return fmt.Errorf("address %q: write an IPv4 network in IPv4 form, such as 10.0.0.0/8", text)
			}
		}
		r.addresses = append(r.addresses, net.Masked())
	}
	return nil
}

func (r *rule) parseConditions(qos []string) error {
	if (qos != nil || r.retain != nil) && (r.receive || r.connect) {
		return errors.New("qos and retain apply only to publish; put publish in a rule of its own")
	}
	for _, text := range qos {
		q, ok := textfile.ParseNumber(text)
		if !ok || !slices.Contains([]string{"0", "1", "2"}, q.RatString()) {
			return fmt.Errorf("qos %s: want 0, 1 or 2", text)
		}
		r.qos = append(r.qos, packet.QoS(q.Num().Int64()))
	}
	return nil
}
