package e2e

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
)

// TestTenQuestions: three nodes have load, and one of them has just been killed. Each question
// of docs/operations.md has one command that answers it, at a node that lives, and one request
// of the HTTP API, with which the console shows the same.
func TestTenQuestions(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := newCluster(t, 3, 3)
	for _, n := range c.nodes {
		n.flags = append(n.flags, "--max-queued-messages=100", "--failure-detection=slow") // b keeps its client while c is replaced
	}
	c.serve()
	a, dead := c.nodes[0], c.nodes[2]
	load := exec.CommandContext(t.Context(), program, "bench", "sub", "-h", strings.Join(c.addrs(), ","), "-n", "5", "-r", "200", "-q", "1", "--time", "5m")
	load.Env = environment()
	must(t, load.Start())
	t.Cleanup(func() { load.Process.Kill(); load.Wait() })

	// A client is away, and gets more messages than its queue takes. Another one is kicked.
	away := newPerson(c.addrs(), 0, packet.Connect{ClientID: "press-7", HasSessionExpiry: true, SessionExpiry: 3600})
	must(t, away.online())
	must(t, away.subscribe(nil, packet.Subscription{Filter: "orders/+", QoS: 1}))
	away.leave()
	sender := newPerson([]string{c.nodes[1].mqtt}, 0, packet.Connect{ClientID: "office", CleanStart: true})
	must(t, sender.online())
	must(t, sender.publishMany(110, 10, func(int) packet.Publish {
		return packet.Publish{Topic: []byte("orders/7"), Payload: []byte("12 pieces")}
	}))
	must(t, sender.publish(packet.Publish{Topic: []byte("door/7"), QoS: 1, Retain: true, Payload: []byte("open")}, nil))
	intruder := newPerson(c.addrs(), 0, packet.Connect{ClientID: "intruder", CleanStart: true})
	must(t, intruder.online())
	command(t, "", program, "client", "kick", "intruder", "--http-addr="+a.http)
	dead.kill()

	for _, q := range []struct {
		question, command string
		says              []string // what the command prints
		path, has         string   // of the HTTP API
	}{
		{"who is connected, and where?", "client list", []string{"office", " b "}, "clients?prefix=office", `"node": "b"`},
		{"why did a client not get a message?", "explain --client press-7 --topic orders/7", []string{"queue"}, "explain?client=press-7&topic=orders/7", "queue"},
		{"which sessions grow?", "session list --backlog-gt 50", []string{"press-7"}, "sessions?backlog_gt=50", `"queued": 100`},
		{"who was disconnected, and why?", "client ended", []string{"intruder", "an operator has ended the connection"}, "ended?client=intruder", "an operator has ended the connection"},
		{"what fills the memory?", "top", []string{"MEMORY"}, "load", `"memory_bytes"`},
		{"which node leads what?", "cluster shards", []string{"shard-1  "}, "shards", `"leader": "`},
		{"may I take node b away?", "cluster can-lose b", []string{"no, do not stop b now", "c"}, "can-lose?node=b", `"can": false`},
		{"who waits for whom?", "cluster status", []string{"SLOW: ", "replica c has not answered"}, "status", "replica c has not answered"},
		{"which retained message is old?", "retained list --older-than 1s", []string{"door/7"}, "retained?older_than=1s", "door/7"},
		{"who has published it?", "retained show door/7", []string{"by client office", "open"}, "retained/message?topic=door/7", `"publisher": "office"`},
		{"what was lost in the last hour?", "cluster drops", []string{"10 ", "The queue was full, and the oldest message made room"}, "drops", `"reason": "dropped_oldest"`},
	} {
		eventually(t, q.question, func() error {
			cmd := exec.Command(program, append(strings.Fields(q.command), "--http-addr="+a.http)...)
			cmd.Env = environment()
			out, _ := cmd.CombinedOutput() // can-lose exits with an error if the answer is no
			for _, s := range q.says {
				if !strings.Contains(string(out), s) {
					return errors.New("shoal " + q.command + " does not say " + s + ":\n" + string(out))
				}
			}
			_, body, err := a.ask("/api/v1/" + q.path)
			if err == nil && !strings.Contains(body, q.has) {
				err = errors.New(q.path + " does not say " + q.has + ": " + body)
			}
			return err
		})
	}
}
