package api

import (
	"net/http"
	"net/netip"
)

// This file has what the server does for requests that come through an HTTP proxy.

// forwardingHeaders are those that proxies add.
var forwardingHeaders = []string{
	"X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Forwarded-Port", "X-Forwarded-Prefix", "X-Forwarded-Server",
	"Forwarded", "Via", "X-Real-IP", "X-Client-IP", "True-Client-IP", "CF-Connecting-IP",
}

// forwardingHeader returns the name of a header that shows that a proxy has forwarded the request, or "".
func forwardingHeader(r *http.Request) string {
	for _, name := range forwardingHeaders {
		if r.Header.Values(name) != nil {
			return name
		}
	}
	return ""
}

// sender returns the address of a request's sender for logs: behind a trusted proxy, that of its client.
func (g *guard) sender(r *http.Request) string {
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return r.RemoteAddr
	}
	return g.proxies.Client(from, r.Header.Values("X-Forwarded-For")).String()
}

// redirectTo redirects to a relative URL. http.Redirect would make it absolute, and so leave the path below which a
// proxy has put this server.
func redirectTo(relative string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Location", relative)
		w.WriteHeader(http.StatusFound)
	}
}
