package peerquery

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/devices"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/explain"
)

// This file collects the facts that the records of devices have.

// maxNamedLevels is how many levels of a topic are looked up as names.
const maxNamedLevels = 8

// devicesOf returns the device of a client, and the others that a level of a topic names: by their client, or
// by a user that has no other client. They have the names of the subject's tenant, if it has one.
func (n *Node) devicesOf(ctx context.Context, q Subject) (own *devices.Device, named []devices.Device) {
	ns := q.Namespace
	client, _ := ns.UnmountClient(q.Client)
	name, _ := ns.Unmount(q.Topic)
	queries := []devices.Query{{Client: client, Namespace: ns}}
	for _, level := range strings.SplitN(name, "/", maxNamedLevels) {
		queries = append(queries, devices.Query{Client: level, Namespace: ns}, devices.Query{User: level, Namespace: ns})
	}
	found := n.Devices.Lookup(ctx, queries)
	for _, d := range found[1:] {
		isSame := func(other devices.Device) bool { return other.Client == d.Client && other.User == d.User }
		if d != nil && (client == "" || d.Client != client) && !slices.ContainsFunc(named, isSame) {
			named = append(named, *d)
		}
	}
	return found[0], named
}

// checkAccess is CheckAccess for a question with the cluster's names.
func (n *Node) checkAccess(ctx context.Context, q types.AccessQuestion) (types.AccessAnswer, error) {
	ns, ok := n.Cluster.Users().NamespaceOfClient(q.Client)
	if ok && q.Topic != "" {
		q.Topic, ok = ns.UnmountFilter(q.Topic)
	}
	if !ok {
		return types.AccessAnswer{}, errors.New("the topic has no name in the client's tenant")
	}
	q.Tenant = ns.Name()
	q.Client, _ = ns.UnmountClient(q.Client)
	return n.Users.CheckAccess(ctx, q)
}

// addRulesOfDevice adds what rule check says about a client that is not connected, if it logs in as it last did.
func (n *Node) addRulesOfDevice(ctx context.Context, f *explain.Facts, ns *topic.Namespace) {
	d := f.Device
	if d == nil || d.State == devices.Connected || d.User == "" {
		return
	}
	q := types.AccessQuestion{User: d.User, Client: f.Client, Listener: d.Listener, Address: d.Address, Action: "connect"}
	var seen time.Time
	if d.LastSeen != nil {
		seen = d.LastSeen.Time
	}
	if n.isStranger(ns, d.User, seen) {
		q.User = noName // so the answer is the one for a user that does not exist
	}
	a, err := n.checkAccess(ctx, q)
	if err != nil || a.Listeners == nil {
		return
	}
	for _, l := range *a.Listeners {
		// The claims of a token are not on record, nor the names in a certificate that stands for no user.
		if l.Login != "" && !strings.HasPrefix(l.Login, "cluster") && !strings.HasPrefix(l.Login, "password file") {
			return
		}
	}
	if !a.Allowed {
		why := strings.Replace(a.Reason, strconv.Quote(access.Logged(noName)), strconv.Quote(access.Logged(d.User)), 1)
		f.Rules.User, f.Rules.CannotConnect = d.User, n.withoutPaths(ns, why)
		return
	}
	if f.Rules.Known || f.Topic == "" {
		return
	}
	q.Action, q.Topic = "subscribe", f.Topic
	if a, err = n.checkAccess(ctx, q); err == nil {
		f.Rules.Known, f.Rules.User, f.Rules.Receive = true, d.User, &access.Decision{Allowed: a.Allowed, By: a.By}
	}
}
