package admin

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/cluster/backup"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// definer is a Connectors that keeps definitions in the cluster. The methods of defined.Service say what each does.
type definer interface {
	Add(context.Context, connector.Draft) (connector.Status, error)
	Edit(context.Context, connector.Draft) (connector.Status, error)
	Source(ctx context.Context, name string) (connector.Source, error)
	Preview(context.Context, connector.Draft, *target.Message) (connector.Tested, error)
	Restore(ctx context.Context, name string, data []byte) error
}

func withDefiner[T any](r *request, name string, f func(definer) (T, error)) (T, error) {
	return withConnector(r, name, func(c Connectors) (none T, _ error) {
		if d, ok := c.(definer); ok {
			return f(d)
		}
		return none, &Refusal{http.StatusNotFound, "this node cannot define connectors"}
	})
}

// defineConnector returns the function of an endpoint that stores a definition. The audit log gets no key of the target,
// because a URL may have a token that Shoal cannot recognize.
func defineConnector(store func(definer, context.Context, connector.Draft) (connector.Status, error)) func(*request, connector.Draft) (connector.Status, error) {
	return func(r *request, d connector.Draft) (connector.Status, error) {
		s, err := withDefiner(r, d.Name, func(c definer) (connector.Status, error) { return store(c, r.Context(), d) })
		args := []any{"connector", access.Logged(d.Name)}
		if err == nil { // only then are the names of the files known to be keys
			args = append(args, "kind", s.Kind, "topics", access.Logged(strings.Join(s.Topics, " ")), "new_files", slices.Sorted(maps.Keys(d.Files)), "no_check", d.NoCheck)
		}
		r.logChange(err, args...)
		return s, err
	}
}

func showDefinition(r *request) (connector.Source, error) {
	return withDefiner(r, r.query.Name, func(d definer) (connector.Source, error) { return d.Source(r.Context(), r.query.Name) })
}

// restoreDefinitions stores the definitions of connectors in a part of a backup, and takes them out of it.
func restoreDefinitions(r *request, part *shoalpb.BackupUsers) error {
	var others []*shoalpb.UserChange
	for _, c := range part.Changes {
		name, is := strings.CutPrefix(c.Group, backup.DefinitionPrefix)
		if !is {
			others = append(others, c)
			continue
		}
		_, err := withDefiner(r, name, func(d definer) (any, error) { return nil, d.Restore(r.Context(), name, c.Rules.GetRules()) })
		if r.logChange(err, "restore", "connector", "connector", access.Logged(name)); err != nil {
			return err
		}
	}
	part.Changes = others
	return nil
}
