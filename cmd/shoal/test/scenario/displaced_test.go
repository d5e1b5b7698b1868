package scenario_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/storage"
)

// publishUntilStop publishes numbers until a node has stopped for its displaced directory, and returns how many were acknowledged.
func publishUntilStop(t *testing.T, p *node, c *mqtttest.Client) (acked int) {
	t.Helper()
	for began := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		if time.Since(began) > 2*time.Second {
			t.Fatalf("the node goes on: %d messages are acknowledged", acked)
		}
		c.Write(&packet.Publish{Topic: []byte("t"), QoS: packet.QoS1, PacketID: c.NextID(), Payload: fmt.Append(nil, acked)})
		answer, _ := c.Receive(time.Second)
		if ack, ok := answer.(*packet.Ack); ok && !ack.Code.Failed() {
			acked++
		}
		if err := p.Err(); err != nil {
			if !errors.Is(err, storage.ErrDisplaced) || !strings.Contains(err.Error(), p.Config.DataDir) || !strings.Contains(err.Error(), "start this node again") {
				t.Fatalf("the node stops with: %v", err)
			}
			return acked
		}
	}
}

func expectNumbers(p *node, count int) {
	c := p.Dial(packet.V311)
	c.AutoAck = true
	c.Connect(mqtttest.ID("reader"), mqtttest.Resume())
	for i := range count {
		c.ExpectPublish("t", fmt.Sprint(i))
	}
}

// TestHiddenDataDirectory: a single node stops, and leaves alone what has taken the place of its directory. With the
// directory back, it has all that it has acknowledged.
func TestHiddenDataDirectory(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t)
		leaveSubscribed(p, "reader", "t")
		c := p.Dial(packet.V5)
		c.Connect(mqtttest.ID("writer"))
		dir := p.Config.DataDir
		must(os.Rename(dir, dir+".hidden"))
		must(os.Mkdir(dir, 0o700))
		acked := publishUntilStop(t, p, c)
		time.Sleep(5 * time.Minute) // whatever saves itself now and then has tried
		must(os.Remove(dir))        // it fails unless the directory is empty
		must(os.Rename(dir+".hidden", dir))
		p.Machine.Kill()
		expectNumbers(restart(t, p), acked)
	})
}

// TestMemberLosesItsData: the node stops, and the others have all that was acknowledged. Started again, it gets its data from them.
func TestMemberLosesItsData(t *testing.T) {
	skipIfShort(t)
	for _, pattern := range []string{"*", "log.*", "state-1.db"} {
		t.Run(pattern, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				all := startAll(newCluster(t, 3))
				p := all[1]
				leaveSubscribed(p, "reader", "t")
				c := p.Dial(packet.V5)
				c.Connect(mqtttest.ID("writer"))
				files, err := filepath.Glob(filepath.Join(p.Config.DataDir, pattern))
				must(err)
				for _, file := range files {
					must(os.RemoveAll(file))
				}
				acked := publishUntilStop(t, p, c)
				p.Machine.Kill()
				time.Sleep(5 * time.Second)
				expectNumbers(restart(t, p), acked)
			})
		})
	}
}
