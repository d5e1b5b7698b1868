package acl

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Spec is one rule as data. It has the keys of a rule in YAML: see file.
type Spec struct {
	Allow        []string          `json:"allow,omitempty" yaml:"allow,omitempty"`
	Deny         []string          `json:"deny,omitempty" yaml:"deny,omitempty"`
	Topics       []string          `json:"topics,omitempty" yaml:"topics,omitempty"`
	Users        []string          `json:"users,omitempty" yaml:"users,omitempty"`
	Clients      []string          `json:"clients,omitempty" yaml:"clients,omitempty"`
	Groups       []string          `json:"groups,omitempty" yaml:"groups,omitempty"`
	Certificates []string          `json:"certificates,omitempty" yaml:"certificates,omitempty"`
	Addresses    []string          `json:"addresses,omitempty" yaml:"addresses,omitempty"`
	Listeners    []string          `json:"listeners,omitempty" yaml:"listeners,omitempty"`
	Claims       map[string]string `json:"claims,omitempty" yaml:"claims,omitempty"`
	Anonymous    *bool             `json:"anonymous,omitempty" yaml:"anonymous,omitempty"`
	QoS          []int             `json:"qos,omitempty" yaml:"qos,omitempty"`
	Retain       *bool             `json:"retain,omitempty" yaml:"retain,omitempty"`
}

// UnmarshalJSON refuses unknown keys and null, as ParseYAML does. Without a condition that was meant to
// restrict it, the rule would apply to more clients.
func (s *Spec) UnmarshalJSON(data []byte) error {
	type fields Spec // without this method
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	if err := d.Decode((*fields)(s)); err != nil || !bytes.Contains(data, []byte("null")) {
		return err
	}
	var values map[string]any
	if err := json.Unmarshal(data, &values); err != nil {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if hasNull(values[key]) {
			return fmt.Errorf("%s: is empty, or has an empty entry; leave the key out for all", key)
		}
	}
	return nil
}

// hasNull reports whether a value of JSON is null or contains null.
func hasNull(value any) bool {
	switch v := value.(type) {
	case []any:
		return slices.ContainsFunc(v, hasNull)
	case map[string]any:
		return slices.ContainsFunc(slices.Collect(maps.Values(v)), hasNull)
	}
	return value == nil
}

// maxSpecMarks bounds the characters that can begin a value, because the parser takes memory for all values
// before any is checked.
const maxSpecMarks = 100_000

// ParseSpecs reads what ParseYAML reads. byDefault is "allow", "deny", or "" if the text has no default.
func ParseSpecs(data []byte) (specs []Spec, byDefault string, err error) {
	marks := 0
	for _, mark := range []byte(",-:?[{") {
		marks += bytes.Count(data, []byte{mark})
	}
	if marks > maxSpecMarks {
		return nil, "", errors.New("has far more values than one list of rules may have: use placeholders such as %u, or give rules to users and groups")
	}
	rules, byDefault, err := parseYAML("", data)
	if err != nil {
		return nil, "", err
	}
	specs = make([]Spec, len(rules.rules))
	for i := range rules.rules {
		specs[i] = *rules.rules[i].spec
	}
	return specs, byDefault, nil
}

// ParseSpec reads one rule of what ParseYAML reads.
func ParseSpec(node *yaml.Node) (Spec, error) {
	r, err := parseRule(node)
	if err != nil {
		return Spec{}, err
	}
	return *r.spec, nil
}

// Compile returns a list of rules for a Source. name, such as "group plant", appears in decisions and the log.
func Compile(name string, specs []Spec) (*Rules, error) {
	out := &Rules{}
	for i := range specs {
		r, err := specs[i].compile()
		if err != nil {
			return nil, fmt.Errorf("rule %d: %w", i+1, err)
		}
		r.where = fmt.Sprintf("%s, rule %d", name, i+1)
		out.rules = append(out.rules, *r)
	}
	return out, nil
}

// Check returns what is wrong with the rule.
func (s Spec) Check() error {
	_, err := s.compile()
	return err
}

// AllowsTopics reports whether the rule allows to publish or subscribe.
func (s Spec) AllowsTopics() bool { return len(s.Allow) > 0 && len(s.Topics) > 0 }

// String returns the rule as one line of YAML.
func (s Spec) String() string {
	var node yaml.Node
	if err := node.Encode(s); err != nil {
		return err.Error()
	}
	node.Style = yaml.FlowStyle
	text, err := yaml.Marshal(&node)
	if err != nil {
		return err.Error()
	}
	return strings.TrimSpace(string(text))
}

func (s *Spec) compile() (*rule, error) {
	f := fileRule{
		Allow: s.Allow, Deny: s.Deny, Topics: s.Topics, Users: s.Users, Clients: s.Clients, Groups: s.Groups, Certificates: s.Certificates,
		Addresses: s.Addresses, Listeners: s.Listeners, Claims: s.Claims, Anonymous: (*yesNo)(s.Anonymous), Retain: (*yesNo)(s.Retain),
	}
	if s.QoS != nil {
		f.QoS = words{}
	}
	for _, qos := range s.QoS {
		f.QoS = append(f.QoS, strconv.Itoa(qos))
	}
	return f.compile()
}

// specOf returns the Spec of a rule, which f has made, with its actions in lower case.
func (f *fileRule) specOf(r *rule) *Spec {
	lower := func(actions words) (out []string) {
		for _, action := range actions {
			out = append(out, strings.ToLower(action))
		}
		return out
	}
	s := &Spec{
		Allow: lower(f.Allow), Deny: lower(f.Deny), Topics: f.Topics, Users: f.Users, Clients: f.Clients, Groups: f.Groups, Certificates: f.Certificates,
		Addresses: f.Addresses, Listeners: f.Listeners, Claims: f.Claims, Anonymous: r.anonymous, Retain: r.retain,
	}
	for _, qos := range r.qos {
		s.QoS = append(s.QoS, int(qos))
	}
	return s
}
