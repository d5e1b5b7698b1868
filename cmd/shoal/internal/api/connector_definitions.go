package api

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/cluster/backup"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// defineConnector returns the function of an endpoint that stores a definition. The audit log gets no key of the target,
// because a URL may have a token that Shoal cannot recognize.
func defineConnector(store func(Connectors, context.Context, connector.Draft) (connector.Status, error)) func(*request, connector.Draft) (connector.Status, error) {
	return func(r *request, d connector.Draft) (connector.Status, error) {
		s, err := withConnector(r, d.Name, func(c Connectors) (connector.Status, error) { return store(c, r.Context(), d) })
		args := []any{"connector", access.Logged(d.Name)}
		if err == nil { // only then are the names of the files known to be keys
			args = append(args, "kind", s.Kind, "topics", access.Logged(strings.Join(s.Topics, " ")), "new_files", slices.Sorted(maps.Keys(d.Files)), "no_check", d.NoCheck)
		}
		r.logChange(err, args...)
		return s, err
	}
}

func showDefinition(r *request) (connector.Source, error) {
	return withConnector(r, r.query.Name, func(d Connectors) (connector.Source, error) { return d.Source(r.Context(), r.query.Name) })
}

// restoreDefinitions stores the definitions of connectors in a part of a backup, and takes them out of it.
func restoreDefinitions(r *request, part *shoalpb.BackupUsers) error {
	var others []*shoalpb.UserChange
	for _, c := range part.Changes {
		stored := c.Connector
		if name, isOld := strings.CutPrefix(c.Group, backup.DefinitionPrefix); isOld {
			stored = &shoalpb.StoredConnector{Name: name, Definition: c.Rules.GetRules()}
		}
		if stored == nil {
			others = append(others, c)
			continue
		}
		name := stored.Name
		_, err := withConnector(r, name, func(d Connectors) (any, error) { return nil, d.Restore(r.Context(), stored) })
		if r.logChange(err, "restore", "connector", "connector", access.Logged(name)); err != nil {
			return err
		}
	}
	part.Changes = others
	return nil
}
