package types

import (
	"bytes"
	"encoding/json"
	"errors"

	"github.com/shoalmq/shoal/broker/acl"
)

// Rule is one access rule. It has the keys of a rule in a file of acl-rules.
type Rule = acl.Spec

// RuleList has the rules of a user, of a group, or with neither for everybody.
type RuleList struct {
	User  string `json:"user,omitempty"`
	Group string `json:"group,omitempty"`
	Rules []Rule `json:"rules"`
	// Default is what holds if no rule applies. Only the list for everybody has it.
	Default string `json:"default,omitempty" jsonschema:"enum=allow,enum=deny"`
	// It changes with the list.
	Revision string `json:"revision"`
	// ManagedBy is the name of the apply that manages it. The next one undoes a change by hand.
	ManagedBy string `json:"managed_by,omitempty"`
	// Files are the rule files of the node that answers, which apply after the cluster's rules. Only a GET has them.
	Files []RuleFile `json:"files,omitempty"`
	// Note is something that the operator should know.
	Note string `json:"note,omitempty"`
}

// RuleFile has rules of a file: those that may apply to the user, those that name the group, or else all.
type RuleFile struct {
	Path      string   `json:"path"`
	Listeners []string `json:"listeners"`
	Rules     []Rule   `json:"rules"`
	// More counts the rules that are left out, because a list has at most 1,000.
	More    int    `json:"more,omitempty"`
	Default string `json:"default" jsonschema:"enum=allow,enum=deny"`
}

// rules or yaml replaces the list.
//
// It is a request to replace a list of rules, or to set the default.
type RulesChange struct {
	User  string `json:"user,omitempty"`
	Group string `json:"group,omitempty"`
	// They replace the list, unless they are missing.
	Rules []Rule `json:"rules,omitzero"`
	// YAML is the text of a file of acl-rules.
	YAML string `json:"yaml,omitempty"`
	// auto removes the default.
	Default string `json:"default,omitempty" jsonschema:"enum=allow,enum=deny,enum=auto"`
	// Revision: if it is given, the list must still have this revision.
	Revision string `json:"revision,omitempty"`
}

// NewRule is a request to add a rule to a list.
type NewRule struct {
	User  string `json:"user,omitempty"`
	Group string `json:"group,omitempty"`
	Rule  Rule   `json:"rule"`
	// It counts from 1. Without it the rule is appended, unless the list has it already.
	Position int `json:"position,omitempty"`
	// Revision: if it is given, the list must still have this revision.
	Revision string `json:"revision,omitempty"`
}

// RuleRemoval is a request to remove a rule from a list.
type RuleRemoval struct {
	User  string `json:"user,omitempty"`
	Group string `json:"group,omitempty"`
	// It counts from 1.
	Position int `json:"position"`
	// Revision: if it is given, the list must still have this revision.
	Revision string `json:"revision,omitempty"`
}

// AccessQuestion is the question whether a user may do something.
type AccessQuestion struct {
	// User: missing for an anonymous client.
	User   string `json:"user,omitempty"`
	Action string `json:"action" jsonschema:"enum=publish,enum=subscribe,enum=connect"`
	// Topic is a Topic Name to publish to, or a Topic Filter to subscribe to.
	Topic string `json:"topic,omitempty"`
	// Client is the Client Identifier. By default it is the user's fixed one, or else its name.
	Client string `json:"client,omitempty"`
	QoS    int    `json:"qos,omitempty"`
	Retain bool   `json:"retain,omitempty"`
	// Address is the client's IP address.
	Address string `json:"address,omitempty"`
	// Listener: by default, the first one with the cluster's users.
	Listener string `json:"listener,omitempty"`
	// Tenant, unless it is "", is the one to which the client must belong. Topic and Client are always the client's own names.
	Tenant string `json:"-"`
}

// AccessAnswer is the answer to an AccessQuestion.
type AccessAnswer struct {
	Allowed bool `json:"allowed"`
	// By is the place of the rule that decides. It is missing if no rule applies.
	By   string `json:"by,omitempty"`
	Rule *Rule  `json:"rule,omitempty"`
	// Reason is the answer in words.
	Reason string `json:"reason"`
	// Listeners has the answer for each listener and login.
	//
	// It is a pointer so that answers can be compared.
	Listeners *[]ListenerAnswer `json:"listeners,omitempty"`
	// Note is something that the operator should know.
	Note string `json:"note,omitempty"`
}

// ListenerAnswer is the answer for one way to log in at one listener.
type ListenerAnswer struct {
	Listener string `json:"listener"`
	// Login is the part of the authentication, such as cluster. It is missing if none admits the name.
	Login   string `json:"login,omitempty"`
	Allowed bool   `json:"allowed"`
	By      string `json:"by,omitempty"`
	Rule    *Rule  `json:"rule,omitempty"`
	Reason  string `json:"reason"`
}

// UnmarshalJSON refuses an empty user or group.
func (c *RulesChange) UnmarshalJSON(data []byte) error {
	type request RulesChange // without this method
	return decodeForList(data, (*request)(c), &c.User, &c.Group)
}

// UnmarshalJSON refuses an empty user or group.
func (n *NewRule) UnmarshalJSON(data []byte) error {
	type request NewRule // without this method
	return decodeForList(data, (*request)(n), &n.User, &n.Group)
}

// UnmarshalJSON refuses an empty user or group.
func (r *RuleRemoval) UnmarshalJSON(data []byte) error {
	type request RuleRemoval // without this method
	return decodeForList(data, (*request)(r), &r.User, &r.Group)
}

// ErrEmptyOwner refuses a request whose user or group is empty. An unset variable of a script must not mean everybody.
var ErrEmptyOwner = errors.New("user or group is empty: give a name, or leave both out for everybody's list")

// decodeForList decodes a request, whose fields user and group select a list of rules.
func decodeForList(data []byte, request any, user, group *string) error {
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	if err := d.Decode(request); err != nil || *user != "" || *group != "" {
		return err
	}
	var given struct{ User, Group json.RawMessage }
	if err := json.Unmarshal(data, &given); err != nil || given.User == nil && given.Group == nil {
		return err
	}
	return ErrEmptyOwner
}
