package broker

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file brings a tenant's client into its topic.Namespace. Names are mounted as soon as their packet is decoded, and
// unmounted when a PUBLISH is encoded. So all else in the broker and the cluster has only the cluster's names. The
// exceptions ask about the client's own names: access rules, the login service, and the limits of a topic's length.

// enterTenant returns who with its Namespace, and the cluster's name for the client's own Client Identifier.
func (b *Broker) enterTenant(own string, who *access.Identity, ofListener string) (clientID string, _ *access.Identity, err error) {
	var ns *topic.Namespace
	switch t := b.config.Tenants; {
	case t != nil:
		ns, err = t.NamespaceOf(who, ofListener)
	case ofListener != "" || who != nil && who.Tenant != "":
		err = fmt.Errorf("%w: there are no tenants", access.ErrNotAuthorized)
	}
	if err != nil {
		return own, who, err
	}
	return ns.MountClient(own), withNamespace(who, ns), nil
}

// withNamespace gives an anonymous client of a tenant an Identity without a user name.
func withNamespace(who *access.Identity, ns *topic.Namespace) *access.Identity {
	if ns == nil {
		return who
	}
	var in access.Identity
	if who != nil {
		in = *who
	}
	in.Namespace = ns
	return &in
}

// mountConnect gives a CONNECT the cluster's names. q.identity is the client's.
func (c *conn) mountConnect(q *connectRequest) (err error) {
	p := q.packet
	if p.ClientID, q.identity, err = c.broker.enterTenant(p.ClientID, q.identity, c.listener.tenant); err != nil {
		return c.authError(err)
	}
	ns := access.NamespaceOf(q.identity)
	if ns == nil {
		return nil
	}
	if len(p.ClientID) > access.MaxNameBytes {
		return errLongClientID
	}
	if w := p.Will; w != nil {
		w.Topic = ns.Mount(w.Topic)
		if w.Forward, err = message.MountProperties(w.Forward, ns); err == nil {
			err = topic.ValidateName(w.Topic)
		}
	}
	if err != nil {
		return &packet.Error{Code: packet.CodeTopicNameInvalid, Packet: packet.TypeConnect, Reason: "will " + err.Error()}
	}
	return nil
}

// checkOwnClientID keeps the operator's clients from the sessions of tenants.
func checkOwnClientID(clientID string, who *access.Identity) error {
	if access.NamespaceOf(who) == nil && strings.HasPrefix(clientID, topic.TenantPrefix) {
		return &packet.Error{Code: packet.CodeClientIdentifierNotValid, Packet: packet.TypeConnect, Reason: "client identifiers that begin with " + topic.TenantPrefix + " are reserved"}
	}
	return nil
}

// unprovenClientID returns the cluster's name for the Client Identifier of a CONNECT that may not have got as far as mountConnect.
// It believes the User Name, so it is only for telling the right people of a refusal.
func (c *conn) unprovenClientID(q *connectRequest) string {
	if access.NamespaceOf(q.identity) != nil {
		return q.packet.ClientID
	}
	who := &access.Identity{Username: usernameOr(q.identity, q.packet.Username)}
	clientID, _, _ := c.broker.enterTenant(q.packet.ClientID, who, c.listener.tenant)
	return clientID[:min(len(clientID), access.MaxNameBytes)]
}

// earlyClientID returns the Client Identifier for the check of bans before the login. With tenants it is "", because only the
// login says whose client it is.
func (b *Broker) earlyClientID(sent string) string {
	if t := b.config.Tenants; t != nil && t.HasTenants() {
		return ""
	}
	return sent
}

// mountPermissions is MountPermissions for the form in which a connection keeps them.
func mountPermissions(own *access.Permissions, ns *topic.Namespace) *access.Permissions {
	switch {
	case ns == nil:
		return own
	case own == nil:
		return new(MountPermissions(nil, ns))
	}
	return new(MountPermissions(*own, ns))
}

// ownFilter returns the client's name for a topic or a filter that the broker has mounted. An invalid filter was not mounted, and stays as it is.
func ownFilter(ns *topic.Namespace, filter string) string {
	if own, ok := ns.UnmountFilter(filter); ok {
		return own
	}
	return filter
}

// own is ownFilter for a client that is served.
func (c *conn) own(filter string) string { return ownFilter(c.accepted.namespace, filter) }

// isHistoryOf reports whether a history keeps any topic of a tenant. Other histories do not exist for its clients.
func isHistoryOf(h *shoalpb.HistoryInfo, ns *topic.Namespace) bool {
	return ns == nil || slices.ContainsFunc(h.State.Definition.Filters, func(kept string) bool {
		return slices.ContainsFunc(ns.Filters(), func(own string) bool { return topic.Intersects(kept, own) })
	})
}

// mountCursor limits a new reader of a history to its tenant's topics, and to the time since the tenant exists.
func mountCursor(c *shoalpb.HistoryCursor, ns *topic.Namespace) error {
	if ns == nil {
		return nil
	}
	c.Filters, c.SinceUs = []string{ns.Mount(history.FilterOf(c))}, max(c.SinceUs, ns.CreatedUs)
	return topic.ValidateFilter(c.Filters[0])
}

// isTenantLimit reports whether a message was refused at a limit of its publisher's tenant, which is no fault of the cluster. For
// retained messages, that may also be the tenant's share of the cluster's limit, which the shards report themselves.
func isTenantLimit(ns *topic.Namespace, err error) bool {
	if ns == nil || err == nil {
		return false
	}
	queue, _ := errors.AsType[session.FullQueue](err)
	return queue.Limit == string(shoalpb.LimitTenant) || errors.Is(err, session.ErrRetainFull)
}

// isTenantFull is isTenantLimit for a CONNECT. A shard does not say which limit for sessions it has met.
func isTenantFull(ns *topic.Namespace, err error) bool {
	return ns != nil && (errors.Is(err, session.ErrQuota) || admission.IsRefusal(err, admission.LimitTenantConnections))
}
