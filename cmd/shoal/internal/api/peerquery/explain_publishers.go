package peerquery

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/explain"
)

// This file collects the facts about messages that reached no queue: what was published, and by whom.

// maxSuspects bounds each of a node's lists of similar topics, Wills and refused clients.
const maxSuspects = 8

// addPublishers adds what this node remembers of messages, subscriptions and refused clients.
func (n *Node) addPublishers(a *explain.Node, q explainQuery) {
	events := n.Broker.Events()
	ranks := map[string]int{q.Topic: -1}
	likeTopic, likeClient := resemblance(q.Topic, q.Namespace.Unmount), resemblance(q.Client, q.Namespace.UnmountClient)
	isOwn := func(client string) bool {
		_, ok := q.Namespace.UnmountClient(client)
		return ok
	}
	resembles := func(other string) bool {
		rank, ok := likeTopic(other)
		if ok {
			ranks[other] = rank
		}
		return ok
	}
	a.Published = events.Published(q.Topic, resembles)
	a.Published.Latest = explain.SinceTenant(q.Namespace, a.Published.Latest)
	for _, e := range explain.SinceTenant(q.Namespace, events.Recent(event.Filter{})) {
		switch {
		case e.Client == q.Client || !isOwn(e.Client):
		case e.Kind == event.Refuse:
			a.Refused = append(a.Refused, e)
		case explain.IsDeniedMessage(&e) && resembles(e.Topic):
			a.Published.Latest = append(a.Published.Latest, e)
		}
	}
	a.Published.Latest = first(a.Published.Latest, func(a, b event.Event) int {
		return cmp.Or(cmp.Compare(ranks[a.Topic], ranks[b.Topic]), latestFirst(a, b))
	})
	a.Refused = first(a.Refused, func(a, b event.Event) int { return explain.CompareSuspects(q.Topic, &a, &b) })
	var wills []event.Event
	for _, e := range explain.SinceTenant(q.Namespace, events.Declared(event.Filter{Topic: q.Topic})) {
		if !isOwn(e.Client) {
			continue
		}
		if e.Kind == event.Will {
			wills = append(wills, e)
		} else if e.Client == q.Client {
			a.Declared = append(a.Declared, e)
		} else if _, similar := likeClient(e.Client); similar || strings.HasPrefix(e.Client, q.Client) {
			a.SimilarClient = e.Client
		}
	}
	a.Declared = append(a.Declared, first(wills, latestFirst)...)
}

// resemblance is explain.Resemblance for the names that unmount returns. Other names resemble nothing.
func resemblance(name string, unmount func(string) (string, bool)) func(other string) (rank int, ok bool) {
	if own, ok := unmount(name); ok { // noName has none
		name = own
	}
	like := explain.Resemblance(name)
	return func(other string) (int, bool) {
		if own, ok := unmount(other); ok {
			return like(own)
		}
		return 0, false
	}
}

func latestFirst(a, b event.Event) int { return b.Time.Compare(a.Time) }

// first sorts a list, and returns up to maxSuspects of its events.
func first(list []event.Event, compare func(a, b event.Event) int) []event.Event {
	slices.SortFunc(list, compare)
	return list[:min(len(list), maxSuspects)]
}

// denialsOf returns the rules behind the latest messages and subscriptions that were refused. Events do not
// have them, so it asks the present rules.
func (n *Node) denialsOf(ctx context.Context, f *explain.Facts, ns *topic.Namespace) (list []explain.Denial) {
	actions := map[string]string{event.DeniedPublish: "publish", event.DeniedSubscribe: "subscribe"}
	var denied []event.Event
	for i := range f.Nodes {
		for _, e := range f.Nodes[i].Events {
			if e.Reason == event.DeniedPublish && (e.Topic == f.Topic || f.Topic == "" && e.Client == f.Client) || e.Reason == event.DeniedSubscribe && e.Client == f.Client {
				denied = append(denied, e)
			}
		}
	}
	for _, e := range first(denied, latestFirst) {
		if n.isStranger(ns, e.User, e.Time) {
			continue
		}
		q := types.AccessQuestion{User: e.User, Client: e.Client, Action: actions[e.Reason], Topic: e.Topic, QoS: int(e.QoS), Retain: e.Retain}
		if e.Address.IsValid() {
			q.Address = e.Address.Addr().String()
		}
		if a, err := n.checkAccess(ctx, q); err == nil && !a.Allowed && a.By != "" {
			list = append(list, explain.Denial{Client: e.Client, Topic: e.Topic, By: a.By})
		}
	}
	return list
}

type connectionsQuery struct{ Clients []string }

var askConnections = newQuestion("connections-of", (*Node).localConnections)

// localConnections returns a Connect for each of the clients that is connected to this node, and how their
// other connections have ended.
func (n *Node) localConnections(q connectionsQuery) (list []event.Event) {
	for _, client := range q.Clients {
		if s := n.Broker.Explain(n.Cluster.Sink(client), "-"); s != nil {
			list = append(list, event.Event{Time: s.Since, Node: n.ID, Kind: event.Connect, Client: client})
		}
	}
	for _, e := range n.recent(event.Filter{}) {
		if isEnd(e.Kind) && slices.Contains(q.Clients, e.Client) {
			list = append(list, e)
		}
	}
	return list
}

// askAboutPublishers returns Facts.Publishers. A client may have published at one node and be refused at
// another, so this needs the first answers of all nodes.
func (n *Node) askAboutPublishers(ctx context.Context, f *explain.Facts) []event.Event {
	q := connectionsQuery{possiblePublishers(f)}
	if len(q.Clients) == 0 {
		return nil
	}
	list, _ := concat(askConnections.all(ctx, n, q)) // the other facts are of use without these
	return list
}

// possiblePublishers returns the clients that the first answers name as publishers, by a Will, or as refused.
func possiblePublishers(f *explain.Facts) (clients []string) {
	for i := range f.Nodes {
		a := &f.Nodes[i]
		for _, e := range slices.Concat(a.Published.Latest, a.Declared, a.Refused) {
			if e.Client != "" && e.Kind != event.Subscribe && !slices.Contains(clients, e.Client) {
				clients = append(clients, e.Client)
			}
		}
	}
	return clients
}
