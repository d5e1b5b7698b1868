package peerquery

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/explain"
)

// setAsidePages is how many pages of a connector's rejected messages are searched for a topic.
const setAsidePages = 8

// isNameOfConnector reports whether the nodes know no such client, but a connector of that name.
func (n *Node) isNameOfConnector(ctx context.Context, f *explain.Facts) bool {
	if f.Connector != nil || f.Session != nil || f.Unreadable != "" {
		return false
	}
	for i := range f.Nodes {
		if slices.ContainsFunc(f.Nodes[i].Events, func(e event.Event) bool { return e.Client == f.Client }) {
			return false
		}
	}
	_, err := n.Connectors.Status(ctx, f.Client)
	return err == nil
}

// connectorFacts returns the facts about the connector whose session has the name q.Client.
func (n *Node) connectorFacts(ctx context.Context, q Subject) *explain.Connector {
	c := &explain.Connector{Name: strings.TrimPrefix(q.Client, session.ConnectorPrefix)}
	page, err := n.Connectors.List(ctx)
	if err != nil {
		c.Unreadable = WithoutRPC(err.Error())
	} else if len(page.Missing) > 0 {
		c.Unreadable = fmt.Sprintf("%s has no leader", strings.Join(page.Missing, ", "))
	}
	for i, s := range page.Items {
		if s.Name == c.Name {
			c.Status = &page.Items[i]
		} else {
			c.Others = append(c.Others, s.Name)
		}
	}
	if c.Status != nil && c.Status.SetAside > 0 {
		n.countSetAside(ctx, c, q.Topic)
	}
	return c
}

// countSetAside counts the rejected messages of a topic. If it cannot read all, c.Examined shows that.
func (n *Node) countSetAside(ctx context.Context, c *explain.Connector, topic string) {
	cursor := ""
	for range setAsidePages {
		page, err := n.Connectors.SetAside(ctx, c.Name, cursor, types.MaxLimit)
		for _, m := range page.Items {
			if c.Examined++; m.Topic == topic {
				c.SetAside, c.LastSetAside = c.SetAside+1, m.RejectedAt
			}
		}
		if cursor = page.Next; err != nil || cursor == "" {
			return
		}
	}
}
