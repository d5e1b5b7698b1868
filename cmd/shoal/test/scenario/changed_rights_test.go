package scenario_test

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// changingRights is a cluster in which an apply says what the groups of the users ann and cat may read. eve publishes.
type changingRights struct {
	*limitedCluster
	// limits are the stored limits of each of ann's clients.
	limits string
	writer *mqtttest.Client
}

func startChangingRights(t *testing.T, config string, flags ...string) *changingRights {
	c := &changingRights{limitedCluster: startLimited(t, 3, config, flags...), limits: "max-queued-messages: 50"}
	c.add(c.nodes[0], "cat", `"groups": ["cats"]`)
	c.writer = c.at(0, "eve")
	return c
}

func (c *changingRights) at(node int, user string, options ...mqtttest.Option) *mqtttest.Client {
	return c.expect(packet.CodeSuccess, c.nodes[node], mainEntrance, "cluster", user, user, options...)
}

// allow takes lists of Topic Filters.
func (c *changingRights) allow(ann, cat string) {
	c.nodes[0].says("apply --force " + c.file(fmt.Sprintf(`default: deny
rules: [{allow: publish, topics: '#'}]
groups:
- {name: apps, rules: [{allow: subscribe, topics: [%s]}]}
- {name: cats, rules: [{allow: subscribe, topics: [%s]}]}
limits: {users: {ann: {client: {%s}}}}
`, ann, cat, c.limits)))
}

// send fails if a message is refused or has to wait.
func (c *changingRights) send(topic string, count int) {
	for range count {
		c.writer.Publish(topic, "1", packet.QoS1)
	}
}

func (c *changingRights) subscribe(reader *mqtttest.Client, filters ...string) *mqtttest.Client {
	for _, filter := range filters {
		reader.Subscribe(filter, packet.QoS1)
	}
	return reader
}

func (c *changingRights) expectBacklog(want map[string]int) {
	c.t.Helper()
	reader, got := c.at(2, "ann", persistent("ann")...), map[string]int{}
	reader.AutoAck = true
	for _, m := range untilQuiet(reader) {
		got[string(m.Topic)]++
	}
	if !maps.Equal(got, want) {
		c.t.Errorf("the client gets %v, want %v", got, want)
	}
	expectLost(c.t, c.nodes[0].d, 0)
}

// TestTopicsThatWereTakenAwayCostNothing: they push out no allowed message, and stop no publisher.
func TestTopicsThatWereTakenAwayCostNothing(t *testing.T) {
	for _, filters := range []string{"plant/#", "plant/a plant/b"} {
		for _, policy := range []string{"auto", "drop-new", "reject", "block"} {
			t.Run(filters+" "+policy, func(t *testing.T) {
				worldtest.Run(t, func(t *testing.T) {
					c := startChangingRights(t, "")
					c.limits += ", queue-overflow: " + policy
					c.allow("plant/a, plant/b, plant/c", "news")
					c.subscribe(c.at(2, "ann", persistent("ann")...), strings.Fields(filters)...).Disconnect()
					c.send("plant/a", 20)
					if policy == "auto" {
						c.nodes[1].says("rule add --user ann deny subscribe plant/b")
					} else {
						c.allow("plant/a", "news")
					}
					c.send("plant/b", 200)
					c.send("plant/a", 20)
					c.expectBacklog(map[string]int{"plant/a": 40})
				})
			})
		}
	}
}

// TestTopicsThatAreGivenBackArrive: a short queue still has what came in between.
func TestTopicsThatAreGivenBackArrive(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := startChangingRights(t, "")
		c.allow("plant/a, plant/b", "news")
		c.subscribe(c.at(2, "ann", persistent("ann")...), "plant/a", "plant/b").Disconnect()
		c.allow("plant/a", "news")
		c.send("plant/b", 10)
		c.allow("plant/a, plant/b", "news")
		c.send("plant/b", 10)
		c.expectBacklog(map[string]int{"plant/b": 20})
	})
}

// TestClientMovesToOtherTopics: it keeps the subscription that it may no longer read.
func TestClientMovesToOtherTopics(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := startChangingRights(t, "")
		c.allow("plant/a", "news")
		reader := c.subscribe(c.at(2, "ann", persistent("ann")...), "plant/a")
		c.allow("plant/b", "news")
		c.subscribe(reader, "plant/b").Disconnect()
		c.send("plant/b", 20)
		c.send("plant/a", 200)
		c.expectBacklog(map[string]int{"plant/b": 20})
	})
}

// TestWideFilterHoldsOnlyItsOwnPublishers: a stored policy locks no reader out, and its full queue concerns only what it may read.
func TestWideFilterHoldsOnlyItsOwnPublishers(t *testing.T) {
	for name, tc := range map[string]struct {
		policy       string
		isPersistent bool
	}{"block": {"block", true}, "block and clean": {"block", false}, "reject": {"reject", true}} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				c := startChangingRights(t, "")
				c.limits = "max-queued-messages: 5, queue-overflow: " + tc.policy
				c.allow("plant/a", "news")
				options := []mqtttest.Option{mqtttest.ReceiveMaximum(1)}
				if tc.isPersistent {
					options = append(options, persistent("ann")...)
				}
				c.subscribe(c.at(2, "ann", options...), "plant/#")
				filler, isHeld := c.at(1, "cat"), false
				for i := 0; i < 20 && !isHeld; i++ {
					filler.Write(&packet.Publish{Topic: []byte("plant/a"), QoS: 1, PacketID: filler.NextID()})
					p, err := filler.Receive(time.Second)
					isHeld = err != nil || p.(*packet.Ack).Code.Failed()
					time.Sleep(200 * time.Millisecond)
				}
				if !isHeld {
					t.Fatal("the full queue holds no publisher")
				}
				began := time.Now()
				if c.send("plant/other", 20); time.Since(began) > time.Second {
					t.Errorf("the publisher of a denied topic has waited %v", time.Since(began))
				}
			})
		})
	}
}

// TestSharedRightIsSwapped: under load, each apply takes the right from one connected member and gives it to the other.
func TestSharedRightIsSwapped(t *testing.T) {
	for _, kinds := range []string{"persistent persistent", "clean clean", "persistent clean"} {
		t.Run(kinds, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				c := startChangingRights(t, "")
				c.limits = "max-queued-messages: 10000"
				c.allow("jobs", "jobs")
				var members []*mqtttest.Client
				for i, user := range []string{"ann", "cat"} {
					options := []mqtttest.Option{mqtttest.KeepAlive(0)}
					if strings.Fields(kinds)[i] == "persistent" {
						options = append(options, persistent(user)...)
					}
					members = append(members, c.subscribe(c.at(i+1, user, options...), "$share/g/jobs"))
				}
				got := make(chan []string, len(members))
				for _, m := range members {
					m.AutoAck = true
					go func() {
						var list []string
						for _, p := range untilQuiet(m) {
							list = append(list, string(p.Payload))
						}
						got <- list
					}()
				}
				const count = 1500
				isSent := make(chan struct{})
				go func() {
					defer close(isSent)
					for i := range count {
						c.writer.Write(&packet.Publish{Topic: []byte("jobs"), Payload: fmt.Append(nil, i), QoS: 1, PacketID: c.writer.NextID()})
						time.Sleep(2 * time.Millisecond)
					}
				}()
				for range 3 {
					c.allow("jobs", "news")
					time.Sleep(300 * time.Millisecond)
					c.allow("news", "jobs")
					time.Sleep(300 * time.Millisecond)
				}
				<-isSent
				all := slices.Sorted(slices.Values(slices.Concat(<-got, <-got)))
				if len(all) != count || len(slices.Compact(all)) != count {
					t.Errorf("the members get %d of %d messages", len(all), count)
				}
				expectLost(t, c.nodes[0].d, 0)

				// If nobody may read them, they do not go round for ever.
				c.allow("news", "news")
				for range count {
					mqtttest.Expect[*packet.Ack](c.writer)
				}
				c.send("jobs", 10)
				time.Sleep(5 * time.Second)
				if queued, lost := c.unfinishedJobs(); queued+lost != 10 {
					t.Errorf("of 10 messages that nobody may read, %d are queued and %d are lost", queued, lost)
				}
			})
		})
	}
}

// unfinishedJobs also checks that shards no longer move messages between members.
func (c *changingRights) unfinishedJobs() (queued, lost int) {
	sum := func(prefix, label string) (total int) {
		for _, n := range c.nodes {
			_, text := n.d.Get("/metrics")
			for line := range strings.Lines(text) {
				if fields := strings.Fields(line); strings.HasPrefix(line, prefix) && strings.Contains(line, label) {
					count, err := strconv.Atoi(fields[len(fields)-1])
					must(err)
					total += count
				}
			}
		}
		return total
	}
	const moves = "shoal_shard_messages_redispatched_total"
	before := sum(moves, "")
	if time.Sleep(5 * time.Second); sum(moves, "") != before {
		c.t.Error("messages still move")
	}
	for _, client := range []string{"ann", "cat"} {
		if s, err := c.nodes[0].d.Node().Session(c.t.Context(), client); err == nil {
			queued += int(s.Queued)
		}
	}
	return queued, sum("shoal_", `reason="no_member"`)
}
