package scenario_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// tenantListeners has a listener for each of the tenants acme and globex.
const tenantListeners = "listeners: [{name: acme, addr: ':1884', tenant: acme}, {name: globex, addr: ':1885', tenant: globex}]\n"

const acmePort, globexPort = 1884, 1885

// All scripts have the same names. Some of them look like the cluster's names for a tenant's.
var (
	scriptClients = []string{"plc", "app", "hmi/1", "globex/plc"}
	scriptTopics  = []string{"a/1", "a/2", "a", "/a", "$x/a", "long/enough/for/an/alias", "globex/a/1", "acme/a/1", "$tenant/globex/$x/a"}
	scriptFilters = []string{
		"#", "+/#", "a/#", "+/1", "+", "/+", "$x/#", "long/#", "wills/+", "globex/#", "acme/#", "$tenant/#",
		"$history/all/earliest/#", "$stream/all/a/+",
	}
)

// script is the random doings of some clients, and what they see. Its steps depend only on its seed.
type script struct {
	cluster *servertest.Cluster
	name    string // marks its payloads
	port    uint16
	random  *rand.Rand
	clients map[string]*scriptClient
	readers sync.WaitGroup

	mu   sync.Mutex
	step int
	seen []string
}

type scriptClient struct {
	*mqtttest.Client
	node    int
	aliased bool // it has given its Topic Alias a name
}

func (s *script) see(who, format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.seen = append(s.seen, fmt.Sprintf("%03d %s: ", s.step, who)+fmt.Sprintf(format, args...))
}

func pick[T any](r *rand.Rand, list []T) T { return list[r.IntN(len(list))] }

// connect opens a connection, and notes all that it gets under the name who.
func (s *script) connect(who string, node int, v packet.Version, hello *packet.Connect) {
	c := s.cluster.Process(node).DialPort(s.port, v)
	c.AutoAck, hello.Version = true, v
	c.Write(hello)
	s.clients[hello.ClientID] = &scriptClient{Client: c, node: node}
	s.readers.Go(func() {
		aliases := map[uint16]string{}
		for {
			switch p, err := c.Receive(24 * time.Hour); p := p.(type) {
			case nil:
				if err != nil {
					return
				}
			case *packet.Publish:
				name := string(p.Topic)
				if p.HasAlias && name == "" {
					name = aliases[p.TopicAlias]
				}
				aliases[p.TopicAlias] = name
				properties, _ := packet.ParseForward(p.Forward)
				s.see(who, "%s %q QoS %d, retain %t, answer to %q, for %v", name, p.Payload, p.QoS, p.Retain, properties.ResponseTopic, p.SubscriptionIDs)
			case *packet.Connack:
				s.see(who, "CONNACK %v, present %t", p.Code, p.SessionPresent)
			case *packet.Ack:
				s.see(who, "%v %v", p.Type, p.Code)
			case *packet.Suback:
				s.see(who, "SUBACK %v", p.Codes)
			case *packet.Unsuback:
				s.see(who, "UNSUBACK %v", p.Codes)
			case *packet.Disconnect:
				s.see(who, "DISCONNECT %v", p.Code)
			}
		}
	})
}

// joinWorkers keeps two members in a Shared Subscription. Which of them gets a message is chance, so they count as one.
// It also keeps a client that watches the statuses. That asks for no retained ones, because they expire.
func (s *script) joinWorkers() {
	if s.clients["watcher"] == nil {
		s.connect("watcher", 2, packet.V5, &packet.Connect{ClientID: "watcher", CleanStart: true})
		time.Sleep(time.Second) // until its own status is out
		s.clients["watcher"].Write(&packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: "$SYS/clients/#", QoS: 2, RetainHandling: 2}}})
		time.Sleep(time.Second)
	}
	for node := range 2 {
		if id := fmt.Sprint("worker-", node); s.clients[id] == nil {
			s.connect("workers", node, packet.V5, &packet.Connect{ClientID: id, CleanStart: true})
			s.clients[id].Write(&packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: "$share/g/a/#", QoS: 1}}})
		}
	}
}

// act lets one client do one thing.
func (s *script) act() {
	r, id := s.random, pick(s.random, scriptClients)
	c, payload := s.clients[id], fmt.Appendf(nil, "%s %d", s.name, s.step)
	switch n := r.IntN(20); {
	case c == nil || n == 0: // or takes over
		hello := &packet.Connect{ClientID: id, CleanStart: r.IntN(3) == 0, HasSessionExpiry: true, SessionExpiry: 86400 * r.Uint32N(2), TopicAliasMaximum: uint16(r.IntN(3))}
		if r.IntN(2) == 0 {
			hello.Will = &packet.Will{Topic: "wills/" + strings.ReplaceAll(id, "/", "-"), Payload: payload, QoS: 1, Retain: r.IntN(2) == 0}
		}
		s.connect(id, r.IntN(3), pick(r, []packet.Version{packet.V311, packet.V5, packet.V5}), hello)
	case n == 1:
		c.Write(&packet.Disconnect{})
		delete(s.clients, id)
	case n == 2:
		c.Close()
		delete(s.clients, id)
	case n == 3:
		c.Write(&packet.Unsubscribe{PacketID: c.NextID(), Filters: []string{pick(r, scriptFilters)}})
	case n < 10:
		sub := packet.Subscription{Filter: pick(r, scriptFilters), QoS: packet.QoS(r.IntN(3)), NoLocal: r.IntN(4) == 0, RetainAsPublished: r.IntN(2) == 0}
		c.Write(&packet.Subscribe{PacketID: c.NextID(), SubscriptionID: r.Uint32N(3), Subscriptions: []packet.Subscription{sub}})
	default:
		p := &packet.Publish{Topic: []byte(pick(r, scriptTopics)), Payload: payload, QoS: packet.QoS(r.IntN(3)), Retain: r.IntN(3) == 0}
		if p.QoS > 0 {
			p.PacketID = c.NextID()
		}
		if r.IntN(3) == 0 {
			p.Forward = (&packet.MessageProperties{ResponseTopic: pick(r, scriptTopics), ContentType: "text", HasContentType: true}).AppendForward(nil)
		}
		if c.Version == packet.V5 && r.IntN(3) == 0 {
			if p.HasAlias, p.TopicAlias = true, 1; c.aliased && r.IntN(2) == 0 {
				p.Topic = nil
			}
			c.aliased = true
		}
		c.Write(p)
	}
}

// scriptRole says under which name, and at which listener, the script of a seed runs.
type scriptRole struct {
	name string
	port uint16
	seed uint64
}

// runScripts runs scripts side by side on three nodes, of which one after the other is killed. It returns what each has seen.
func runScripts(t *testing.T, tenants []string, roles ...scriptRole) (seen [][]string) {
	const steps, killEvery = 240, 70
	worldtest.Run(t, func(t *testing.T) {
		config := "histories: [{name: all, topics: ['#']}]\nclient-status: true\n"
		if len(tenants) > 0 {
			config += tenantListeners
		}
		c := servertest.NewCluster(t, servertest.Options{Founders: 3, Flags: []string{"--shards=2"}, Config: config}).Start()
		c.AwaitLeaders()
		if len(tenants) > 0 {
			c.AddTenants(tenants...)
		}
		var scripts []*script
		for _, r := range roles {
			scripts = append(scripts, &script{cluster: c, name: r.name, port: r.port, random: rand.New(rand.NewPCG(r.seed, 0)), clients: map[string]*scriptClient{}})
		}
		inStep := func(f func(*script)) {
			for _, s := range scripts {
				s.mu.Lock()
				s.step++
				s.mu.Unlock()
			}
			for _, s := range scripts {
				f(s)
			}
			time.Sleep(2 * time.Second)
		}
		for step := range steps {
			if step%killEvery == 0 {
				inStep((*script).joinWorkers)
			}
			if inStep((*script).act); step%killEvery == killEvery-1 {
				inStep(func(*script) {})
				killAndRestart(t, c, step/killEvery, scripts)
			}
		}
		for _, s := range scripts {
			s.mu.Lock()
			seen = append(seen, slices.Sorted(slices.Values(s.seen)))
			s.mu.Unlock()
		}
		c.Close()
		for _, s := range scripts {
			for _, client := range s.clients {
				client.Close()
			}
			s.readers.Wait()
		}
	})
	return seen
}

func killAndRestart(t *testing.T, c *servertest.Cluster, node int, scripts []*script) {
	c.Machine(node).Kill()
	for _, s := range scripts {
		for id, client := range s.clients {
			if client.node == node {
				delete(s.clients, id)
			}
		}
	}
	time.Sleep(30 * time.Second)
	if _, err := c.Machine(node).Start(); err != nil {
		t.Fatal(err)
	}
	c.AwaitReady()
	c.AwaitLeaders()
	time.Sleep(5 * time.Second)
}

// TestTenantHasABrokerOfItsOwn: two tenants run random scripts at once, with the same topics, Client Identifiers and Share Names,
// while nodes are killed. Each sees what its script alone sees in a cluster without tenants.
func TestTenantHasABrokerOfItsOwn(t *testing.T) {
	skipIfShort(t)
	roles := []scriptRole{{"acme", acmePort, 2}, {"globex", globexPort, 3}}
	together := runScripts(t, []string{"acme", "globex"}, roles...)
	for i, role := range roles {
		role.port = servertest.MQTTPort
		alone, got := runScripts(t, nil, role)[0], together[i]
		if messages := strings.Count(strings.Join(alone, "\n"), " QoS "); messages < 100 {
			t.Errorf("seed %d: only %d messages arrive", role.seed, messages)
		}
		same := 0
		for same < min(len(got), len(alone)) && got[same] == alone[same] {
			same++
		}
		if same < max(len(got), len(alone)) {
			t.Errorf("seed %d: %s sees\n%s\nbut alone\n%s", role.seed, role.name,
				strings.Join(got[same:min(len(got), same+8)], "\n"), strings.Join(alone[same:min(len(alone), same+8)], "\n"))
		}
	}
}
