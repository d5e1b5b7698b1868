package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"path"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/peerquery"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/explain"
)

// recorder is a node that remembers what it was asked for last: the function and the Query.
type recorder struct {
	asked string
	query Query
	fails error
}

// pages answers with an empty page.
func pages[T any](x *recorder, name string) func(context.Context, Query) (report.Page[T], error) {
	return func(_ context.Context, q Query) (report.Page[T], error) {
		x.asked, x.query = name, q
		return report.Page[T]{Items: []T{}}, x.fails
	}
}

func (x *recorder) deletes(name string) deleter {
	return func(_ context.Context, q Query) (types.Deleted, error) {
		x.asked, x.query = name, q
		return types.Deleted{Items: []string{"a"}}, x.fails
	}
}

func (x *recorder) node() fakeNode {
	return fakeNode{
		Sessions: pages[report.Session](x, "sessions"), Subscriptions: pages[report.Subscription](x, "subscriptions"),
		Retained: pages[report.Register](x, "retained"),
		Report: func(_ context.Context, r *peerquery.Report, p peerquery.Params) (any, error) {
			x.asked, x.query = path.Base(r.Path), queryOf(p)
			return reflect.Zero(r.Answer).Interface(), x.fails
		},
		Ban:         func(context.Context, types.Ban) error { return x.fails },
		LiftBans:    x.deletes("lift"),
		CanLose:     func(_ context.Context, node string) (report.Loss, error) { return report.Loss{Node: node}, x.fails },
		SetLogLevel: func(context.Context, string, slog.Level) ([]string, error) { return []string{"a"}, x.fails },
		Kick:        x.deletes("kick"), DeleteSessions: x.deletes("delete"), ClearRetained: x.deletes("clear"),
		Explain: func(_ context.Context, q peerquery.Subject) (*explain.Explanation, error) {
			return &explain.Explanation{Client: q.Client, Topic: q.Topic}, x.fails
		},
		Session: func(_ context.Context, client string) (*report.SessionDetails, error) {
			if client == "nobody" {
				return nil, x.fails
			}
			return &report.SessionDetails{Session: report.Session{Client: client}}, x.fails
		},
		Message: func(_ context.Context, topic string) (*types.RetainedMessage, error) {
			if topic == "none" {
				return nil, x.fails
			}
			return &types.RetainedMessage{Topic: topic, Payload: "on"}, x.fails
		},
		Trace: func(_ context.Context, _ event.Filter, _ time.Duration, pass func([]event.Event) error) error {
			return pass([]event.Event{{Kind: event.Connect}})
		},
		Overview: func(context.Context) report.Overview {
			return report.Overview{
				Members: []report.Member{{Node: "a", Listeners: []report.Listener{{Name: "mqtt"}, {Name: "ws"}}}, {Node: "b", State: "silent"}},
				Shards:  []report.Shard{{Shard: "shard-1"}},
			}
		},
	}
}

func TestLists(t *testing.T) {
	var log bytes.Buffer
	s := New(Config{Log: slog.New(slog.NewTextHandler(&log, nil))})
	url := start(t, s)
	x := &recorder{}
	s.attachFake(x.node())
	for _, c := range []struct {
		method, path string
		asked        string
		want         Query
	}{
		{"GET", "clients", "sessions", Query{Connected: true, Limit: 100}},
		{"GET", "sessions?prefix=a%2F&limit=7&cursor=3:a%2Fb", "sessions", Query{Prefix: "a/", Limit: 7, Cursor: "3:a/b"}},
		{"GET", "sessions?connected=false&backlog_gt=0&user=ann", "sessions", Query{Away: true, MinQueued: 1, User: "ann", Limit: 100}},
		{"GET", "clients?node=b&backlog_gt=9", "sessions", Query{Connected: true, MinQueued: 10, Node: "b", Limit: 100}},
		{"GET", "subscriptions?client=a&filter_prefix=site/", "subscriptions", Query{Client: "a", FilterPrefix: "site/", Limit: 100}},
		{"GET", "retained?filter=%23", "retained", Query{Filter: "#", Limit: 100}},
		{"GET", "retained?older_than=24h", "retained", Query{MinAge: 24 * time.Hour, Limit: 100}},
		{"GET", "bans?address=10.0.0.1", "bans", Query{Address: "10.0.0.1", Limit: 100}},
		{"GET", "traffic?node=b", "traffic", Query{Node: "b", Limit: 100}},
		{"DELETE", "bans?client=a", "lift", Query{Client: "a", Limit: 100}},
		{"DELETE", "clients?client=..", "kick", Query{Client: "..", Limit: 100}},
		{"DELETE", "sessions?prefix=a", "delete", Query{Prefix: "a", Limit: 100}},
		{"DELETE", "retained?filter=a/%2B", "clear", Query{Filter: "a/+", Limit: 100}},
	} {
		if code, body := do(t, c.method, url+"/api/v1/"+c.path, ""); code != 200 || x.asked != c.asked || x.query != c.want {
			t.Errorf("%s %s: %d %s\n%s %+v", c.method, c.path, code, body, x.asked, x.query)
		}
	}
	for _, want := range []string{`request="DELETE /api/v1/clients" remote=127.0.0.1:`, "client=..", "filter=a/+", "deleted=1"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("the log has no %s\n%s", want, &log)
		}
	}
	if strings.Contains(log.String(), "GET") {
		t.Errorf("the log tells who looks\n%s", &log)
	}
}

// TestOneOrFew: what is not a page of a long list.
func TestOneOrFew(t *testing.T) {
	s := New(Config{Log: slog.New(slog.DiscardHandler)})
	url := start(t, s)
	s.attachFake((&recorder{}).node())
	for path, want := range map[string]string{
		"session?client=a/b": `"client": "a/b"`, "retained/message?topic=a/b": `"payload": "on"`, "nodes": `"state": "silent"`, "shards": `"shard": "shard-1"`, "listeners": `"name": "ws"`,
	} {
		if code, body := do(t, "GET", url+"/api/v1/"+path, ""); code != 200 || !strings.Contains(body, want) {
			t.Errorf("%s: %d %s", path, code, body)
		}
	}
}

// TestProblems: every error says what is wrong, in the format of RFC 9457.
func TestProblems(t *testing.T) {
	s := New(Config{Log: slog.New(slog.DiscardHandler)})
	url := start(t, s)
	x := &recorder{}
	s.attachFake(x.node())
	for _, c := range []struct {
		method, path string
		fails        error
		code         int
		detail       string
	}{
		{"GET", "clients?clint=a", nil, 400, `unknown parameter "clint": want client, prefix, user, node, backlog_gt, cursor, limit, tenant`},
		{"GET", "retained?prefix=a", nil, 400, `unknown parameter "prefix": want filter, all, older_than, cursor, limit, tenant`},
		{"GET", "nodes?limit=1", nil, 400, `unknown parameter "limit": want none`},
		{"GET", "clients?client=a&client=b", nil, 400, `parameter "client" is given 2 times`},
		{"GET", "clients?client=a&prefix=b", nil, 400, `prefix "b": cannot be combined with client`},
		{"GET", "clients?limit=1001", nil, 400, `limit "1001": want a number from 1 to 1000`},
		{"GET", "clients?limit=x", nil, 400, `limit "x": want a number from 1 to 1000`},
		{"GET", "clients?a=%zz", nil, 400, `invalid URL escape "%zz"`},
		{"GET", "retained?filter=a%23", nil, 400, `filter "a#": topic filter has '#' elsewhere than alone in the last level`},
		{"GET", "sessions?connected=yes", nil, 400, `connected "yes": want true or false`},
		{"GET", "sessions?backlog_gt=-1", nil, 400, `backlog_gt "-1": want a number of messages, such as 0`},
		{"GET", "session", nil, 400, "a parameter is missing: want client"},
		{"GET", "session?client=nobody", nil, 404, `client "nobody" has no session`},
		{"GET", "retained?older_than=1M", nil, 400, `older_than "1M": want a time, such as 24h`},
		{"GET", "retained/message", nil, 400, "a parameter is missing: want topic"},
		{"GET", "retained/message?topic=none", nil, 404, `topic "none" has no retained message`},
		{"GET", "trace?for=1m", nil, 400, "nothing to trace: want client, topic or address"},
		{"GET", "trace?topic=a%23", nil, 400, `topic "a#": topic filter has '#' elsewhere than alone in the last level`},
		{"GET", "trace?address=here", nil, 400, `address "here": want an IP address such as 192.0.2.7, or a range such as 192.0.2.0/24`},
		{"GET", "trace?client=a&for=2h", nil, 400, `for "2h": want a time from 1s to 1h0m0s`},
		{"DELETE", "sessions", nil, 400, "nothing selected to delete: want client or prefix or user or offline_for"},
		{"DELETE", "sessions?client=", nil, 400, "nothing selected to delete: want client or prefix or user or offline_for"},
		{"DELETE", "sessions?user=ann&offline_for=", nil, 400, "offline_for is empty: give a value, or leave the parameter out"},
		{"DELETE", "sessions?user=&offline_for=1h", nil, 400, "user is empty: give a value, or leave the parameter out"},
		{"DELETE", "sessions?user=ann&offline_for=0s", nil, 400, `offline_for "0s": want a time of a second or more, such as 720h`},
		{"DELETE", "retained", nil, 400, "nothing selected to delete: want filter"},
		{"DELETE", "bans", nil, 400, "nothing selected to delete: want address or client or user"},
		{"DELETE", "bans?client=a&limit=1", nil, 400, `unknown parameter "limit": want address, client, user, tenant`},
		{"GET", "bans?address=a", nil, 400, `address "a": want an IP address such as 192.0.2.7, or a range such as 192.0.2.0/24`},
		{"GET", "can-lose", nil, 400, "a parameter is missing: want node"},
		{"DELETE", "sessions?client=a", &Refusal{404, "no such session"}, 404, "no such session"},
		{"GET", "bans?cursor=x", report.ErrCursor, 400, report.ErrCursor.Error()},
		{"GET", "can-lose?node=x", report.ErrNoNode, 404, report.ErrNoNode.Error()},
		{"DELETE", "bans?client=a", peerquery.ErrNoBan, 404, "there is no such ban"},
		{"DELETE", "bans?client=a", &directory.Refused{Reason: "not now"}, 409, "not now"},
		{"GET", "sessions", errors.New("no leader"), 503, "no leader"},
		{"POST", "retained", nil, 405, "method POST is not allowed here: want GET or DELETE"},
		{"GET", "session/a", nil, 404, "the API has no /api/v1/session/a: /api/v1/openapi.json describes what it has"},
	} {
		x.fails = c.fails
		code, body := do(t, c.method, url+"/api/v1/"+c.path, "")
		var p types.Problem
		if err := json.Unmarshal([]byte(body), &p); err != nil || code != c.code || p != (types.Problem{Title: http.StatusText(c.code), Status: c.code, Detail: c.detail}) {
			t.Errorf("%s %s: %d %s, want %d %s", c.method, c.path, code, body, c.code, c.detail)
		}
	}
}

// TestNoDeletionsByWebPages: neither do other methods than DELETE change anything.
func TestNoDeletionsByWebPages(t *testing.T) {
	s := New(Config{Log: slog.New(slog.DiscardHandler)})
	s.attachFake(fakeNode{ClearRetained: func(context.Context, Query) (types.Deleted, error) {
		t.Error("carried out")
		return types.Deleted{}, nil
	}})
	url := start(t, s) + "/api/v1/retained?filter=%23"
	for _, header := range [][]string{{"Sec-Fetch-Site", "cross-site"}, {"Origin", "https://evil.example"}, {"Host", elsewhere}} {
		if code, body := do(t, http.MethodDelete, url, "", header...); code != 403 || !strings.HasPrefix(body, `{"title":"Forbidden"`) {
			t.Errorf("%q: %d %s", header, code, body)
		}
	}
	if code, _ := do(t, http.MethodPost, url, ""); code != 405 {
		t.Errorf("POST: %d", code)
	}
}
