package server

import (
	"context"
	"crypto/tls"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"slices"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/broker/listener"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/limits"
)

// listeners are the listeners for clients, in the order of the configuration. Their addresses
// are reserved when the process starts. They open when the node is ready for the first time.
// Until then connections are refused, also those of load balancers that only test the port.
type listeners struct{ all []clientListener }

type clientListener struct {
	*listener.Reserved
	config *config.Listener
}

// reserveListeners reserves the addresses of all listeners. If one fails, it releases the
// others.
func (s *Server) reserveListeners() error {
	for i := range s.config.AllListeners {
		c := &s.config.AllListeners[i]
		lc := listenerConfig(c, s.watcher)
		if lc.TLS != nil {
			lc.TLS.Tickets = &s.tickets
		}
		if s.env.Net != nil {
			lc.Listen = s.env.Net.Listen
		}
		r, err := listener.Reserve(lc)
		if err != nil {
			s.listeners.close()
			return fmt.Errorf("open listener: %w", err)
		}
		s.listeners.all = append(s.listeners.all, clientListener{r, c})
	}
	return nil
}

// clientIDs maps the values of a listener's key client-id. The default is the zero value.
var clientIDs = map[string]broker.ClientIDs{"required": broker.RequiredClientID, "username": broker.UsernameAsClientID}

// openListeners opens all listeners, so that clients can connect until ctx ends.
func (s *Server) openListeners(ctx context.Context) error {
	advertised := s.listeners.advertised(s.config.AdvertiseMQTT)
	for _, each := range s.listeners.all {
		c := each.config
		open, err := each.Listen()
		if err != nil {
			return fmt.Errorf("open listener: %w", err)
		}
		s.log.Info("listening", "listener", c.Name, "protocol", c.Protocol, "tls", c.TLS != nil, "addr", open.Addr())
		l := s.brokerListener(c)
		l.Listener, l.Unannounced = open, each.Addr() != advertised
		s.tasks.Go(func() { s.tasks.fail(s.broker.Serve(ctx, l)) })
	}
	return nil
}

// brokerListener returns the settings of a listener, without its socket.
func (s *Server) brokerListener(c *config.Listener) *broker.Listener {
	l := &broker.Listener{
		Name: c.Name, AllowAnonymous: c.AllowAnonymous, ClientIDs: clientIDs[c.ClientID], Tenant: c.Tenant,
		Limits: admission.ListenerLimits{
			Quota: limits.OfQuota(&c.Limits.Quota), ConnectRate: c.Limits.ConnectRate, Each: limits.OfClient(&c.Limits.Client, nil),
		},
	}
	s.access.applyTo(l)
	return l
}

// announced returns the address that is announced to other nodes and clients. That is the first
// listener with plain MQTT over TCP, else the first listener over TCP, else nil.
func (ls *listeners) announced() net.Addr {
	var firstTCP net.Addr
	for _, each := range ls.all {
		if network, _ := each.config.Endpoint(); network != "tcp" {
			continue
		}
		if each.config.TLS == nil && each.config.Protocol == "mqtt" {
			return each.Addr()
		}
		if firstTCP == nil {
			firstTCP = each.Addr()
		}
	}
	return firstTCP
}

// advertised returns the address of the listener that advertise-mqtt refers to: the one with the
// same port, else the announced one. Only its clients can use the address of another node.
func (ls *listeners) advertised(at string) net.Addr {
	_, want, _ := net.SplitHostPort(at)
	for _, each := range ls.all {
		if network, _ := each.config.Endpoint(); network != "tcp" {
			continue
		}
		if _, port, err := net.SplitHostPort(each.Addr().String()); err == nil && port == want {
			return each.Addr()
		}
	}
	return ls.announced()
}

// describe returns what operators see of the listeners. address returns an address in the form
// that other hosts can use.
func (ls *listeners) describe(address func(net.Addr) string) (list []report.Listener) {
	for _, each := range ls.all {
		c := each.config
		addr := address(each.Addr())
		if network, _ := c.Endpoint(); network == "unix" {
			addr = c.Addr
		}
		list = append(list, report.Listener{Name: c.Name, Addr: addr, Protocol: c.Protocol, TLS: c.TLS != nil, AllowAnonymous: *c.AllowAnonymous})
	}
	return list
}

// urls returns the listeners in the form that clients take, such as mqtts://host:8883.
func (ls *listeners) urls(address func(net.Addr) string) (all []string) {
	for i, l := range ls.describe(address) {
		c := ls.all[i].config
		switch network, _ := c.Endpoint(); {
		case network == "unix":
			all = append(all, l.Addr)
		case l.TLS:
			all = append(all, l.Protocol+"s://"+l.Addr+c.Path)
		default:
			all = append(all, l.Protocol+"://"+l.Addr+c.Path)
		}
	}
	return all
}

func (ls *listeners) hasTLS() bool {
	return slices.ContainsFunc(ls.all, func(l clientListener) bool { return l.config.TLS != nil })
}

func (ls *listeners) close() {
	for _, each := range ls.all {
		each.Close()
	}
}

func listenerConfig(c *config.Listener, w *filewatch.Watcher) listener.Config {
	l := listener.Config{Name: c.Name, Mode: fs.FileMode(c.Mode), ProxyFrom: prefixes(c.ProxyFrom), Watch: w}
	l.Network, l.Addr = c.Endpoint()
	if c.IPVersion != 0 {
		l.Network = fmt.Sprintf("tcp%d", c.IPVersion)
	}
	if c.Protocol == "ws" {
		l.WebSocket = &listener.WebSocket{Path: c.Path, Origins: c.AllowedOrigins(), Proxies: prefixes(c.ForwardedFrom())}
	}
	if t := c.TLS; t != nil {
		l.TLS = &listener.TLS{CertFile: t.Cert, KeyFile: t.Key, ClientCAFile: t.ClientCA, CRLFile: t.CRL, MinVersion: tls.VersionTLS12}
		if t.MinVersion == "1.3" {
			l.TLS.MinVersion = tls.VersionTLS13
		}
		switch t.ClientCert {
		case "request":
			l.TLS.ClientCert = listener.RequestClientCert
		case "require":
			l.TLS.ClientCert = listener.RequireClientCert
		}
	}
	return l
}

func prefixes(networks []config.Network) (all []netip.Prefix) {
	for _, n := range networks {
		all = append(all, n.Prefix)
	}
	return all
}
