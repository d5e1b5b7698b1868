package nodecmd

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalmq/shoal/broker/lazyregexp"
)

// maxFounders is the limit of bootstrap-expect.
const maxFounders = 9

// newestEdition is that of a new cluster. Edition 1 has limits for devices, a history without max-bytes, and
// session-owner: name. Edition 2 adds temporary-refusal: close, edition 3 the group gateways, and edition 4
// max-session-expiry.
const newestEdition = 4

// keyTypes has the values of --key-type. Without one, a certificate has the type of its CA.
var keyTypes = map[string]x509.PublicKeyAlgorithm{"": 0, "ecdsa": x509.ECDSA, "rsa": x509.RSA}

func checkKeyType(what, name string) error {
	if _, ok := keyTypes[name]; !ok {
		return fmt.Errorf("%s %q: want ecdsa or rsa", what, name)
	}
	return nil
}

// clusterPlan is what init remembers of a cluster. The names and ports of all nodes follow from it.
type clusterPlan struct {
	// Hosts has an entry for each node, in the order in which they were added.
	Hosts []string `yaml:"hosts,flow"`
	// Names has the names of the nodes that have moved, by their position in Hosts. The others are named after their hosts.
	Names map[int]string `yaml:"names,flow,omitempty"`
	// Founders is how many of the first nodes create the cluster. The others only join.
	Founders int `yaml:"founders"`
	// Aliases are in the certificates of all nodes.
	Aliases []string `yaml:"aliases,flow,omitempty"`
	// KeyType is the type of key for new certificates: a name in keyTypes.
	KeyType string `yaml:"key-type,omitempty"`
	// Edition chooses the settings that all nodes must share, so that a later release adds nodes like the first ones.
	// It is 0 for a cluster from release 0.4.0.
	Edition int `yaml:"edition,omitempty"`
	// Rotation is the last step of --rotate, until that is finished.
	Rotation string `yaml:"rotation,omitempty"`
}

// plannedNode has the values of a node's configuration.
type plannedNode struct {
	Name, Host    string
	Folder        string // follows the host when the node moves, so that recipes find it
	Listen, Dial  nodeAddrs
	HasSecretsKey bool
	// gotSecretsKeys: this run has added keys to its file.
	gotSecretsKeys bool
	Join           []string
	Founders       int  // 0 if the node does not create the cluster with others
	SharesMachine  bool // false on loopback, where the cluster has only one machine
	Edition        int
	HasUsersCA     bool // "shoal user certificate" has been run
}

type nodeAddrs struct{ MQTTS, HTTP, Gossip, RPC string }

// addrsAt returns the addresses of a node. turn is the number of earlier nodes on its machine.
func addrsAt(host string, turn int) nodeAddrs {
	at := func(port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }
	return nodeAddrs{MQTTS: at(8883 + turn), HTTP: at(18083 + turn), Gossip: at(7946 + 2*turn), RPC: at(7947 + 2*turn)}
}

var (
	hostName  = lazyregexp.New(`^[a-z0-9]([a-z0-9._-]{0,118}[a-z0-9])?$`) // with a suffix, it is still a node-id
	onlyDigit = lazyregexp.New(`^[0-9.]+$`)
)

// normalHost returns the one spelling of a host that init uses.
func normalHost(host string) (string, error) {
	if ip, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil {
		if ip.IsUnspecified() || ip.IsMulticast() || ip.Zone() != "" {
			return "", fmt.Errorf("%q: want the address at which clients and other nodes reach the machine", host)
		}
		return ip.Unmap().String(), nil
	}
	name := strings.ToLower(strings.TrimSuffix(host, "."))
	switch {
	case strings.ContainsAny(name, ", "):
		return "", fmt.Errorf("%q: give each host as an argument of its own", host)
	case !hostName.MatchString(name) || onlyDigit.MatchString(name):
		return "", fmt.Errorf("%q: want a host name or an IP address, without a port, such as mq1.example.org, 10.0.0.1 or localhost", host)
	}
	return name, nil
}

// bindHost returns where the node of a host listens. Beyond loopback that is everywhere, because behind
// NAT the machine does not have the address itself.
func bindHost(host string) string {
	switch ip, _ := netip.ParseAddr(host); {
	case host == "localhost":
		return "127.0.0.1"
	case ip.IsLoopback():
		return host
	case ip.Is6():
		return "::"
	}
	return "0.0.0.0"
}

func isLoopback(host string) bool { return net.ParseIP(bindHost(host)).IsLoopback() }

func sameMachine(a, b string) bool { return a == b || isLoopback(a) && bindHost(a) == bindHost(b) }

func count(hosts []string, is func(string) bool) (n int) {
	for _, host := range hosts {
		if is(host) {
			n++
		}
	}
	return n
}

// include adds nodes until the plan has at least as many on each host as hosts names. It returns their
// positions in the plan.
func (p *clusterPlan) include(hosts []string) (positions []int) {
	for _, host := range hosts {
		at := 0
		for at < len(p.Hosts) && (p.Hosts[at] != host || slices.Contains(positions, at)) {
			at++
		}
		if at == len(p.Hosts) {
			p.Hosts = append(p.Hosts, host)
		}
		positions = append(positions, at)
	}
	if p.Founders == 0 {
		p.Founders = len(p.Hosts)
	}
	return positions
}

// startAnew takes all nodes out of the plan and returns them, unless these hosts create the cluster already. The
// edition stays, because the devices and the backup come from it.
func (p *clusterPlan) startAnew(hosts []string) (lost []plannedNode, err error) {
	if p.Founders == len(p.Hosts) && slices.Equal(slices.Sorted(slices.Values(hosts)), slices.Sorted(slices.Values(p.Hosts))) {
		return nil, nil
	}
	lost, err = p.nodes()
	p.Hosts, p.Names, p.Founders = nil, nil, 0
	return lost, err
}

// nodes returns all nodes of the plan, or why they cannot be a cluster.
func (p *clusterPlan) nodes() ([]plannedNode, error) {
	if p.Founders > maxFounders {
		return nil, fmt.Errorf("%d hosts: a cluster has up to %d nodes", p.Founders, maxFounders)
	}
	if local := count(p.Hosts, isLoopback); local > 0 && local < len(p.Hosts) {
		return nil, errors.New("other machines cannot reach " + p.Hosts[slices.IndexFunc(p.Hosts, isLoopback)] + ": want all hosts on loopback, or none")
	}
	var all []plannedNode
	for i, host := range p.Hosts {
		isNeighbour := func(other string) bool { return sameMachine(host, other) }
		turn := count(p.Hosts[:i], isNeighbour)
		n := plannedNode{
			Folder: strings.Trim(strings.ReplaceAll(host, ":", "-"), "-"), Host: host, Listen: addrsAt(bindHost(host), turn), Dial: addrsAt(host, turn),
			SharesMachine: !isLoopback(host) && count(p.Hosts, isNeighbour) > 1, Edition: p.Edition,
		}
		if turn > 0 {
			n.Folder += "-" + strconv.Itoa(turn+1)
		}
		n.Name = cmp.Or(p.Names[i], n.Folder)
		if slices.Contains(operatorFiles, n.Folder) || slices.ContainsFunc(all, func(m plannedNode) bool { return m.Folder == n.Folder }) {
			return nil, fmt.Errorf("%s: its folder would have the name %s, which is taken; use the host's address or full name", host, n.Folder)
		}
		if at := slices.IndexFunc(all, func(m plannedNode) bool { return m.Name == n.Name }); at >= 0 {
			return nil, fmt.Errorf("%s: the node that has moved to %s has kept the name %s; use another address or name of the host", host, all[at].Host, n.Name)
		}
		all = append(all, n)
	}
	for i := range all {
		isFounder := i < p.Founders
		if isFounder && p.Founders == 1 {
			continue // with join, it would never create the cluster
		}
		if isFounder {
			all[i].Founders = p.Founders
		}
		for k, other := range all {
			if k != i {
				all[i].Join = append(all[i].Join, other.Dial.Gossip)
			}
		}
	}
	return all, nil
}

// certificateHosts returns the names in a node's certificate. Other nodes know it by the first.
func (p *clusterPlan) certificateHosts(n *plannedNode) []string {
	hosts := []string{n.Host}
	if n.Host == "localhost" {
		hosts = append(hosts, "127.0.0.1")
	}
	return append(hosts, p.Aliases...)
}

// rules returns the first access rules of the cluster. An older edition has no limit for gateways, so they get no rights.
func (p *clusterPlan) rules() string {
	if p.Edition >= 3 {
		return initialRules
	}
	return strings.NewReplacer(", gateways]", "]", " A gateway does the same, at a higher rate.", "").Replace(initialRules)
}
