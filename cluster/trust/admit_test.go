package trust

import (
	"strings"
	"testing"
)

// TestNamesKeepDevicesOut: a device has a certificate of the nodes' CA, and gossip has announced its name.
// No connection works in either direction.
func TestNamesKeepDevicesOut(t *testing.T) {
	t.Parallel()
	const first, second, device = "shoal-0.nodes.plant.svc", "shoal-1.nodes.plant.svc.cluster.local", "device"
	dir := t.TempDir()
	create(t, dir, first, second, device)
	var members []string
	all := func(c *Config) { c.Nodes = func() []string { return []string{first, second, device} } }
	node := func(c *Config) {
		all(c)
		c.Names, c.Members = SiblingNames(c.Host), func() []string { return members }
	}
	a, b, d := open(t, dir, first, node), open(t, dir, second, node), open(t, dir, device, all)
	if connect(t, a, b, second) != nil || connect(t, b, a, first) != nil {
		t.Errorf("the pods of one Service refuse each other:\n%s%s", a.log, b.log)
	}
	if connect(t, d, a, first) == nil {
		t.Error("the device can call a node")
	}
	if connect(t, b, d, device) == nil {
		t.Error("a node calls the device")
	}
	for _, p := range []party{a, b} {
		if !strings.Contains(p.log.String(), "device is refused") {
			t.Errorf("the log does not say why:\n%s", p.log)
		}
	}
	members = []string{device}
	if connect(t, d, a, first) != nil || connect(t, b, d, device) != nil {
		t.Error("a member is refused")
	}
}

func TestMatches(t *testing.T) {
	for _, test := range []struct {
		names []string
		host  string
		want  bool
	}{
		{nil, "anything", true},
		{(&Config{Host: "a"}).DefaultNames([]string{"b:7946"}), "anything", true},
		{(&Config{Host: "a", SignsClients: true}).DefaultNames([]string{"b:7946", "c"}), "device", false},
		{(&Config{Host: "a", SignsClients: true}).DefaultNames([]string{"b:7946", "c"}), "b", true},
		{(&Config{Host: "a", SignsClients: true}).DefaultNames([]string{"b:7946", "c"}), "c", true},
		{(&Config{Host: "a", SignsClients: true}).DefaultNames(nil), "a", true},
		{SiblingNames("broker.example.org"), "anything", true},
		{[]string{"mq-*.example.org"}, "MQ-7.Example.org.", true},
		{[]string{"mq-*.example.org"}, "sensor-7.example.org", false},
		{[]string{"a", "10.0.1.*"}, "10.0.1.7", true},
		{[]string{"10.0.1.*"}, "10.0.10.7", false},
		{[]string{"["}, "[", false},
		{SiblingNames("shoal-0.nodes.plant.svc"), "shoal-0.nodes.other.svc", false},
		{SiblingNames("shoal-0.nodes.plant.svc"), "shoal-0.other-nodes.plant.svc", false},
	} {
		if c := (Config{Names: test.names}); c.matches(test.host) != test.want {
			t.Errorf("%q matches %q: want %v", test.names, test.host, test.want)
		}
	}
}
