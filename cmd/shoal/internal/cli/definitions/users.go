package definitions

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/migrate/userfile"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// userShape has the keys of an entry of users, which is one user or a table.
type userShape struct {
	Name        string       `yaml:"name" doc:"the user name"`
	Tenant      string       `yaml:"tenant" doc:"the user's tenant; with table, that of all its users. If missing, the user is the operator's"`
	Description string       `yaml:"description" doc:"a text for people"`
	Groups      []string     `yaml:"groups" doc:"the user's groups, whose rules apply in this order; with table, groups of all its users before their own"`
	ClientID    string       `yaml:"client-id" doc:"the only Client Identifier that the user may have"`
	Expires     string       `yaml:"expires" doc:"the last day, such as 2030-01-31, or the end, such as 2030-01-31T18:00:00Z"`
	Disabled    bool         `yaml:"disabled" doc:"the user cannot log in"`
	Role        string       `yaml:"role" doc:"view, read, operate or admin: lets the user log in to the console and the API"`
	Certificate string       `yaml:"certificate" doc:"the SHA-256 fingerprint of the only certificate that stands for the user, or none"`
	Rules       []types.Rule `yaml:"rules" doc:"the user's own access rules"`

	Table     string            `yaml:"table" doc:"in place of name: a CSV file with a user in each row"`
	Columns   map[string]string `yaml:"columns" doc:"with table: the titles of columns that are not recognised, such as {user: Serial}"`
	DateOrder string            `yaml:"date-order" doc:"with table: dmy or mdy, if the table does not show how to read 01/02/2030"`
}

var userKeys = []string{"name", "tenant", "description", "groups", "client-id", "expires", "disabled", "role", "certificate", "rules"}

func (r *reader) readUsers(list *yaml.Node) {
	for _, item := range r.items("users", list) {
		if valueAt(item, "table") != nil {
			r.readTable(item)
		} else if name, what, ok := r.entryName(types.KindUser, item); ok {
			u := types.UserDefinition{Name: name}
			r.eachKey(item, what, userKeys, func(key string, v *yaml.Node) { r.readUserKey(&u, what, key, v) })
			r.Users = append(r.Users, u)
		}
	}
}

// entryName defines the thing that an entry names. what begins the errors about its keys.
func (r *reader) entryName(kind string, item *yaml.Node) (name, what string, ok bool) {
	v := valueAt(item, "name")
	if v == nil {
		r.fail(item, "%ss: the entry has no key name", kind)
		return "", "", false
	}
	name, ok = r.text(kind+"s: ", "name", v)
	return name, fmt.Sprintf("%s %.256q: ", kind, name), ok && r.define(kind, name, item)
}

// readUserKey does not use config.Decode for a whole user, which would take seconds for a fleet.
func (r *reader) readUserKey(u *types.UserDefinition, what, key string, v *yaml.Node) {
	switch key {
	case "groups":
		u.Groups = r.groupNames(what, v)
		return
	case "rules":
		u.Rules = r.rules(what, v)
		return
	}
	text, ok := r.text(what, key, v)
	if !ok {
		return
	}
	var err error
	switch key {
	case "description":
		u.Description = strings.TrimSuffix(text, "\n") // a folded block ends with one
	case "tenant":
		u.Tenant = text
	case "client-id":
		u.ClientID = text
	case "expires":
		if u.Expires, err = time.Parse(time.RFC3339, text); err != nil {
			u.Expires, err = userfile.ParseEnd(text)
		}
	case "disabled":
		u.Disabled, err = value.Bool(text)
	case "role":
		u.Role = strings.ToLower(text)
	case "certificate":
		u.Certificate = text
	}
	if err != nil {
		r.fail(v, "%s%s: %s", what, key, strings.TrimSuffix(err.Error(), ", or import with --date-order dmy or mdy"))
	}
}

func (r *reader) groupNames(what string, v *yaml.Node) (names []string) {
	isNoName := func(n *yaml.Node) bool { return n.Kind != yaml.ScalarNode || n.Tag == "!!null" }
	switch {
	case v.Tag == "!!null":
		r.text(what, "groups", v)
	case v.Kind != yaml.SequenceNode || slices.ContainsFunc(v.Content, isNoName):
		r.check(config.Decode(r.path, what+"groups", v, &names))
	default: // the form of an export, for which Decode is too slow
		for _, n := range v.Content {
			names = append(names, n.Value)
		}
	}
	return names
}

func writeUsers(d *types.Definitions) (any, error) {
	list := &yaml.Node{Kind: yaml.SequenceNode} // also an empty one, because an empty file is refused
	for i := range d.Users {
		u, m := &d.Users[i], newMapping()
		m.text("name", u.Name)
		m.text("tenant", u.Tenant)
		m.text("description", u.Description)
		m.texts("groups", u.Groups)
		m.text("client-id", u.ClientID)
		if !u.Expires.IsZero() {
			m.plain("expires", u.Expires.UTC().Format(time.RFC3339Nano))
		}
		if u.Disabled {
			m.plain("disabled", "true")
		}
		m.text("role", u.Role)
		m.text("certificate", u.Certificate)
		m.rules(u.Rules)
		list.Content = append(list.Content, m.Node)
	}
	return list, nil
}
