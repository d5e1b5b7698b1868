package peerquery

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// There are two kinds of bans. Each node bans clients that exceed a limit, for a short time, and no
// other node knows these bans. Operators ban clients in the whole cluster: the directory has these
// bans, and every node applies them.

// bansQuery selects bans: those of an address, a client or a user, or all. After is the last ban of
// the page before.
type bansQuery struct {
	Address, Client, User string
	After                 *types.Ban
	Limit                 int
}

func (q *bansQuery) matches(b *types.Ban) bool {
	return (q.Address == "" || q.Address == b.Address) && (q.Client == "" || q.Client == b.Client) && (q.User == "" || q.User == b.User) &&
		(q.After == nil || b.Compare(q.After) > 0)
}

var (
	_ = newReport("/api/v1/bans", (*Node).bans, "address", "client", "user", "cursor", "limit")

	askBans     = newQuestion("bans", func(n *Node, q bansQuery) []types.Ban { return n.localBans(&q, false) })
	askLiftBans = newQuestion("lift-bans", func(n *Node, q bansQuery) []types.Ban { return n.localBans(&q, true) })
)

// localBans returns this node's bans in the order of types.Ban.Compare. If lift is set, it ends them.
func (n *Node) localBans(q *bansQuery, lift bool) []types.Ban {
	list, now, names := []types.Ban{}, time.Now(), admission.LimitNames()
	n.Broker.Bans(func(b admission.Ban) bool {
		x := types.Ban{
			Node: n.ID, Limit: names[b.Limit], Address: b.Address, Client: b.Client, User: b.User,
			EndsSeconds: wholeSeconds(b.Until.Sub(now)),
		}
		selected := q.matches(&x)
		if selected {
			list = append(list, x)
		}
		return selected && lift
	})
	slices.SortFunc(list, compareBans)
	if q.Limit > 0 {
		list = list[:min(len(list), q.Limit)]
	}
	return list
}

func compareBans(a, b types.Ban) int { return a.Compare(&b) }

// wholeSeconds rounds how long a ban still lasts, to 1 at least.
func wholeSeconds(left time.Duration) uint64 {
	return uint64(max(left.Round(time.Second).Seconds(), 1))
}

// Ban bans clients on all nodes.
func (n *Node) Ban(ctx context.Context, b types.Ban) error {
	return n.Cluster.SetBan(ctx, &shoalpb.SetBan{Ban: banRecord(&b, time.Now())})
}

// banRecord returns a ban by an operator as the directory stores it.
func banRecord(b *types.Ban, now time.Time) *shoalpb.Ban {
	r := &shoalpb.Ban{Client: b.Client, User: b.User, Network: b.Address, Reason: b.Reason, By: b.By, SinceMs: uint64(now.UnixMilli())}
	if b.EndsSeconds != 0 {
		r.UntilMs = r.SinceMs + b.EndsSeconds*1000
	}
	return r
}

// operatorBans returns the bans by operators that have not ended.
func (n *Node) operatorBans(query *bansQuery) (list []types.Ban) {
	all := n.Cluster.OperatorBans()
	if all == nil {
		return nil
	}
	for _, x := range all.Bans {
		b := types.Ban{Limit: types.ByOperator, Address: x.Network, Client: x.Client, User: x.User, Reason: x.Reason, By: x.By}
		b.Since = time.UnixMilli(int64(x.SinceMs)).UTC()
		if x.UntilMs != 0 {
			left, over := n.Cluster.BanLeft(x)
			if over {
				continue
			}
			b.EndsSeconds = wholeSeconds(left)
		}
		if query.matches(&b) {
			list = append(list, b)
		}
	}
	return list
}

// bans returns a page of the bans of all nodes, and of those by operators. Each node returns
// enough bans to fill the page, so the first bans of the whole cluster are among the answers.
func (n *Node) bans(ctx context.Context, query Params) (page report.Page[types.Ban], err error) {
	ask := bansQuery{Address: query.Address, Client: query.Client, User: query.User, Limit: query.Limit + 1}
	if p, err := types.ParseNetwork(ask.Address); err == nil { // as a new ban would store it
		ask.Address = types.NetworkText(p)
	}
	if query.Cursor != "" && json.Unmarshal([]byte(query.Cursor), &ask.After) != nil {
		return page, report.ErrCursor
	}
	page.Items, err = concat(askBans.all(ctx, n, ask))
	page.Items = append(page.Items, n.operatorBans(&ask)...)
	slices.SortFunc(page.Items, compareBans)
	if err == nil && len(page.Items) > query.Limit {
		page.Items = page.Items[:query.Limit]
		var cursor []byte
		cursor, err = json.Marshal(page.Items[query.Limit-1])
		page.Next = string(cursor)
	}
	return page, err
}

// LiftBansOfPrefix ends the bans of the Client Identifiers that begin with a prefix.
func (n *Node) LiftBansOfPrefix(ctx context.Context, prefix string) error {
	for query := (Params{Limit: types.MaxLimit}); ; {
		page, err := n.bans(ctx, query)
		if err != nil {
			return err
		}
		for _, b := range page.Items {
			if !strings.HasPrefix(b.Client, prefix) {
				continue
			}
			if _, err := n.LiftBans(ctx, Params{Client: b.Client}); err != nil && !errors.Is(err, ErrNoBan) {
				return err
			}
		}
		if query.Cursor = page.Next; query.Cursor == "" {
			return nil
		}
	}
}

// ErrNoBan is returned by LiftBans if nothing is selected.
var ErrNoBan = errors.New("there is no such ban")

// LiftBans ends the bans of an address, a client or a user: those by operators, and those that the
// nodes have set themselves. No node bans a user.
func (n *Node) LiftBans(ctx context.Context, query Params) (types.Deleted, error) {
	d := types.Deleted{Items: []string{}}
	ask := bansQuery{Address: query.Address, Client: query.Client, User: query.User}
	lifted := n.operatorBans(&ask)
	for _, b := range lifted {
		if err := n.Cluster.SetBan(ctx, &shoalpb.SetBan{Lift: true, Ban: banRecord(&b, time.Now())}); err != nil {
			return d, err
		}
	}
	var err error
	if query.User == "" {
		var own []types.Ban
		own, err = concat(askLiftBans.all(ctx, n, ask))
		lifted = append(lifted, own...)
	}
	names := make(map[string]bool)
	for _, b := range lifted {
		name := b.Address
		switch {
		case b.Client != "":
			name = strings.TrimSpace(name + " " + b.Client)
		case name == "":
			name = b.User
		}
		names[name] = true
	}
	d.Items = append(d.Items, slices.Sorted(maps.Keys(names))...)
	if err == nil && len(d.Items) == 0 {
		err = ErrNoBan
	}
	return d, err
}
