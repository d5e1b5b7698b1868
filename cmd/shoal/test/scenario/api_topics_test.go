package scenario_test

import (
	"encoding/json"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/topics"
)

// askTopics watches at one node what is published at two others: by clients, as a Will, and over HTTP.
func (d *described) askTopics(a, b *node) {
	d.t.Helper()
	var list topics.List
	eventually(d.t, "all nodes count", func() bool {
		list = topics.List{}
		d.ask(200, "GET", "/api/v1/topics", "", &list)
		return len(list.Silent) == 0
	})
	var got topics.Messages
	d.ask(200, "GET", "/api/v1/topic/messages?topic=hall/door", "", &got)
	block := (&packet.MessageProperties{HasContentType: true, ContentType: "text/plain"}).AppendForward(nil)
	door := a.Dial(packet.V5)
	door.Connect(mqtttest.ID("door"), func(c *packet.Connect) {
		c.Will = &packet.Will{Topic: "hall/door", Payload: []byte("gone"), Forward: block}
	})
	door.Publish("hall/door", "open", 1)
	door.Publish("$SYS/refused", "x", 0)
	door.Write(&packet.Disconnect{Code: packet.CodeDisconnectWithWill})
	other := b.Dial(packet.V5)
	other.Connect(mqtttest.ID("other"))
	other.Publish("hall/light", "on", 0)
	other.Disconnect()
	d.ask(200, "POST", "/api/v1/publish", `{"topic": "hall/door", "payload": "shut"}`, nil)

	seen := map[string]bool{}
	eventually(d.t, "three messages", func() bool {
		cursor := got.Next
		got = topics.Messages{}
		d.ask(200, "GET", "/api/v1/topic/messages?topic=hall/door&cursor="+url.QueryEscape(cursor), "", &got)
		for _, m := range got.Items {
			seen[m.Publisher+":"+string(m.Payload)+":"+m.Properties.ContentType] = true
		}
		return seen["door:open:"] && seen["door:gone:text/plain"] && seen[":shut:"]
	})
	eventually(d.t, "the tree", func() bool {
		list = topics.List{}
		d.ask(200, "GET", "/api/v1/topics?sort=topics", "", &list)
		return list.Total.Topics == 3 && list.Total.Retained == 1 && list.Items[0].Name == "hall/" && list.Items[0].Messages >= 4
	})
	d.ask(200, "GET", "/api/v1/traffic", "", nil)
	for _, wrong := range []string{"topics?branch=hall", "topics?sort=size", "topics?filter=a%23", "topic/messages", "topic/messages?topic=a&cursor=x"} {
		d.ask(400, "GET", "/api/v1/"+wrong, "", nil)
	}
}

// TestListsSortAndAgree: lists sort across shards, have the addresses of clients, and can list all that is counted.
func TestListsSortAndAgree(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		d := startNode(t, "--shards=3", "--client-status")
		run := func(args ...string) string {
			out, err := shoal(d, args...)
			must(err)
			return out
		}
		addresses := map[string]string{}
		for i, name := range []string{"e", "b", "d", "a", "c"} {
			client := d.Dial(packet.V5)
			client.Connect(mqtttest.ID(name))
			addresses[name] = client.LocalAddr().String()
			for _, name := range []string{"plain/" + name, "$own/" + name} {
				client.Write(&packet.Publish{Topic: []byte(name), Payload: make([]byte, 1000*(i+1)), QoS: 1, PacketID: client.NextID(), Retain: true})
				mqtttest.Expect[*packet.Ack](client)
			}
		}
		want := []string{"CLIENT NODE SESSION QUEUED USER ADDRESS"}
		for _, name := range []string{"a", "b", "c", "d", "e"} {
			want = append(want, name+" a transient - - "+addresses[name])
		}
		eventually(t, "the clients in order", func() bool {
			return slices.Equal(strings.Fields(run("client", "list")), strings.Fields(strings.Join(want, " ")))
		})
		retained := func(args ...string) []report.Register {
			var page report.Page[report.Register]
			must(json.NewDecoder(strings.NewReader(run(append([]string{"retained", "list", "-o", "json"}, args...)...))).Decode(&page))
			return page.Items
		}
		eventually(t, "the count and the list agree", func() bool {
			counted := 0
			for _, s := range d.Node().Overview(t.Context()).Shards {
				counted += s.Retained
			}
			return counted == 15 && len(retained("--all")) == counted && len(retained()) == 5
		})
		eventually(t, "the largest two", func() bool {
			top := retained("--sort=bytes", "--limit=2")
			return len(top) == 2 && top[0].Topic == "plain/c" && top[1].Topic == "plain/a"
		})
		if _, err := shoal(d, "client", "list", "--sort=size"); err == nil || !strings.Contains(err.Error(), "want one of address, client") {
			t.Errorf("an unknown order: %v", err)
		}
	})
}
