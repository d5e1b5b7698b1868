package scenario_test

import (
	"context"
	"errors"
	"strings"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// rejectingTarget rejects all messages, or fails.
type rejectingTarget struct{}

func (rejectingTarget) Check(context.Context) error { return nil }
func (t rejectingTarget) Open(context.Context, target.Source) (target.Writer, error) {
	return t, nil
}
func (rejectingTarget) Preview(_ context.Context, m *target.Message) (p target.Preview) {
	p.Add(m.Payload, nil)
	return p
}
func (rejectingTarget) Position() (uint64, bool) { return 0, false }
func (rejectingTarget) Close()                   {}
func (rejectingTarget) Write(_ context.Context, batch []target.Message) error {
	if batch[0].Topic == "picky/blocks" {
		return &target.Failure{IsSuspect: true, Err: errors.New("it fails")}
	}
	return target.Rejections{{Seq: batch[0].Seq, Reason: "no\x1b[2J\nway"}}
}

// askConnectors tries the API for connectors and its commands.
func (d *described) askConnectors(nodes ...*node) {
	t := d.t
	t.Helper()
	define := func(list ...connector.Definition) {
		for _, n := range nodes {
			n.Connectors().Define(list)
		}
		for _, n := range nodes {
			eventually(t, "the start", func() bool { return n.Connectors().Starting() == nil })
		}
	}
	await := func(what string, is func(connector.Status) bool) {
		eventually(t, what, func() bool {
			var s connector.Status
			d.ask(200, "GET", "/api/v1/connector?name=picky", "", &s)
			return is(s)
		})
	}
	define(connector.Definition{
		Name: "picky", Topics: []string{"picky/#"}, Queue: &shoalpb.QueueLimits{Messages: 10}, KindName: "test", Kind: connector.Writing{Target: rejectingTarget{}},
	})
	d.ask(200, "POST", "/api/v1/publish", `{"topic": "picky/1", "payload": "\u001b[2J"}`, nil)
	await("a message is set aside", func(s connector.Status) bool { return s.SetAside == 1 })
	d.ask(200, "POST", "/api/v1/connector/test", `{"name": "picky", "topic": "picky/1", "payload": "x"}`, nil)
	d.ask(400, "POST", "/api/v1/connector/test", `{"name": "picky", "topic": "picky/#"}`, nil)
	d.ask(200, "GET", "/api/v1/connectors", "", nil)
	d.ask(200, "GET", "/api/v1/connector/set-aside?name=picky", "", nil)
	for args, want := range map[string]string{"list": "picky  test", "show picky": "set aside  1", "set-aside picky": `"\x1b[2J"`} {
		out, err := shoal(nodes[2], strings.Fields("connector "+args)...)
		if err != nil || !strings.Contains(out, want) || strings.Contains(out, "\x1b") {
			t.Errorf("shoal connector %s: %v\n%s", args, err, out)
		}
	}
	d.ask(200, "POST", "/api/v1/connector/pause", `{"name": "picky"}`, nil)
	d.ask(200, "POST", "/api/v1/connector/retry", `{"name": "picky", "id": 1}`, nil)
	d.ask(200, "GET", "/api/v1/queue?connector=picky", "", nil)
	d.ask(200, "POST", "/api/v1/erase", `{"filter": "#", "dry_run": true}`, nil)
	d.ask(200, "POST", "/api/v1/queue/cut", `{"connector": "picky", "older_than": "0s", "dry_run": true}`, nil)
	d.ask(200, "POST", "/api/v1/sessions/limit", `{"all": true, "max_queued_messages": 5}`, nil)
	d.ask(200, "POST", "/api/v1/queue/skip", `{"connector": "picky"}`, nil)
	expectOutput(t, nodes[0], `"\x1b[2J"`, "queue", "show", "--connector=picky")
	d.ask(404, "POST", "/api/v1/connector/discard", `{"name": "picky", "id": 1}`, nil)
	d.ask(200, "POST", "/api/v1/connector/discard", `{"name": "picky", "all": true}`, nil)
	d.ask(400, "POST", "/api/v1/connector/discard", `{"name": "picky"}`, nil)
	d.ask(200, "POST", "/api/v1/connector/resume", `{"name": "picky"}`, nil)
	d.ask(409, "POST", "/api/v1/connector/skip", `{"name": "picky"}`, nil)
	d.ask(409, "POST", "/api/v1/connector/rewind", `{"name": "picky", "since": "2026-12-24T06:00:00Z"}`, nil)
	d.ask(200, "POST", "/api/v1/publish", `{"topic": "picky/blocks", "payload": "x"}`, nil)
	await("a message blocks", func(s connector.Status) bool { return s.BlockedBy != nil })
	d.ask(200, "POST", "/api/v1/connector/skip", `{"name": "picky"}`, nil)
	d.ask(400, "GET", "/api/v1/connector", "", nil)
	d.ask(400, "GET", "/api/v1/connector/set-aside?name=picky&cursor=x", "", nil)
	d.ask(404, "POST", "/api/v1/connector/pause", `{"name": "nobody"}`, nil)
	d.ask(409, "DELETE", "/api/v1/sessions?client=$connector/picky", "", nil)
	d.ask(200, "DELETE", "/api/v1/sessions?prefix=$", "", nil)
	d.ask(409, "POST", "/api/v1/connector/remove", `{"name": "picky", "force": true}`, nil)
	define()
	d.ask(409, "POST", "/api/v1/connector/remove", `{"name": "picky"}`, nil)
	d.ask(200, "POST", "/api/v1/connector/remove", `{"name": "picky", "force": true}`, nil)
	d.answered["POST /api/v1/connector/rewind"] = true // by TestConnectorReadsHistory
}
