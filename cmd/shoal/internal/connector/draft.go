package connector

import (
	"context"
	"maps"
	"slices"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file has what package defined needs of the Manager, and its requests and answers.

// Draft is a request to store a definition in the cluster.
//
// Files has secrets: never log it.
type Draft struct {
	Name string `json:"name"`
	// YAML is the keys of one connector as in the configuration file, in YAML or JSON. An edit without it keeps them. A key that
	// names a file has the value (stored), unless files has its contents.
	YAML string `json:"yaml,omitempty"`
	// Files are the contents of files by their keys: url-file, password-file, secret-file, headers-file, ca, cert and key. An
	// entry also sets its key.
	Files map[string]string `json:"files,omitempty"`
	// An edit is refused if the definition has another revision.
	Revision string `json:"revision,omitempty"`
	// NoCheck: do not connect to the target first.
	NoCheck bool `json:"no_check,omitempty"`
}

// Source is a definition that the cluster stores, without its files.
type Source struct {
	Name string `json:"name"`
	// Its keys. Those that name files have the value (stored).
	YAML string `json:"yaml"`
	// It changes with each edit.
	Revision string `json:"revision"`
	// Missing are the keys whose secrets must be given again after a restore.
	Missing []string `json:"missing,omitempty"`
}

// ClashRemedy says what to do about a connector that both the cluster and a file define.
func ClashRemedy(name string) string {
	return "take it out of the files, or delete the cluster's definition with: shoal connector remove " + name
}

// InFiles returns, by the name of a connector, the nodes that answer and have it in their files.
func (m *Manager) InFiles(ctx context.Context) map[string][]string {
	reports, nodes := m.askNodes(ctx), map[string][]string{}
	for _, node := range slices.Sorted(maps.Keys(reports)) {
		for name, r := range reports[node].Defined {
			if !r.InCluster {
				nodes[name] = append(nodes[name], node)
			}
		}
	}
	return nodes
}

// AwaitDefinition waits some seconds until the nodes have a definition, and one of them has put it in force.
func (m *Manager) AwaitDefinition(ctx context.Context, name string, hash uint64) {
	m.awaitReports(ctx, func(all []nodeReport) bool {
		return !slices.ContainsFunc(all, func(r nodeReport) bool { return r.Defined[name].Hash != hash }) &&
			slices.ContainsFunc(all, func(r nodeReport) bool { return r.Defined[name].State != Waiting })
	})
}

// End deletes the session of a connector whose definition was removed, and updates s with what it had. It first waits some
// seconds for the connector's jobs, which would create the session again.
func (m *Manager) End(ctx context.Context, s *Status) error {
	m.awaitReports(ctx, func(all []nodeReport) bool {
		return !slices.ContainsFunc(all, func(r nodeReport) bool { return slices.Contains(r.Jobs, s.Name) })
	})
	_ = m.Recount(ctx, s) // the shard counts the messages anyway
	return m.change(ctx, s.Name, &shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_REMOVE})
}

// BeginsToPushOut reports whether other limits would make new messages push old ones out of a connector's queue, which its
// present limits do not. above is how many messages would be beyond them.
func (m *Manager) BeginsToPushOut(ctx context.Context, name string, limits *shoalpb.QueueLimits) (begins bool, above uint64, err error) {
	i, err := m.node.Inventory.Connector(ctx, clientOf(name), 0, 0)
	s := i.GetSession()
	if does, _ := s.GetLimits().PushesOut(s.GetQueued(), s.GetQueuedBytes()); does || err != nil {
		return false, 0, err
	}
	begins, above = limits.PushesOut(s.GetQueued(), s.GetQueuedBytes())
	return begins, above, nil
}
