package gossip

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/memberlist"

	"github.com/shoalmq/shoal/cluster/task"
)

// listConfig returns memberlist's LAN settings, changed so that lost updates are repaired
// faster. name is the name of this process in memberlist.
func listConfig(c Config, name string) (*memberlist.Config, error) {
	mc := memberlist.DefaultLANConfig()
	host, port, err := net.SplitHostPort(c.BindAddr)
	if err != nil {
		return nil, fmt.Errorf("gossip address: %w", err)
	}
	if mc.BindPort, err = strconv.Atoi(port); err != nil {
		return nil, fmt.Errorf("gossip address %s: port is not a number", c.BindAddr)
	}
	mc.BindAddr = "0.0.0.0"
	if host != "" {
		if mc.BindAddr, err = lookupOne(host); err != nil {
			return nil, fmt.Errorf("gossip address: %w", err)
		}
	}
	if c.AdvertiseHost != "" {
		// memberlist can only spread IPs. RPC connections use the name in any case.
		if mc.AdvertiseAddr, err = lookupOne(c.AdvertiseHost); err != nil {
			c.Log.Info("advertise-host does not resolve yet, so gossip uses an address of this machine", "host", c.AdvertiseHost, "err", err)
		}
		mc.AdvertiseAddr = advertisedAddr(c.AdvertiseHost, mc.AdvertiseAddr, mc.BindAddr)
	}
	if mc.AdvertiseAddr == "" && net.ParseIP(mc.BindAddr).IsUnspecified() {
		if mc.AdvertiseAddr, err = ownIP(); err != nil {
			return nil, fmt.Errorf("gossip address %s: %w", c.BindAddr, err)
		}
	}
	mc.Name = name
	if len(c.Keys) > 0 {
		if mc.Keyring, err = memberlist.NewKeyring(c.Keys, c.Keys[0]); err != nil {
			return nil, fmt.Errorf("gossip key: %w", err)
		}
		mc.GossipVerifyIncoming, mc.GossipVerifyOutgoing = !c.TakeOpen, !c.SendOpen
	}
	mc.Logger = newMemberlistLogger(c.Log)
	mc.TCPTimeout, mc.PushPullInterval, mc.DeadNodeReclaimTime = tcpTimeout, pushPullInterval, reclaimAfter
	mc.GossipInterval, mc.ProbeInterval = task.OnGrid(mc.GossipInterval), task.OnGrid(mc.ProbeInterval)
	mc.EnableCompression = false
	return mc, nil
}

// advertisedAddr returns the IP to announce for a host that this machine resolves to addr. It
// corrects two wrong results. Many machines have their own name in /etc/hosts as 127.0.1.1 or
// 127.0.0.1, so other nodes would dial their own machine. And for half a minute after a pod has
// started, the DNS of Kubernetes may return the IP of the previous pod, which other nodes would use
// for as long as this process runs.
func advertisedAddr(host, addr, bind string) string {
	ip, bound := net.ParseIP(addr), net.ParseIP(bind)
	if ip == nil || !bound.IsUnspecified() || host == "localhost" || net.ParseIP(host) != nil {
		return addr
	}
	if !ip.IsLoopback() && (!isPod(host) || isLocalIP(ip)) {
		return addr
	}
	if own, err := ownIP(); err == nil {
		return own
	}
	return addr
}

// isPod reports whether host is a Kubernetes DNS name, such as shoal-0.shoal-headless.default.svc.
// Pods reach each other at the addresses of their own interfaces.
func isPod(host string) bool { return strings.Contains(strings.TrimSuffix(host, ".")+".", ".svc.") }

// isLocalIP reports whether ip belongs to an interface of this machine.
func isLocalIP(ip net.IP) bool {
	addrs, err := net.InterfaceAddrs()
	return err == nil && slices.ContainsFunc(addrs, func(a net.Addr) bool {
		n, ok := a.(*net.IPNet)
		return ok && n.IP.Equal(ip)
	})
}

// lookupOne resolves host to an IP address, preferably IPv4.
func lookupOne(host string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	ips, err := net.DefaultResolver.LookupIPAddr(ctx, host)
	if err != nil {
		return "", err
	}
	for _, ip := range ips { // IPv4 first: listeners on 0.0.0.0 have no IPv6
		if ip.IP.To4() != nil {
			return ip.IP.String(), nil
		}
	}
	return ips[0].String(), nil
}

// ownIP returns an address of this machine at which others may reach it: a private one if
// there is one, else a global one, and IPv4 before IPv6. (memberlist would look for private
// ones only, and advertise "::" unchanged.) The address of the default route wins a tie.
// Bridges of containers and virtual machines, such as docker0, come last: they have private
// addresses that are the same on each machine.
func ownIP() (string, error) {
	all, err := net.Interfaces()
	if err != nil {
		return "", fmt.Errorf("list the machine's addresses: %w", err)
	}
	routed := []string{sourceIPFor("192.0.2.1"), sourceIPFor("2001:db8::1")} // examples: RFC 5737, RFC 3849
	best, most := "", 0
	for _, i := range all {
		if i.Flags&net.FlagUp == 0 { // an interface that is down still has its addresses
			continue
		}
		addrs, _ := i.Addrs() // an interface that has just disappeared has none
		for _, a := range addrs {
			n, ok := a.(*net.IPNet)
			if !ok || !n.IP.IsGlobalUnicast() {
				continue
			}
			rank, isRouted := 2, slices.Contains(routed, n.IP.String())
			if n.IP.To4() != nil {
				rank += 2
			}
			if n.IP.IsPrivate() {
				rank += 4
			}
			if isRouted {
				rank++
			} else if isBridge(i.Name) {
				rank = 1
			}
			if rank > most {
				best, most = n.IP.String(), rank
			}
		}
	}
	if best == "" {
		return "", errors.New("this machine has no address that other nodes can reach: set advertise-host")
	}
	return best, nil
}

// sourceIPFor returns the address of this machine from which it would send to another one, "" if it
// cannot. It sends nothing.
func sourceIPFor(ip string) string {
	c, err := net.Dial("udp", net.JoinHostPort(ip, "9"))
	if err != nil {
		return ""
	}
	defer c.Close()
	host, _, _ := net.SplitHostPort(c.LocalAddr().String())
	return host
}

// isBridge reports whether an interface is a bridge of this machine. Only Linux tells.
func isBridge(name string) bool {
	_, err := os.Stat("/sys/class/net/" + name + "/bridge")
	return err == nil
}
