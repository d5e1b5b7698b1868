package directory

import (
	"errors"
	"slices"
	"strings"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file has the connectors that are defined in the cluster. They change with ChangeUsers, so that they share its
// revisions, and are visible on all nodes when it returns.

// Format 14 has no record for a connector. It keeps the definition and the secrets as the rules of two groups, whose names
// are these prefixes and the connector's name. No real group has a control character in its name.
const (
	OldDefinitionPrefix = "\x01connector/"
	OldSecretsPrefix    = "\x01secrets/"
)

// noOldSecrets is what format 14 stores for a connector without secrets. After a restore it is "null".
const noOldSecrets = "{}"

// Connectors returns the stored connectors by name, whatever the format. They are read only. One without a definition is being
// removed.
func (u *Users) Connectors() []*shoalpb.StoredConnector {
	list := *u.connectors
	for _, g := range u.oldConnectorGroups() {
		list = withConnector(list, fromOldGroup(list, g.Name, g.Rules))
	}
	return list
}

// Connector returns one of Connectors, nil if there is none of this name.
func (u *Users) Connector(name string) *shoalpb.StoredConnector {
	return findConnector(u.Connectors(), name)
}

// IsOfConnector reports whether the group is none, but a part of a connector of format 14.
func (g UserGroup) IsOfConnector() bool {
	return strings.HasPrefix(g.Name, OldDefinitionPrefix) || strings.HasPrefix(g.Name, OldSecretsPrefix)
}

func (u *Users) oldConnectorGroups() (list []UserGroup) {
	u.EachGroup(OldDefinitionPrefix, func(g UserGroup) bool {
		if g.IsOfConnector() {
			list = append(list, g)
		}
		return g.IsOfConnector()
	})
	return list
}

// fromOldGroup returns the connector of list that a group belongs to, with that group's part replaced.
func fromOldGroup(list []*shoalpb.StoredConnector, group string, rules *shoalpb.RuleList) *shoalpb.StoredConnector {
	if name, is := strings.CutPrefix(group, OldDefinitionPrefix); is {
		return &shoalpb.StoredConnector{Name: name, Definition: rules.GetRules(), Secrets: findConnector(list, name).GetSecrets()}
	}
	c := &shoalpb.StoredConnector{Name: strings.TrimPrefix(group, OldSecretsPrefix)}
	c.Definition = findConnector(list, c.Name).GetDefinition()
	if text := string(rules.GetRules()); text != noOldSecrets && text != "null" {
		c.Secrets = rules.GetRules()
	}
	return c
}

func isRemoved(c *shoalpb.StoredConnector) bool {
	return len(c.Definition)+len(c.Secrets)+len(c.EncryptedSecrets)+len(c.ManagedBy) == 0
}

func compareConnector(c *shoalpb.StoredConnector, name string) int {
	return strings.Compare(c.Name, name)
}

func findConnector(list []*shoalpb.StoredConnector, name string) *shoalpb.StoredConnector {
	if i, found := slices.BinarySearchFunc(list, name, compareConnector); found {
		return list[i]
	}
	return nil
}

// withConnector returns a copy of list in which c is added, replaced or removed.
func withConnector(list []*shoalpb.StoredConnector, c *shoalpb.StoredConnector) []*shoalpb.StoredConnector {
	i, found := slices.BinarySearchFunc(list, c.Name, compareConnector)
	before, after := list[:i], list[i+boolToInt(found):]
	if isRemoved(c) {
		return slices.Concat(before, after)
	}
	return slices.Concat(before, []*shoalpb.StoredConnector{c}, after)
}

func (u *Users) setConnector(c *shoalpb.StoredConnector) {
	u.bytes -= findConnector(*u.connectors, c.Name).SizeVT()
	u.connectors = new(withConnector(*u.connectors, c))
	u.bytes += findConnector(*u.connectors, c.Name).SizeVT()
}

// changeConnector applies c and returns true if it is for the record of a connector. A change in the form of format 14
// may have been on its way while the version rose.
func (t *userTable) changeConnector(c *shoalpb.UserChange, version uint32) bool {
	stored := c.Connector
	if stored == nil && c.Name == "" && hasConnectorRecords(version) && (UserGroup{Name: c.Group}).IsOfConnector() {
		stored = fromOldGroup(*t.working.connectors, c.Group, c.Rules)
	}
	if stored == nil {
		return false
	}
	t.working.setConnector(stored)
	t.working.rulesRevision = t.working.revision
	t.dirtyConnectors.add(stored.Name)
	return true
}

// migrateConnectors gives the connectors of format 14 their records, if the cluster's version has them.
func (t *userTable) migrateConnectors(version uint32) {
	u := &t.working
	groups := u.oldConnectorGroups()
	if len(groups) == 0 || !hasConnectorRecords(version) {
		return
	}
	for _, g := range groups {
		c := fromOldGroup(*u.connectors, g.Name, g.Rules)
		u.setConnector(c)
		u.setRules(g.Name, nil)
		t.dirtyConnectors.add(c.Name)
		t.dirtyRules.add(g.Name)
	}
	t.current = u.snapshot()
}

func (u *Users) connectorRow(name string) row {
	r := row{bucket: bucketConnectors, key: []byte(rulesKeyPrefix + name)}
	if c := findConnector(*u.connectors, name); c != nil {
		r.value = encode(&shoalpb.ConnectorRow{Format: rowFormat, Connector: c})
	}
	return r
}

func (t *userTable) loadConnector(_, v []byte) error {
	var r shoalpb.ConnectorRow
	if err := decode(v, &r); err != nil {
		return err
	}
	if r.Connector == nil {
		return errors.New("the row has no connector")
	}
	t.working.setConnector(r.Connector)
	return nil
}
