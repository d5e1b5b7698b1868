package operate

import (
	"cmp"
	"net"
)

// apiLocation says where commands find the HTTP API.
type apiLocation struct {
	addr         string // host:port, or a URL
	ca           string // PEM file; empty for the system's CAs
	tokenFile    string
	addrVariable string // the variable that has addr, for errors
}

const defaultAddr = "127.0.0.1:18083"

// locationFromEnv reads the location of the API from the environment. The variables SHOAL_API_… are for
// commands alone: serve ignores them. Without SHOAL_API_ADDR, the environment may be that of a
// node, as in a pod. Then the commands ask this node, and take their token from its file.
func locationFromEnv(env func(string) string) apiLocation {
	p := apiLocation{addr: env("SHOAL_API_ADDR"), ca: env("SHOAL_API_CA"), tokenFile: env("SHOAL_API_TOKEN_FILE"), addrVariable: "SHOAL_API_ADDR"}
	if p.addr == "" {
		p.addr, p.addrVariable = dialAddr(env("SHOAL_HTTP_ADDR")), "SHOAL_HTTP_ADDR"
		p.tokenFile = cmp.Or(p.tokenFile, env("SHOAL_HTTP_TOKEN_FILE"))
	}
	return p
}

// dialAddr returns the address to dial for a node that listens at addr on the same machine.
func dialAddr(addr string) string {
	if addr == "" || addr == "off" {
		return defaultAddr
	}
	host, port, err := net.SplitHostPort(addr)
	ip := net.ParseIP(host)
	switch {
	case err == nil && (host == "" || ip.Equal(net.IPv4zero)):
		return net.JoinHostPort("127.0.0.1", port)
	case err == nil && ip.Equal(net.IPv6zero):
		return net.JoinHostPort("::1", port)
	}
	return addr
}
