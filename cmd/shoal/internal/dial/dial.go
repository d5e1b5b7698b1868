// Package dial opens the outgoing TCP and HTTP connections of commands and bridges, and recognizes errors such as
// "connection refused" on every system. A test can put a simulated network into the context (With), which these
// connections then use.
package dial

import (
	"context"
	"net"
	"net/http"
)

// Func is like net.Dialer.DialContext.
type Func func(ctx context.Context, network, addr string) (net.Conn, error)

type key struct{}

// With returns a context whose commands connect with dial.
func With(ctx context.Context, dial Func) context.Context { return context.WithValue(ctx, key{}, dial) }

// Dial connects through the context's network.
func Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	if dial, ok := ctx.Value(key{}).(Func); ok {
		return dial(ctx, network, addr)
	}
	return new(net.Dialer).DialContext(ctx, network, addr)
}

// HTTP returns client, or one with the same TLS settings if the context has a network of its own.
func HTTP(ctx context.Context, client *http.Client) *http.Client {
	dial, ok := ctx.Value(key{}).(Func)
	if !ok {
		return client
	}
	through := &http.Transport{DialContext: dial, DisableKeepAlives: true}
	if own, ok := client.Transport.(*http.Transport); ok {
		through.TLSClientConfig = own.TLSClientConfig
	}
	return &http.Client{Transport: through}
}
