package scenario_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// passTime lets some time pass, and returns a moment in its middle.
func passTime() string {
	time.Sleep(time.Minute)
	defer time.Sleep(time.Minute)
	return time.Now().Format(time.RFC3339)
}

// expectAllBefore expects that an erase finds so many messages before a time, and none after it.
func expectAllBefore(t *testing.T, p *node, at string, retained, queued, deadLetters uint64) {
	t.Helper()
	if e := eraseNow(t, p, "#", "--since="+at); e.RetainedMessages+e.QueuedMessages+e.DeadLetters > 0 {
		t.Errorf("afterwards: %+v", e)
	}
	if e := eraseNow(t, p, "#", "--until="+at, "--force"); e.RetainedMessages != retained || e.QueuedMessages != queued || e.DeadLetters != deadLetters {
		t.Errorf("%+v, want %d retained, %d queued and %d dead letters", e, retained, queued, deadLetters)
	}
}

// TestEraseDatesCopiesByTheirMessage: a range of time selects the same messages after they were copied to another place.
func TestEraseDatesCopiesByTheirMessage(t *testing.T) {
	publish := func(t *testing.T, p *node, prefix string, count int, retain bool) (then string) {
		for n := range count {
			must(p.Node().Publish(t.Context(), &shoalpb.Message{Topic: fmt.Sprint(prefix, n), Qos: 1, Retain: retain, Payload: fmt.Append(nil, n)}))
		}
		return passTime()
	}
	for name, test := range map[string]func(*testing.T){
		"a restore": func(t *testing.T) {
			_, p := startHistory(t, 1)
			leaveSubscribed(p, "app", "u/#")
			then, file := publish(t, p, "u/", 200, true), filepath.Join(t.TempDir(), "backup")
			expectOutput(t, p, "", "backup", file)
			p = restoreTiny(t, file)
			time.Sleep(untilCheckpoint)
			expectAllBefore(t, p, then, 200, 200, 0)
		},
		"a new subscription": func(t *testing.T) {
			_, p := startHistory(t, 1, "--shards=3")
			then := publish(t, p, "u/", 10, true)
			c := p.Dial(packet.V5)
			c.Connect(mqtttest.ID("app"), mqtttest.Expiry(1000), mqtttest.ReceiveMaximum(1))
			c.Subscribe("u/#", 1)
			time.Sleep(time.Second)
			c.Close()
			time.Sleep(time.Second)
			expectAllBefore(t, p, then, 10, 10, 0)
		},
		"other members": func(t *testing.T) {
			_, p := startHistory(t, 1, "--shards=2")
			for n := range 6 {
				leaveSubscribed(p, fmt.Sprint("worker-", n), "$share/g/u/#")
			}
			then := publish(t, p, "u/", 120, false)
			for n := range 5 {
				expectOutput(t, p, "", "session", "delete", fmt.Sprint("worker-", n))
				time.Sleep(time.Second)
			}
			expectAllBefore(t, p, then, 0, 120, 0)
		},
		"dead letters": func(t *testing.T) {
			p := new(pickyTable).startNode(t)
			expectOutput(t, p, "", "connector", "pause", "db")
			then := publish(t, p, "bad/", 5, false)
			expectOutput(t, p, "", "connector", "resume", "db")
			eventually(t, "they are set aside", func() bool { return len(setAsideNumbers(p)) == 5 })
			expectAllBefore(t, p, then, 0, 0, 5)
		},
	} {
		t.Run(name, func(t *testing.T) { worldtest.Run(t, test) })
	}
}
