package config

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"

	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

func (c *draft) checkAuthentication() error {
	var errs []error
	if c.ACLFile != "" && c.ACLRules != "" {
		errs = append(errs, fmt.Errorf("%s: conflicts with %s; put all rules into one of them", c.origin["acl-rules"].where, c.origin["acl-file"].where))
	}
	return errors.Join(append(errs, checkAuthChain(c.section("authentication"), c.PasswordFile, c.Authentication))...)
}

// minMemoryLimitBytes is what a node needs to serve a few clients.
const minMemoryLimitBytes = 32 << 20

// checkMemory refuses a limit that would keep all clients out. Often the unit is missing.
func (c *draft) checkMemory() error {
	if c.MemoryLimit == 0 || c.MemoryLimit >= minMemoryLimitBytes {
		return nil
	}
	return fmt.Errorf("%s: %s: want %s or more", c.origin["memory-limit"].where, value.SizeText(c.MemoryLimit), value.SizeText(minMemoryLimitBytes))
}

// checkSecrets keeps users from opening the ports between nodes to a network by accident:
// anybody who reaches them could become a node.
func (c *draft) checkSecrets() error {
	set, missing := "", []string(nil)
	for _, name := range []string{"cluster-ca", "cluster-cert", "cluster-key", "gossip-key-file"} {
		if s, ok := c.origin[name]; ok {
			set = s.where
		} else {
			missing = append(missing, "--"+name)
		}
	}
	switch {
	case set != "" && len(missing) > 0:
		return fmt.Errorf("%s: %s missing: the nodes need both certificates and a gossip key (shoal cluster secrets creates them)", set, strings.Join(missing, ", "))
	case set != "" && c.InsecureCluster:
		return fmt.Errorf("%s: conflicts with --insecure-cluster: remove one of them, or see --cluster-security", set)
	case set == "" && c.ClusterSecurity != "require":
		return fmt.Errorf("%s: needs %s", c.origin["cluster-security"].where, strings.Join(missing, ", "))
	case set != "" || c.InsecureCluster:
		return nil
	}
	for _, name := range []string{"gossip-addr", "rpc-addr"} {
		if addr := keyByName(name).format(c.Config); !Loopback(addr) {
			return fmt.Errorf("%s: %q: whoever reaches this port could become a node, and read and change everything; create secrets with shoal cluster secrets and pass them with %s, or allow it explicitly with --insecure-cluster", c.origin[name].where, addr, strings.Join(missing, ", "))
		}
	}
	return nil
}

// checkHTTP reports incomplete settings for TLS and the token of the HTTP listener.
func (c *draft) checkHTTP() error {
	switch {
	case c.HTTPTLSCert != "" && c.HTTPTLSKey == "":
		return fmt.Errorf("%s: --http-tls-key is missing: TLS needs a certificate and its key", c.origin["http-tls-cert"].where)
	case c.HTTPTLSCert == "" && c.HTTPTLSKey != "":
		return fmt.Errorf("%s: --http-tls-cert is missing: TLS needs a certificate and its key", c.origin["http-tls-key"].where)
	case c.HTTPProtectMetrics && c.HTTPTokenFile == "":
		return fmt.Errorf("%s: needs --http-token-file", c.origin["http-protect-metrics"].where)
	}
	return nil
}

// checkPorts reports two listeners whose addresses are equal or overlap: 0.0.0.0 covers all
// addresses. The kernel's error would name only the second listener, and suggest that another
// process has the port.
func (c *draft) checkPorts() (errs []error) {
	type listening struct {
		name, addr string
		ipVersion  int
	}
	var seen []listening
	listens := func(name, where, addr string, ipVersion int) {
		if _, port, err := net.SplitHostPort(addr); err == nil && port == "0" {
			return // the kernel chooses a free port
		}
		for _, other := range seen {
			if ipVersion != 0 && other.ipVersion != 0 && ipVersion != other.ipVersion {
				continue
			}
			if other.addr == addr {
				errs = append(errs, fmt.Errorf("%s: %q: %s listens there already", where, addr, other.name))
			} else if addrsOverlap(addr, other.addr) {
				errs = append(errs, fmt.Errorf("%s: %q: %s listens there already, at %s", where, addr, other.name, other.addr))
			}
		}
		seen = append(seen, listening{name, addr, ipVersion})
	}
	for i := range c.AllListeners {
		l := &c.AllListeners[i]
		listens(listenerLabel(l), l.where.String(), l.Addr, l.IPVersion)
	}
	for _, name := range []string{"http-addr", "gossip-addr", "rpc-addr"} {
		if addr := keyByName(name).format(c.Config); addr != off {
			listens(name, c.origin[name].where, addr, 0)
		}
	}
	return errs
}

// addrsOverlap reports whether two addresses have the same port, and one host covers the other.
func addrsOverlap(a, b string) bool {
	hostA, portA, errA := net.SplitHostPort(a)
	hostB, portB, errB := net.SplitHostPort(b)
	if errA != nil || errB != nil || portA != portB {
		return false
	}
	covers := func(all, host string) bool { // 0.0.0.0 covers no IPv6 address
		ip, _ := netip.ParseAddr(all)
		other, _ := netip.ParseAddr(host)
		return all == "" || ip.IsUnspecified() && (ip.Is6() || !other.Is6() || other.IsUnspecified())
	}
	address := func(host string) string {
		if host == "localhost" {
			return "127.0.0.1"
		}
		return host
	}
	return covers(hostA, hostB) || covers(hostB, hostA) || address(hostA) == address(hostB)
}

// listenerLabel returns the name of a listener for errors about other keys.
func listenerLabel(l *Listener) string {
	if keyByName(l.Name+"-addr") != nil {
		return l.Name + "-addr"
	}
	return "listener " + l.Name
}

// Loopback reports whether only this host can reach the address.
func Loopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}
