package connector

import (
	"context"
	"maps"
	"slices"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file has what package defined needs of the Manager, and its requests and answers.

// Draft asks the cluster to store a definition. openapi.json describes its fields. Files has secrets: never log it.
type Draft struct {
	Name     string            `json:"name"`
	YAML     string            `json:"yaml,omitempty"`
	Files    map[string]string `json:"files,omitempty"`
	Revision string            `json:"revision,omitempty"`
	NoCheck  bool              `json:"no_check,omitempty"`
}

// Source is a definition that the cluster stores, without its files.
type Source struct {
	Name     string `json:"name"`
	YAML     string `json:"yaml"`
	Revision string `json:"revision"`
	// Missing are the keys whose files the cluster lacks.
	Missing []string `json:"missing,omitempty"`
}

// ClashRemedy says what to do about a connector that both the cluster and a file define.
func ClashRemedy(name string) string {
	return "take it out of the files, or delete the cluster's definition with: shoal connector remove " + name
}

// InFilesOf returns the nodes that answer and have a connector in their files.
func (m *Manager) InFilesOf(ctx context.Context, name string) []string {
	reports := m.askNodes(ctx)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(reports)), func(node string) bool {
		r, has := reports[node].Defined[name]
		return !has || r.InCluster
	})
}

// AwaitDefinition waits some seconds until the nodes have a definition, and one of them has put it in force.
func (m *Manager) AwaitDefinition(ctx context.Context, name string, hash uint64) {
	m.awaitReports(ctx, func(all []nodeReport) bool {
		return !slices.ContainsFunc(all, func(r nodeReport) bool { return r.Defined[name].Hash != hash }) &&
			slices.ContainsFunc(all, func(r nodeReport) bool { return r.Defined[name].State != Waiting })
	})
}

// End deletes the session of a connector whose definition was removed. It first waits some seconds for the connector's
// jobs, which would create the session again.
func (m *Manager) End(ctx context.Context, name string) error {
	m.awaitReports(ctx, func(all []nodeReport) bool {
		return !slices.ContainsFunc(all, func(r nodeReport) bool { return slices.Contains(r.Jobs, name) })
	})
	return m.change(ctx, name, &shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_REMOVE})
}
