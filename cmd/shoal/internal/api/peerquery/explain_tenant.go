package peerquery

import (
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
)

// This file keeps from a tenant's explanation what only the node can tell apart. Facts.InTenant does the rest.

// isStranger reports whether the name with which a tenant's client came at some time is now that of somebody else's user. A user
// of the operator is none if it existed then, and a listener leads it into the tenant.
func (n *Node) isStranger(ns *topic.Namespace, name string, at time.Time) bool {
	if ns == nil {
		return false
	}
	u := n.Cluster.Users().Find(name).Decode()
	if u == nil || u.Tenant == ns.Tenant {
		return false
	}
	return u.Tenant != "" || int64(u.CreatedMs/1000) > at.Unix() ||
		!slices.ContainsFunc(n.Users.Listeners, func(l users.Listener) bool { return l.Tenant == ns.Tenant })
}

// withoutPaths leaves only the names of this node's rule and password files in a text for a tenant.
func (n *Node) withoutPaths(ns *topic.Namespace, text string) string {
	if ns == nil {
		return text
	}
	for _, l := range n.Users.Listeners {
		paths := []string{l.RuleFile}
		for _, p := range l.Chain {
			paths = append(paths, p.File)
		}
		for _, path := range paths {
			if path != "" {
				text = strings.ReplaceAll(text, path, filepath.Base(path))
			}
		}
	}
	return text
}
