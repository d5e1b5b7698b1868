package e2e

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// TestCutLink: under load, with TLS between the nodes and each of them leading shards, the link between two nodes
// loses all packets. All nodes go on serving, the link is named, and it is used again when it is back.
//
//test:long
func TestCutLink(t *testing.T) {
	skipIfShort(t)
	inNamespaces(t, func(t *testing.T) {
		i := startIsland(t, 6)
		i.awaitPreferredLeaders()
		l := startLoad(t, i.cluster, loadConfig{seed: 3, window: 30, pace: 5 * time.Millisecond})
		awaitAcked(l, 500)
		leader := i.leader("directory")
		others := slices.DeleteFunc(slices.Clone(i.nodes), func(n *node) bool { return n == leader })
		i.loseLink(l, "between followers", others[0], others[1], leader, true)
		i.loseLink(l, "from the directory's leader", leader, others[0], others[1], false)
		l.finish()
		i.awaitEqual()
	})
}

// loseLink drops what a sends to b, and with both also the other direction, until all nodes have served and named the link.
func (i *island) loseLink(l *load, name string, a, b, third *node, both bool) {
	t := i.t
	cuts := [][2]*node{{a, b}}
	if both {
		cuts = append(cuts, [2]*node{b, a})
	}
	for _, c := range cuts {
		i.cut(c[0], c[1])
	}
	began := time.Now()
	for _, n := range i.nodes {
		for k := range 4 { // their sessions and topics are in several shards
			p := newPerson([]string{n.mqtt}, 0, packet.Connect{ClientID: fmt.Sprint(name, n.name, k), CleanStart: true})
			must(t, p.publish(packet.Publish{Topic: fmt.Appendf(nil, "kept/by/%s/%d", n.name, k), QoS: packet.QoS1, Retain: true, Payload: []byte("1")}, nil))
			p.leave()
		}
	}
	served := time.Since(began)
	for _, c := range [][2]*node{{a, b}, {b, a}} { // TCP needs both directions
		link := c[0].name + " -> " + c[1].name
		eventually(t, link+" is named", func() error {
			if members := i.members(third); !strings.Contains(members, "cut link: "+link+", relayed by "+third.name) {
				return fmt.Errorf("shoal cluster members:\n%s", members)
			}
			return nil
		})
		if c[0].metric("shoal_cluster_link_cut", fmt.Sprintf(`node=%q,via=%q`, c[1].name, third.name)) != 1 {
			t.Errorf("the metrics of %s do not name the link", c[0].name)
		}
		if !strings.Contains(c[0].tail(1<<20), "the link to a node is cut") {
			t.Errorf("the log of %s does not name the link", c[0].name)
		}
	}
	i.awaitReady()
	awaitAcked(l, l.ackedNow()+3000)
	for _, c := range cuts {
		i.mend(c[0], c[1])
	}
	mended := time.Now()
	eventually(t, "the link is used again", func() error {
		if members := i.members(third); strings.Contains(members, "cut link") {
			return fmt.Errorf("shoal cluster members:\n%s", members)
		}
		return nil
	})
	var fenced float64
	for _, n := range i.nodes {
		fenced += n.metric("shoal_cluster_fenced_total")
	}
	t.Logf("%s: new clients of all nodes were served after %v; direct again %v after its end; %v fences so far",
		name, served.Round(10*time.Millisecond), time.Since(mended).Round(10*time.Millisecond), fenced)
	awaitAcked(l, l.ackedNow()+500)
}

// members returns what shoal cluster members prints at a node.
func (i *island) members(n *node) string {
	cmd := exec.Command("ip", "netns", "exec", i.prefix+"-"+n.name, program, "cluster", "members", "--http-addr="+n.http)
	cmd.Env = environment()
	out, err := cmd.CombinedOutput()
	if err != nil {
		i.t.Fatalf("shoal cluster members: %v\n%s", err, out)
	}
	return string(out)
}
