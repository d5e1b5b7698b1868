package report

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/link"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// Operators can list sessions and retained messages of the whole cluster on any node. This
// needs leaders of the shards, but not the MQTT side: it works while every client is refused.

// Inventory lists sessions and retained messages, closes connections and deletes sessions.
// Safe for concurrent use.
type Inventory struct {
	log   *slog.Logger
	peers *peers.Peers
	view  *routing.View
	links *link.Links
}

// NewInventory returns the inventory of the cluster; links are those of this node.
func NewInventory(links *link.Links, log *slog.Logger) *Inventory {
	return &Inventory{log: log, peers: links.Peers, view: links.Peers.View(), links: links}
}

// Session is the session of one Client Identifier.
type Session struct {
	Client string `json:"client"`
	// Node is where the client is connected. It is missing while the client is away.
	Node string `json:"node,omitempty"`
	// In lists: the user of the connection. It is missing for an anonymous client.
	//
	// Inventory.AddConnections sets it, and Address.
	User string `json:"user,omitempty"`
	// In lists: the address of the connection. It is missing if its node does not answer.
	Address string `json:"address,omitempty"`
	// Durable: the session outlives its connection.
	Durable bool `json:"durable"`
	// ExpirySeconds is the Session Expiry Interval.
	ExpirySeconds uint32 `json:"expiry_seconds"`
	// AwaySeconds is how long ago the client disconnected.
	AwaySeconds uint64 `json:"away_seconds,omitempty"`
	// This and the figures below are known for persistent sessions only.
	Subscriptions uint64 `json:"subscriptions"`
	// Queued: messages that the client has not acknowledged, and those of any topic that it has not read of a history.
	Queued      uint64 `json:"queued"`
	QueuedBytes uint64 `json:"queued_bytes"`
	// InFlight is how many of them may have been sent.
	InFlight uint64 `json:"in_flight"`
	// Dropped: messages that were lost because of the queue's limits, the access rules or their size.
	Dropped uint64 `json:"dropped"`

	boot, conn uint64 // identify the present connection; without one, conn identifies the last connection
	payer      uint64
	// unread and unreadBytes are the parts of Queued and QueuedBytes that lie in histories.
	unread, unreadBytes uint64
}

// Payer stands for the session's user, as in SessionQuery. It is 0 while a node runs a version that does not report it.
func (s *Session) Payer() uint64 { return s.payer }

// Register describes a retained message, without its payload.
type Register struct {
	Topic string `json:"topic"`
	// Bytes is what the message takes: topic, payload and properties.
	Bytes uint64 `json:"bytes"`
	QoS   uint32 `json:"qos"`
	// AgeSeconds is how long ago the message was retained.
	AgeSeconds uint64 `json:"age_seconds"`
	// ExpiresSeconds is what is left of the Message Expiry Interval.
	ExpiresSeconds *uint64 `json:"expires_seconds,omitempty"`
}

// Page is one page of a list.
type Page[T any] struct {
	Items []T `json:"items"`
	// Missing are the shards whose part of the list is missing, because they have no leader at the moment. It is left out if there
	// are none.
	Missing []string `json:"missing,omitempty"`
	// Next is the cursor of the next page. It is missing on the last page.
	Next string `json:"next,omitempty"`
}

// SessionQuery selects sessions.
type SessionQuery struct {
	// Client is one Client Identifier. If it is "", Prefix selects the identifiers that begin
	// with it.
	Client, Prefix string
	// Connected selects only sessions with a connection, Away only those without. Node
	// selects the sessions whose clients are connected to it.
	Connected, Away bool
	Node            string
	// Payer selects the sessions of one user: see session.OpenRequest. 0 means all.
	Payer uint64
	// MinQueued selects the sessions with at least so many queued messages.
	MinQueued uint64
	// OfflineFor selects the durable sessions of clients that have been away for so long, and none of connectors.
	OfflineFor time.Duration
	Cursor     string
	Limit      int
}

// ErrCursor is returned for a cursor that did not come from a former page.
var ErrCursor = errors.New("invalid cursor: use one that the previous page returned")

// ErrTooOld follows the name of a node that runs an older version of the program.
var ErrTooOld = errors.New("runs an older version that cannot answer this: upgrade it first")

// Sessions reads a page of sessions. They are ordered by shard, and by Client Identifier
// within a shard. A page may be short although more follow, because the work for one page is
// limited. A shard that has no leader is left out, and the page says so. If only that one was asked,
// the result is an error.
func (n *Inventory) Sessions(parent context.Context, q SessionQuery) (Page[Session], error) {
	ctx, cancel, err := link.Asked(parent, n.view)
	if err != nil {
		return Page[Session]{}, err
	}
	defer cancel()
	first, last := n.shardsOf(q.Client)
	return readPage(ctx, q.Cursor, first, last, q.Limit, func(ctx context.Context, group uint32, after string, limit int) ([]Session, string, bool, error) {
		r, err := n.readSessions(ctx, &shoalpb.SessionsRequest{
			Group: group, Prefix: cmp.Or(q.Client, q.Prefix), Exact: q.Client != "", After: after, Limit: uint32(limit),
			Connected: q.Connected, Away: q.Away || q.OfflineFor > 0, Node: q.Node, Payer: q.Payer, MinQueued: q.MinQueued,
		})
		if err != nil {
			return nil, "", false, err
		}
		list := make([]Session, 0, len(r.Sessions))
		for _, s := range r.Sessions {
			if q.OfflineFor == 0 || s.Durable && session.IsClient(s.Client) && s.AwayMs >= uint64(q.OfflineFor.Milliseconds()) {
				list = append(list, newSession(s))
			}
		}
		return list, r.After, r.More, nil
	})
}

// shardsOf returns the range of the shards that may have the session of a client, or of all
// clients if it is "".
func (n *Inventory) shardsOf(client string) (first, last uint32) {
	if client == "" {
		return 1, uint32(n.view.Shards())
	}
	first = n.view.ShardOf(client)
	return first, first
}

// session returns the session of one client, nil if there is none.
func (n *Inventory) session(ctx context.Context, client string) (*Session, error) {
	r, err := n.readSessions(ctx, &shoalpb.SessionsRequest{Group: n.view.ShardOf(client), Prefix: client, Exact: true})
	if err != nil || len(r.Sessions) == 0 {
		return nil, err
	}
	s := newSession(r.Sessions[0])
	return &s, nil
}

func newSession(s *shoalpb.SessionInfo) Session {
	return Session{
		Client: s.Client, Node: s.Node, Durable: s.Durable, ExpirySeconds: s.ExpiryS, AwaySeconds: s.AwayMs / 1000,
		Subscriptions: s.Subscriptions, InFlight: s.InFlight, Dropped: s.Dropped,
		Queued: s.Queued + s.Unread.GetMessages(), QueuedBytes: s.QueuedBytes + s.Unread.GetBytes(),
		boot: s.Boot, conn: s.Conn, payer: s.Payer, unread: s.Unread.GetMessages(), unreadBytes: s.Unread.GetBytes(),
	}
}

// Registers reads a page of the retained messages whose topics match filter, in the same way
// as Sessions.
func (n *Inventory) Registers(parent context.Context, filter, cursor string, limit int) (Page[Register], error) {
	ctx, cancel, err := link.Asked(parent, n.view)
	if err != nil {
		return Page[Register]{}, err
	}
	defer cancel()
	first, last := n.links.RetainedReader.FirstRegisters(filter), uint32(n.view.Shards())
	if !leader.HasWildcard(filter) {
		last = first
	}
	return readPage(ctx, cursor, first, last, limit, func(ctx context.Context, group uint32, after string, limit int) ([]Register, string, bool, error) {
		r, err := n.readRegisters(ctx, &shoalpb.RegistersRequest{Group: group, Filter: filter, After: after, Limit: uint32(limit)})
		if err != nil {
			return nil, "", false, err
		}
		list := make([]Register, len(r.Registers))
		for i, x := range r.Registers {
			list[i] = Register{Topic: x.Topic, Bytes: x.Bytes, QoS: x.Qos, AgeSeconds: x.AgeMs / 1000}
			if x.ExpiresMs != nil {
				left := *x.ExpiresMs / 1000
				list[i].ExpiresSeconds = &left
			}
		}
		return list, r.After, r.More, nil
	})
}

// readPage reads the shards from first to last, or from the cursor on. It stops when it has limit
// items or more, when a shard has more than it examines for one page, or after maxShardsPerPage. All
// shards together may take groupQueryTimeout to elect leaders. After that, each has minShardTimeout to
// answer.
func readPage[T any](parent context.Context, cursor string, first, last uint32, limit int, read func(ctx context.Context, group uint32, after string, limit int) ([]T, string, bool, error)) (Page[T], error) {
	page := Page[T]{Items: []T{}}
	elected := time.Now().Add(groupQueryTimeout)
	group, after, err := parseCursor(cursor, first)
	if err != nil {
		return page, err
	}
	for asked := 0; group <= last; group, after, asked = group+1, "", asked+1 {
		if len(page.Items) >= limit || asked == maxShardsPerPage {
			page.Next = formatCursor(group, "")
			break
		}
		ctx, cancel := context.WithTimeout(parent, max(time.Until(elected), minShardTimeout))
		items, place, more, err := read(ctx, group, after, limit-len(page.Items))
		cancel()
		if errors.As(err, new(noLeaderError)) && first < last && parent.Err() == nil {
			page.Missing = append(page.Missing, shoalpb.GroupName(group))
			continue
		}
		if err != nil {
			return page, err
		}
		page.Items = append(page.Items, items...)
		if more {
			page.Next = formatCursor(group, place)
			break
		}
	}
	return page, nil
}

// A cursor has the number of a shard and the last name that was examined there.
func formatCursor(group uint32, after string) string { return fmt.Sprintf("%d:%s", group, after) }

func parseCursor(cursor string, first uint32) (group uint32, after string, err error) {
	if cursor == "" {
		return first, "", nil
	}
	number, after, found := strings.Cut(cursor, ":")
	id, err := strconv.ParseUint(number, 10, 32)
	if !found || err != nil || id == 0 {
		return 0, "", ErrCursor
	}
	return uint32(id), after, nil
}

func (n *Inventory) readSessions(ctx context.Context, req *shoalpb.SessionsRequest) (*shoalpb.SessionsReply, error) {
	r, err := askLeaderWithRetry(ctx, n, req.Group, func(ctx context.Context) *shoalpb.SessionsReply {
		return n.links.Leads.AcceptSessions(ctx, req)
	}, func(ctx context.Context, p peerpb.PeerClient) (*shoalpb.SessionsReply, error) {
		return p.Sessions(ctx, req)
	})
	if err == nil && !leaderKnowsAllFields(req, r) {
		return nil, fmt.Errorf("the leader of %s %w", shoalpb.GroupName(req.Group), ErrTooOld)
	}
	return r, err
}

// leaderKnowsAllFields reports whether the leader knew all fields of a request. An older version would
// ignore a filter that it does not know, and return sessions that were not asked for.
func leaderKnowsAllFields(req *shoalpb.SessionsRequest, r *shoalpb.SessionsReply) bool {
	knows := protoreflect.FieldNumber(r.Knows)
	understood := true
	req.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
		understood = f.Number() <= knows
		return understood
	})
	return understood
}

func (n *Inventory) readRegisters(ctx context.Context, req *shoalpb.RegistersRequest) (*shoalpb.RegistersReply, error) {
	return askLeaderWithRetry(ctx, n, req.Group, func(ctx context.Context) *shoalpb.RegistersReply {
		return n.links.Leads.AcceptRegisters(ctx, req)
	}, func(ctx context.Context, p peerpb.PeerClient) (*shoalpb.RegistersReply, error) {
		return p.Registers(ctx, req)
	})
}

// noLeaderError wraps the reason why no leader of a shard answers.
type noLeaderError struct{ error }

func (u noLeaderError) Unwrap() error { return u.error }

// askLeaderWithRetry asks the leader of a shard, on this node or another, until one answers. If ctx
// ends first, it returns a noLeaderError.
func askLeaderWithRetry[R peers.LeaderReply](ctx context.Context, n *Inventory, group uint32, here func(context.Context) R, there func(context.Context, peerpb.PeerClient) (R, error)) (R, error) {
	why := peers.ErrNoLeader
	for {
		r := here(ctx)
		var err error
		if r.GetNotLeader() {
			r, err = peers.AskLeader(ctx, n.peers, group, there)
		}
		if err == nil && !r.GetNotLeader() {
			return r, nil
		}
		if err != nil && ctx.Err() == nil {
			why = err
		}
		task.Pause(ctx, 2*peers.RetryDelay)
		if ctx.Err() != nil {
			return r, fmt.Errorf("ask the leader of %s: %w", shoalpb.GroupName(group), noLeaderError{why})
		}
	}
}
