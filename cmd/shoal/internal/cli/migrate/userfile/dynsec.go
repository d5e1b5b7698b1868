package userfile

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// defaultsGroup is the last group of each user from dynamic-security.json. It has the file's default
// access and denies the rest, so that these users get nothing from the cluster's other rules.
const defaultsGroup = "mosquitto-defaults"

// reference names a role, a group or a client, with its priority.
type reference struct {
	Rolename, Groupname, Username string
	Priority                      *int
}

// byPriority sorts as Mosquitto does: the highest priority first, and then by name.
func byPriority(list []reference) []reference {
	priority := func(r reference) int {
		if r.Priority == nil {
			return -1
		}
		return *r.Priority
	}
	slices.SortStableFunc(list, func(a, b reference) int {
		return cmp.Or(cmp.Compare(priority(b), priority(a)), cmp.Compare(a.Rolename, b.Rolename), cmp.Compare(a.Groupname, b.Groupname))
	})
	return list
}

// dynsec converts the file of Mosquitto's dynamic security plugin.
//
// Mosquitto asks a client's own roles, and then those of its groups. Shoal asks a user's rules, and
// then those of its groups. So the roles of a client become the rules of the user, and the roles of a
// group those of the group, unless they depend on each other: see converter.isSeparable.
type dynsec struct {
	out          *collector
	converter    converter
	roles        map[string]*role
	groups       map[string][]*role
	memberships  map[string][]reference // by user
	missingRoles map[string]bool
}

func readDynamicSecurity(c *collector, members map[string]node) error {
	c.Format = "Mosquitto's dynamic security"
	d := &dynsec{out: c, roles: map[string]*role{}, groups: map[string][]*role{}, memberships: map[string][]reference{}}
	d.missingRoles, d.converter.cache = map[string]bool{}, map[string][]types.Rule{}
	if n := members["defaultACLAccess"]; n.text != nil {
		if err := n.decode(&d.converter.defaults); err != nil {
			return fmt.Errorf("line %d: defaultACLAccess: %w", n.line, err)
		}
	}
	for _, key := range []string{"clients", "groups", "roles"} {
		if n := members[key]; n.text != nil && !n.is('[') {
			return fmt.Errorf("line %d: %s: want a list", n.line, key)
		}
	}
	// Only Mosquitto 2.1 replaces %c and %u, and only it writes changeIndex.
	hasPlaceholders := members["changeIndex"].text != nil
	for _, n := range members["roles"].children() {
		r, err := readRole(c, n, hasPlaceholders)
		if err != nil {
			return fmt.Errorf("line %d: role %.60q: %w", n.line, r.name, err)
		}
		if d.roles[r.name] == nil {
			r.id, d.roles[r.name] = len(d.roles), r
		}
	}
	for _, n := range members["groups"].children() {
		if err := d.readGroup(n); err != nil {
			return fmt.Errorf("line %d: group: %w", n.line, err)
		}
	}
	c.Lists = append(c.Lists, RuleList{Group: defaultsGroup, Rules: d.converter.defaultRules()})
	if err := d.readAnonymousGroup(members["anonymousGroup"]); err != nil {
		return fmt.Errorf("anonymousGroup: %w", err)
	}
	for _, n := range members["clients"].children() {
		u, err := d.readClient(n)
		if errors.Is(err, errTooManySteps) {
			return err
		}
		if c.add(u, err); c.err != nil {
			break
		}
		delete(d.memberships, u.Name)
	}
	for _, name := range slices.Sorted(maps.Keys(d.memberships)) {
		c.note(0, name, "is listed in the group %.60q, but is no client", d.memberships[name][0].Groupname)
	}
	return nil
}

// find returns the roles in their order. Like Mosquitto, it skips those that do not exist.
func (d *dynsec) find(list []reference) (roles []*role) {
	for _, ref := range byPriority(list) {
		if r := d.roles[ref.Rolename]; r != nil {
			roles = append(roles, r)
		} else if !d.missingRoles[ref.Rolename] {
			d.missingRoles[ref.Rolename] = true
			d.out.note(0, "", "the role %.60q is used, but not defined", ref.Rolename)
		}
	}
	return roles
}

func (d *dynsec) readGroup(n node) error {
	var name string
	var roles, clients []reference
	for key, value := range n.children() { // one by one, because a group may have very many clients
		var err error
		switch strings.ToLower(key) {
		case "groupname":
			err = value.decode(&name)
		case "roles":
			err = value.decode(&roles)
		case "clients":
			for _, client := range value.children() {
				var member reference
				if err = cmp.Or(err, client.decode(&member)); member.Username != "" {
					clients = append(clients, member)
				}
			}
		}
		if err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	if _, isRepeated := d.groups[name]; isRepeated || name == "" || name == defaultsGroup {
		return fmt.Errorf("the name %.60q is empty, reserved, or used twice", name)
	}
	d.groups[name] = d.find(roles)
	for _, client := range clients {
		client.Groupname = name
		d.memberships[client.Username] = append(d.memberships[client.Username], client)
	}
	rules, err := d.converter.rules(d.groups[name], false)
	if err != nil {
		return fmt.Errorf("%.60q: %w", name, err)
	}
	d.out.Lists = append(d.out.Lists, RuleList{Group: name, Rules: append([]types.Rule{}, rules...)})
	return nil
}

// readAnonymousGroup gives everybody rules that apply only to clients without a user name.
func (d *dynsec) readAnonymousGroup(n node) error {
	var name string
	if n.text != nil {
		if err := n.decode(&name); err != nil {
			return err
		}
	}
	roles, ok := d.groups[name]
	if !ok {
		d.out.note(0, "", "there is no anonymousGroup, so no rules are set for clients without a user name. Set some before you allow such clients")
		return nil
	}
	rules, err := d.converter.rules(roles, true)
	rules = slices.Concat(rules, d.converter.defaultRules())
	for i := range rules {
		rules[i].Anonymous = new(true)
	}
	d.out.Lists = append(d.out.Lists, RuleList{Everybody: true, Rules: rules})
	return err
}

func (d *dynsec) readClient(n node) (u User, err error) {
	var e struct {
		Username, Textname, Textdescription string
		ClientID                            *string
		Password, Salt                      string
		Iterations                          int
		Encoded                             string `json:"encoded_password"`
		Disabled                            *bool
		Roles                               []reference
	}
	err = n.decode(&e)
	u.Line, u.Name, u.Stated = n.line, e.Username, types.PropertyGroups|types.PropertyRules
	if e.Disabled != nil {
		u.Disabled, u.Stated = *e.Disabled, u.Stated|types.PropertyDisabled
	}
	u.Description = shorten(oneLine.Replace(cmp.Or(e.Textname, e.Textdescription)))
	if e.ClientID != nil {
		u.ClientID = *e.ClientID
	}
	switch {
	case err != nil:
		return u, err
	case e.ClientID != nil && u.ClientID == "":
		return u, errors.New("clientid is empty, so Mosquitto accepts no Client Identifier; remove the key to allow all")
	case e.Encoded != "":
		u.Hashes = []string{e.Encoded}
	case e.Password != "":
		u.Hashes = []string{fmt.Sprintf("$7$%d$%s$%s", e.Iterations, e.Salt, e.Password)}
	default:
		d.out.note(u.Line, u.Name, "has no password, and cannot log in until shoal user passwd gives it one")
	}
	parts := [][]*role{d.find(e.Roles)}
	for _, m := range byPriority(d.memberships[u.Name]) {
		if len(u.Groups) == maxGroups {
			return u, fmt.Errorf("is in more than %d groups", maxGroups)
		}
		if !slices.Contains(u.Groups, m.Groupname) {
			u.Groups, parts = append(u.Groups, m.Groupname), append(parts, d.groups[m.Groupname])
		}
	}
	u.Groups = append(u.Groups, defaultsGroup)
	u.Rules, err = d.converter.userRules(parts)
	return u, err
}

const (
	// maxGroups leaves one of a user's groups for defaultsGroup.
	maxGroups           = 31
	maxDescriptionBytes = 256
)

func shorten(description string) string {
	return strings.ToValidUTF8(description[:min(len(description), maxDescriptionBytes)], "")
}
