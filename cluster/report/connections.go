package report

import (
	"context"
	"slices"
	"time"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// connectionsTimeout is how long a list waits for the nodes of its clients.
const connectionsTimeout = 2 * time.Second

// noSubscriptions is a prefix that no Topic Filter has.
const noSubscriptions = "\x00"

// AddConnections sets User and Address of the sessions that have a connection. It leaves out those whose
// nodes do not answer.
func (n *Inventory) AddConnections(parent context.Context, sessions []Session) {
	ctx, cancel := context.WithTimeout(parent, connectionsTimeout)
	defer cancel()
	var missing []*shoalpb.SessionInfo
	byClient := map[string]*Session{}
	for i := range sessions {
		if s := &sessions[i]; s.Node != "" {
			missing, byClient[s.Client] = append(missing, &shoalpb.SessionInfo{Client: s.Client, Node: s.Node, Boot: s.boot, Conn: s.conn}), s
		}
	}
	for len(missing) > 0 { // a node may answer for only a part of its clients at a time
		clients, _ := n.describeClients(ctx, missing, noSubscriptions)
		before := len(missing)
		missing = slices.DeleteFunc(missing, func(s *shoalpb.SessionInfo) bool {
			c := clients[s.Client]
			byClient[s.Client].User, byClient[s.Client].Address = c.GetUser(), c.GetAddress()
			return c != nil
		})
		if len(missing) == before {
			return
		}
	}
}
