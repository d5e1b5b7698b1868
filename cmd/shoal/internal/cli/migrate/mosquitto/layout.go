package mosquitto

import (
	"fmt"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

// convertListeners writes the listeners, and who may connect to them and do what.
func (c *conversion) convertListeners(all []*listener) {
	checkAddresses(all)
	items := make([]config.Listener, len(all))
	names := map[string]int{}
	for i, l := range all {
		item := &items[i]
		*item = l.convert()
		if slices.ContainsFunc(all, func(other *listener) bool { return other != l && other.port == l.port }) {
			item.IPVersion = l.version() // or the node takes :: and 127.0.0.1 for the same address
		}
		if names[item.Name]++; names[item.Name] > 1 {
			item.Name = fmt.Sprintf("%s-%d", item.Name, names[item.Name])
		}
		c.convertSecurity(l, item)
	}
	convertMountPoints(all, items)
	c.checkReachable(all, items)
	c.checkRetainSource(items)
	c.noteWideFilters(items)
	c.limitConnections(items)

	c.reportAll(c.remarks)
	isClosed := make([]bool, len(all))
	for i, l := range all {
		c.reportAll(l.remarks)
		isClosed[i] = c.remarks.closes() || l.remarks.closes()
	}
	isBare := c.localOnly && *items[0].AllowAnonymous && !items[0].Authenticates() && !isClosed[0]
	c.hoistSecurity(items, slices.Contains(isClosed, true))
	if isBare { // the default, with which the node refuses to open another address to everybody
		c.unset("allow-anonymous")
	}
	var open []config.Listener
	for i, item := range items {
		if isClosed[i] {
			c.closed = append(c.closed, item)
		} else {
			open = append(open, item)
		}
	}
	c.hoistAddresses(open)
}

// addressKey returns the key that can have the address of a listener of this kind.
func addressKey(l *config.Listener) string {
	switch network, _ := l.Endpoint(); {
	case network == "unix":
		return "unix-socket"
	case l.Protocol == "ws" && l.TLS != nil:
		return "wss-addr"
	case l.Protocol == "ws":
		return "ws-addr"
	case l.TLS != nil:
		return "mqtts-addr"
	}
	return "mqtt-addr"
}

// convert returns the listener as Shoal has it, without its users and rules.
func (l *listener) convert() config.Listener {
	out := config.Listener{Addr: net.JoinHostPort(l.host, strconv.Itoa(l.port)), TLS: l.convertTLS()}
	if _, notIP := netip.ParseAddr(l.host); l.isEverywhere() || notIP != nil {
		out.IPVersion = l.version() // for Shoal, 0.0.0.0 and :: have the addresses of both versions
	}
	if l.protocol == "websockets" {
		out.Protocol, out.Origins = "ws", l.origins
	}
	out.Name = fmt.Sprintf("%s-%d", strings.TrimSuffix(addressKey(&out), "-addr"), l.port)
	if l.socket != "" {
		out.Name, out.Addr = "unix", "unix:"+l.socket
	}
	if l.proxied {
		out.ProxyFrom = []config.Network{{Prefix: netip.MustParsePrefix("0.0.0.0/0")}, {Prefix: netip.MustParsePrefix("::/0")}}
	}
	out.Limits.MaxConnections, out.Limits.Client.NoTopicAliases = l.maxConnections, l.noTopicAliases
	return out
}

// convertTLS returns nil for a listener without TLS.
func (l *listener) convertTLS() *config.ListenerTLS {
	t := l.tls
	hasCA := t.ClientCA != "" || l.caPath != ""
	switch {
	case t.Cert == "" && l.wantsCertificate && l.proxied:
		l.remarks.add(closing, l.from, "the listener is closed, because Shoal cannot require that the proxy has seen a certificate. Let the proxy require it")
		return nil
	case t.Cert == "" && (l.wantsCertificate || hasCA):
		l.remarks.add(closing, l.from, "the listener is closed: it has settings for client certificates, but without certfile and keyfile it has no TLS and would ask for none")
		return nil
	case t.Cert == "":
		return nil
	case !l.wantsCertificate:
		if hasCA {
			l.remarks.add(note, l.from, "cafile and capath are left out, because the listener asks for no client certificates. If they have intermediate certificates of the server, certfile needs them too (Let's Encrypt: fullchain.pem)")
		}
		t.ClientCA, t.CRL = "", ""
		return &t
	case t.ClientCA == "":
		l.remarks.add(closing, l.from, "the listener is closed, because it has no cafile, and Shoal reads no capath. Write the CAs of the client certificates into one file, and name it as client-ca")
	case l.caPath != "":
		l.remarks.add(blocker, l.from, "Shoal reads no capath, and would refuse the clients of the CAs in %s. Add those that you need to %s", l.caPath, t.ClientCA)
	}
	t.ClientCert = "require"
	return &t
}

// hoistSecurity moves what all listeners have in common to the keys of the node. What they do not
// have in common stays with each listener, and the node gets none of it: a listener without users
// or rules would inherit it.
func (c *conversion) hoistSecurity(items []config.Listener, someClosed bool) {
	hoist := func(key string, field func(*config.Listener) any) {
		var first any
		for i := range items {
			value := reflect.ValueOf(field(&items[i])).Elem()
			if value.IsZero() || i > 0 && !reflect.DeepEqual(first, value.Interface()) {
				return
			}
			first = value.Interface()
		}
		for i := range items {
			c.set(key, first)
			reflect.ValueOf(field(&items[i])).Elem().SetZero()
		}
	}
	hoist("password-file", func(l *config.Listener) any { return &l.PasswordFile })
	hoist("authentication", func(l *config.Listener) any { return &l.Authentication })
	hoist("acl-file", func(l *config.Listener) any { return &l.ACLFile })
	// A listener that somebody adds with a flag must not be open because a closed one was.
	c.set("allow-anonymous", false)
	if !someClosed {
		hoist("allow-anonymous", func(l *config.Listener) any { return &l.AllowAnonymous })
	}
	for i := range items {
		if allow := items[i].AllowAnonymous; allow != nil && !*allow {
			items[i].AllowAnonymous = nil
		}
	}
}

// hoistAddresses gives each listener a key such as mqtt-addr if that says everything, and an item
// of the section listeners otherwise.
func (c *conversion) hoistAddresses(items []config.Listener) {
	count := map[string]int{}
	for i := range items {
		count[addressKey(&items[i])]++
	}
	var shared *config.ListenerTLS // what tls-cert and the keys beside it say
	c.set("mqtt-addr", "off")
	for _, item := range items {
		key := addressKey(&item)
		network, addr := item.Endpoint()
		plain := config.Listener{Name: item.Name, Addr: item.Addr}
		if network != "unix" {
			plain.Protocol, plain.TLS = item.Protocol, item.TLS
		}
		if count[key] > 1 || !reflect.DeepEqual(item, plain) || item.TLS != nil && shared != nil && *item.TLS != *shared {
			c.open = append(c.open, item)
			continue
		}
		c.set(key, addr)
		if item.TLS != nil {
			shared = item.TLS
		}
	}
	if t := shared; t != nil {
		for _, k := range []struct{ key, value string }{
			{"tls-cert", t.Cert}, {"tls-key", t.Key}, {"tls-client-ca", t.ClientCA}, {"tls-client-cert", t.ClientCert},
			{"tls-crl", t.CRL}, {"tls-min-version", t.MinVersion},
		} {
			if k.value != "" {
				c.set(k.key, k.value)
			}
		}
	}
}
