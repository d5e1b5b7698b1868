package bridge

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/credential"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/mqtt"
)

// Check implements connector.Kind. It tries each address.
func (b *bridge) Check(ctx context.Context) (err error) {
	for _, s := range b.servers {
		err = joinErrors(err, b.checkServer(ctx, s))
	}
	return err
}

// checkServer uses another Client Identifier, or it would take over the running bridge's session.
func (b *bridge) checkServer(ctx context.Context, s *section.Server) error {
	connect := packet.Connect{ClientID: "shoalcheck" + rand.Text()[:12], CleanStart: true}
	nc, _, err := b.login(ctx, s, connect, func() error { return nil })
	if refusal := (*mqtt.Refusal)(nil); errors.As(err, &refusal) && refusal.Code == packet.CodeClientIdentifierNotValid {
		return nil
	}
	if err == nil {
		b.disconnect(nc, &packet.Disconnect{})
	}
	return err
}

// joinErrors is errors.Join on one line.
func joinErrors(first, second error) error {
	if first == nil || second == nil {
		return cmp.Or(first, second)
	}
	return fmt.Errorf("%w; %w", first, second)
}

// disconnect ends a connection that has no socket.
func (b *bridge) disconnect(nc net.Conn, p *packet.Disconnect) {
	nc.SetWriteDeadline(time.Now().Add(disconnectTimeout))
	nc.Write(p.Append(nil, b.version))
	nc.Close()
}

// login completes connect, and opens a connection with it. It calls mayConnect just before it sends CONNECT.
func (b *bridge) login(parent context.Context, s *section.Server, connect packet.Connect, mayConnect func() error) (net.Conn, *packet.Connack, error) {
	c, dialer := &b.config, mqtt.Dialer{Network: "tcp", WebSocket: s.WebSocket, Path: s.Path, Via: b.network}
	connect.Version, connect.Bridge, connect.RequestProblemInfo = b.version, !c.NoBridgeBit, true
	connect.KeepAlive = uint16(cmp.Or(c.KeepAliveSeconds, defaultKeepAliveSeconds))
	connect.HasUsername, connect.Username = c.Username != "", c.Username
	if c.PasswordFile != "" {
		password, err := credential.ReadSecret(c.PasswordFile)
		if err == nil && len(password) > packet.MaxStringBytes {
			err = fmt.Errorf("%s: want at most %d bytes", c.PasswordFile, packet.MaxStringBytes)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("password-file: %w", err)
		}
		connect.HasPassword, connect.Password = true, []byte(password)
	}
	var err error
	if s.UsesTLS {
		if dialer.TLS, err = c.TLS.Load(); err != nil {
			return nil, nil, err
		}
		if c.ALPN != "" {
			dialer.TLS.NextProtos = []string{c.ALPN}
		}
	}
	ctx, cancel := context.WithTimeoutCause(parent, connectTimeout, fmt.Errorf("no answer within %v", connectTimeout))
	defer cancel()
	nc, err := dialer.Dial(ctx, s.Addr)
	if err != nil {
		return nil, nil, fmt.Errorf("connect to %s: %w", s.Addr, err)
	}
	undo := context.AfterFunc(ctx, func() { nc.Close() })
	var ack *packet.Connack
	if err = mayConnect(); err == nil {
		ack, err = mqtt.Handshake(nc, connect)
	}
	if !undo() {
		err = context.Cause(ctx)
	}
	if err != nil {
		nc.Close()
		return nil, nil, fmt.Errorf("connect to %s: %w%s", s.Addr, err, b.hintFor(err))
	}
	return nc, ack, nil
}

// hintFor says what to do if a broker refuses the login, or does not know the protocol level.
func (b *bridge) hintFor(err error) string {
	switch refusal := (*mqtt.Refusal)(nil); {
	case !errors.As(err, &refusal):
		return ""
	case refusal.Code == packet.CodeNotAuthorized: // Mosquitto's answer to a wrong or missing password
		return "; check username and password-file"
	case refusal.Code != packet.CodeUnsupportedProtocolVersion:
		return ""
	case b.version == packet.V5:
		return "; try version: 3.1.1"
	case !b.config.NoBridgeBit:
		return "; try no-bridge-bit: true"
	}
	return ""
}
