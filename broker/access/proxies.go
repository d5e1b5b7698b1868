package access

import (
	"net/netip"
	"slices"
	"strings"
)

// Proxies are the addresses of HTTP proxies whose X-Forwarded-For header is believed.
type Proxies []netip.Prefix

// Contains reports whether a is the address of a proxy.
func (p Proxies) Contains(a netip.Addr) bool {
	a = a.Unmap().WithZone("")
	return slices.ContainsFunc(p, func(n netip.Prefix) bool { return n.Contains(a) })
}

// Client returns who has sent a request that arrived from an address, with these lines of X-Forwarded-For. Each proxy
// appends the address that it has seen, and a client may have invented those before. So the result is the last one that
// is no proxy. Its port is 0 unless the header has one.
func (p Proxies) Client(from netip.AddrPort, forwardedFor []string) netip.AddrPort {
	for rest := strings.Join(forwardedFor, ","); p.Contains(from.Addr()); {
		comma := strings.LastIndexByte(rest, ',')
		hop, ok := parseHop(strings.TrimSpace(rest[comma+1:]))
		if !ok {
			break
		}
		from, rest = netip.AddrPortFrom(hop.Addr().Unmap().WithZone(""), hop.Port()), rest[:max(comma, 0)]
	}
	return from
}

// parseHop parses an address, which some proxies write with a port or in brackets.
func parseHop(s string) (hop netip.AddrPort, ok bool) {
	if hop, err := netip.ParseAddrPort(s); err == nil {
		return hop, true
	}
	a, err := netip.ParseAddr(strings.Trim(s, "[]"))
	return netip.AddrPortFrom(a, 0), err == nil
}
