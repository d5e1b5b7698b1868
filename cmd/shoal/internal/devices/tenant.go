package devices

import (
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
)

// mounted returns the query with the cluster's names. Its prefix keeps it within its tenant.
func (q Query) mounted() Query {
	if q.Prefix = q.Namespace.MountClient(q.Prefix); q.Client != "" {
		q.Client = q.Namespace.MountClient(q.Client)
	}
	return q
}

// predatesTenant reports whether a row is left from an earlier tenant with the name of the query's.
func (q *Query) predatesTenant(w *row) bool {
	return q.Namespace != nil && w.connectedTo == "" && w.record.seen > 0 && w.record.seen < int64(q.Namespace.CreatedUs/1e6)
}

// inTenant returns a page of a tenant's devices with its names. It leaves out the errors of nodes.
func (p Page) inTenant(ns *topic.Namespace, notes []string) Page {
	for i := range p.Items {
		d := &p.Items[i]
		d.Client, _ = ns.UnmountClient(d.Client)
		d.WillTopic, _ = ns.Unmount(d.WillTopic)
		d.DeniedTopic, _ = ns.Unmount(d.DeniedTopic)
	}
	if client, ok := strings.CutPrefix(p.Next, clientKind+":"); ok {
		client, _ = ns.UnmountClient(client)
		p.Next = clientKind + ":" + client
	}
	if len(p.Missing) > 0 {
		notes = slices.Concat([]string{"no answer from node " + strings.Join(p.Missing, ", ")}, notes)
	}
	p.Note = strings.Join(notes, "; ")
	return p
}
