package sim_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestTenQuestions: three nodes have load, and one of them has just been killed. Each question
// of docs/operations.md has one command that answers it, and one request of the HTTP API.
func TestTenQuestions(t *testing.T) {
	onSite(t, 3, "--shards=3 --max-queued-messages=100", func(s site) {
		s.startLoad()
		o, away, office := s.operator(), s.connect(0, "press-7", persistent), s.connect(1, "office")
		away.Subscribe("orders/+", 1)
		away.Disconnect()
		for range 110 {
			office.Publish("orders/7", "12 pieces", 1)
		}
		office.Write(&packet.Publish{Topic: []byte("door/7"), Retain: true, Payload: []byte("open")})
		s.connect(0, "intruder")
		o.ok("client kick intruder", "")
		time.Sleep(time.Second)
		s.Machine(2).Kill()
		time.Sleep(5 * time.Second)
		for _, q := range []struct {
			question, command string
			says              []string // what the command prints
			path, has         string   // of the HTTP API
		}{
			{"who is connected, and where?", "client list", []string{"office", " n2 "}, "clients?prefix=office", `"node": "n2"`},
			{"why did a client not get a message?", "explain --client press-7 --topic orders/7", []string{"queue"}, "explain?client=press-7&topic=orders/7", "queue"},
			{"which sessions grow?", "session list --backlog-gt 50", []string{"press-7"}, "sessions?backlog_gt=50", `"queued": 100`},
			{"who was disconnected, and why?", "client ended", []string{"intruder", "an operator has ended the connection"}, "ended?client=intruder", "an operator has ended the connection"},
			{"what fills the memory?", "top", []string{"MEMORY"}, "load", `"memory_bytes"`},
			{"which node leads what?", "cluster shards", []string{"shard-1  "}, "shards", `"leader": "`},
			{"may I take node n2 away?", "cluster can-lose n2", []string{"no, do not stop n2 now", "n3"}, "can-lose?node=n2", `"can": false`},
			{"who waits for whom?", "cluster status", []string{"SLOW: ", "replica n3 has not answered"}, "status", "replica n3 has not answered"},
			{"which retained message is old?", "retained list --older-than 1s", []string{"door/7"}, "retained?older_than=1s", "door/7"},
			{"who has published it?", "retained show door/7", []string{"by client office", "open"}, "retained/message?topic=door/7", `"publisher": "office"`},
			{"what was lost in the last hour?", "cluster drops", []string{"10 ", "The queue was full, and the oldest message made room"}, "drops", `"reason": "dropped_oldest"`},
		} {
			code := 0
			if strings.HasPrefix(q.says[0], "no, ") {
				code = 3
			}
			for _, text := range q.says {
				if _, err := o.try(code, text, "", strings.Fields(q.command)...); err != nil {
					s.t.Errorf("%s %v", q.question, err)
				}
			}
			s.expectAnswer(0, "/api/v1/"+q.path, q.has)
		}
	})
}

// TestGrowAndShrink: under load, three nodes become five with five replicas, of which two may die at once. Then they
// become three again.
func TestGrowAndShrink(t *testing.T) {
	onSite(t, 3, "--shards=3", func(s site) {
		o := s.operator()
		progress, finish := s.startLoad()
		added := []*servertest.Machine{s.AddMachine(), s.AddMachine()}
		s.Start()
		o.ok("cluster replicas --count=5", "")
		o.awaitOutput("cluster replicas", "replicas: 5, in place for 3 of 3 shards\n\ncan lose: any 2 nodes")
		s.Machine(1).Kill()
		s.Machine(2).Kill()
		o.awaitOutput("cluster members", "which is down and has 3 replicas: not possible, because every node that is up has a replica already")
		o.awaitOutput("cluster members", "can lose: no node: the next failure")
		progress()
		s.Start()
		o.ok("cluster replicas --count=3", "")
		o.awaitOutput("cluster replicas", "replicas: 3, in place for 3 of 3 shards\n\ncan lose: any 1 node")
		for _, m := range added {
			o.ok("cluster drain --wait "+m.Name, "")
			o.ok("cluster remove --wait "+m.Name, "")
			s.await(m.Name+" says that it was removed", func() bool { return strings.Contains(fmt.Sprint(m.Process().Ready()), "was removed") })
			s.must(m.Stop())
		}
		s.Machine(2).Kill()
		finish()
	})
}

// TestThreeOfFiveDieInTurn: nobody gives a command. The replicas of each dead node are made again, so the next one may die.
func TestThreeOfFiveDieInTurn(t *testing.T) {
	onSite(t, 5, "--shards=3 --repair-after=3s", func(s site) {
		progress, finish := s.startLoad()
		for _, m := range s.Machines()[1:4] {
			s.operator().awaitOutput("cluster members", "can lose: any 1 node")
			m.Kill()
			time.Sleep(3 * time.Second)
			progress()
		}
		s.Start()
		finish()
	})
}

// TestRemoveWhileAnotherIsOff: n4 is drained and off, and n5 dies. Either can be removed first.
//
//test:long
func TestRemoveWhileAnotherIsOff(t *testing.T) {
	for _, order := range []string{"n4 n5", "n5 n4"} {
		onSite(t, 5, "--shards=3 --repair-after=off", func(s site) {
			o := s.operator()
			_, finish := s.startLoad()
			o.ok("cluster drain n4 --wait", "")
			s.must(s.Machine(3).Stop())
			s.Machine(4).Kill()
			o.awaitOutput("cluster members", "none, because repair-after is off")
			for name := range strings.FieldsSeq(order) {
				o.ok("cluster remove --wait "+name, "")
			}
			o.awaitOutput("cluster members", "can lose: any 1 node")
			finish()
		})
	}
}

// TestConnectorOfNodeThatIsDown: a connector that only a dead node knows is not orphaned, and cannot be removed.
func TestConnectorOfNodeThatIsDown(t *testing.T) {
	onSite(t, 3, "--shards=1", func(s site) {
		o, m := s.operator(), s.AddMachine() // it does not lead the shard, so it never calls the target
		m.Flags = []string{"--config=" + scratchFile(s.t, "shoal.yaml", "connectors: [{name: hook, topics: [t], http: {url: 'http://"+s.Process(0).HTTPAddr()+"/'}}]")}
		s.Start()
		o.awaitOutput("connector list", "stalled")
		m.Kill()
		o.awaitOutput("connector list", "may have it: "+m.Name)
		o.run(1, "nodes that are down", "", "connector", "remove", "hook", "--force")
		m.Flags = nil
		s.Start()
		o.awaitOutput("connector list", "orphaned")
		o.ok("connector remove hook", "")
	})
}
