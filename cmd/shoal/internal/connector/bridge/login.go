package bridge

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/dial"
	"github.com/shoalmq/shoal/cmd/shoal/internal/mqttclient"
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
	connect := &packet.Connect{ClientID: "shoalcheck" + rand.Text()[:12], CleanStart: true}
	nc, _, err := b.login(ctx, s, connect, func() error { return nil })
	if codeOf(err) == packet.CodeClientIdentifierNotValid {
		return nil
	}
	if err == nil {
		disconnect(nc, connect.Version, &packet.Disconnect{})
	}
	return err
}

// awaitFirstServer closes isBack when the first server accepts a login. It returns then, or when ctx ends.
func (b *bridge) awaitFirstServer(ctx context.Context, isBack chan<- struct{}) {
	for task.Pause(ctx, returnInterval); ctx.Err() == nil; task.Pause(ctx, returnInterval) {
		if b.checkServer(ctx, b.servers[0]) == nil {
			close(isBack)
			return
		}
	}
}

// joinErrors is errors.Join on one line.
func joinErrors(first, second error) error {
	if first == nil || second == nil {
		return cmp.Or(first, second)
	}
	return fmt.Errorf("%w; %w", first, second)
}

// disconnect ends a connection that has no socket.
func disconnect(nc net.Conn, v packet.Version, p *packet.Disconnect) {
	nc.SetWriteDeadline(time.Now().Add(disconnectTimeout))
	nc.Write(p.Append(nil, v))
	nc.Close()
}

// login completes connect, and opens a connection with it. It leaves out of connect what the other broker refuses. Each
// login asks for everything again, because that broker may have changed. mayConnect is called just before a CONNECT.
func (b *bridge) login(ctx context.Context, s *section.Server, connect *packet.Connect, mayConnect func() error) (net.Conn, *packet.Connack, error) {
	connect.Version, connect.Bridge, connect.RequestProblemInfo = b.firstVersion, !b.config.NoBridgeBit, true
	for {
		nc, ack, err := b.tryLogin(ctx, s, *connect, mayConnect)
		if err == nil || !b.concede(connect, err) {
			return nc, ack, err
		}
	}
}

// concede takes out of connect what has caused err. It returns false if there is no such thing.
func (b *bridge) concede(connect *packet.Connect, err error) bool {
	code, will := codeOf(err), connect.Will
	// MQTT 3 has no code for it. The rules show whether the operator expects more than QoS 0 of that broker.
	if isHangUp(err) && connect.Version != packet.V5 && max(highestQoS(b.out), highestQoS(b.in)) == packet.QoS0 {
		code = packet.CodeQoSNotSupported
	}
	switch {
	case code == packet.CodeUnsupportedProtocolVersion && connect.Version == packet.V5:
		connect.Version = packet.V311
	case code == packet.CodeUnsupportedProtocolVersion && connect.Bridge:
		connect.Bridge = false
	case code == packet.CodeRetainNotSupported && will != nil && will.Retain:
		will.Retain = false
	case code == packet.CodeQoSNotSupported && will != nil && will.QoS > packet.QoS0:
		will.QoS = packet.QoS0
	default:
		return false
	}
	return true
}

// codeOf returns the code with which the other broker has refused or ended a connection, or else CodeSuccess.
func codeOf(err error) packet.Code {
	if refusal := (*mqttclient.Refusal)(nil); errors.As(err, &refusal) {
		return refusal.Code
	}
	return packet.CodeSuccess
}

func isHangUp(err error) bool { return errors.Is(err, io.EOF) || dial.IsReset(err) }

func highestQoS(list section.Routes) (qos packet.QoS) {
	for _, r := range list {
		qos = max(qos, r.QoS)
	}
	return qos
}

// CheckFiles implements target.FileChecker.
func (b *bridge) CheckFiles() error {
	_, err := b.config.TLS.Load(b.config.Stored)
	if err == nil && b.config.PasswordFile != "" {
		_, err = b.readPassword()
	}
	return err
}

func (b *bridge) readPassword() (string, error) {
	c := &b.config
	password, err := c.Stored.ReadSecret(c.PasswordFile)
	if err == nil && len(password) > packet.MaxStringBytes {
		err = fmt.Errorf("%s: want at most %d bytes", c.PasswordFile, packet.MaxStringBytes)
	}
	if err != nil {
		return "", fmt.Errorf("password-file: %w", err)
	}
	return password, nil
}

// withoutPassword masks the words of the other broker.
func (b *bridge) withoutPassword(reason string) string {
	if reason == "" || b.config.PasswordFile == "" {
		return reason
	}
	password, _ := b.readPassword() // the next login reports a bad file
	return target.Password(password).Mask(reason)
}

func (b *bridge) tryLogin(parent context.Context, s *section.Server, connect packet.Connect, mayConnect func() error) (net.Conn, *packet.Connack, error) {
	c, dialer := &b.config, mqttclient.Dialer{Network: "tcp", WebSocket: s.WebSocket, Path: s.Path, Via: b.network}
	connect.KeepAlive = uint16(cmp.Or(c.KeepAliveSeconds, defaultKeepAliveSeconds))
	connect.HasUsername, connect.Username = c.Username != "", c.Username
	if c.PasswordFile != "" {
		password, err := b.readPassword()
		if err != nil {
			return nil, nil, err
		}
		connect.HasPassword, connect.Password = true, []byte(password)
	}
	var err error
	if s.UsesTLS {
		if dialer.TLS, err = c.TLS.Load(c.Stored); err != nil {
			return nil, nil, err
		}
		if c.ALPN != "" {
			dialer.TLS.NextProtos = []string{c.ALPN}
		}
	}
	ctx, cancel := context.WithTimeoutCause(parent, target.ConnectTimeout, fmt.Errorf("no answer within %v", target.ConnectTimeout))
	defer cancel()
	nc, err := dialer.Dial(ctx, s.Addr)
	if err != nil {
		return nil, nil, fmt.Errorf("connect to %s: %w", s.Addr, err)
	}
	undo := context.AfterFunc(ctx, func() { nc.Close() })
	var ack *packet.Connack
	if err = mayConnect(); err == nil {
		ack, err = mqttclient.Handshake(nc, connect)
	}
	if !undo() {
		err = context.Cause(ctx)
	}
	if err != nil {
		nc.Close()
		return nil, nil, fmt.Errorf("connect to %s: %w%s", s.Addr, target.Password(string(connect.Password)).MaskError(err), hintFor(&connect, err))
	}
	return nc, ack, nil
}

// hintFor names the keys that may help if a broker does not accept connect.
func hintFor(connect *packet.Connect, err error) string {
	var keys []string
	if !connect.CleanStart {
		keys = append(keys, "clean-session: true")
	}
	switch code := codeOf(err); {
	case code == packet.CodeNotAuthorized: // Mosquitto's answer to a wrong or missing password
		return "; check username and password-file"
	case code == packet.CodeUnsupportedProtocolVersion:
		return "; try another version"
	case code == packet.CodeClientIdentifierNotValid:
		keys = append(keys, "another client-id")
	case !isHangUp(err) || connect.Version == packet.V5:
		return ""
	default: // MQTT 3 has few codes
		if connect.Bridge {
			keys = append(keys, "no-bridge-bit: true")
		}
		if connect.Will != nil && connect.Will.Retain {
			keys = append(keys, "no-retain: true")
		}
		if connect.Will != nil {
			keys = append(keys, "no remote-state-topic, whose Will has QoS 1")
		}
	}
	if len(keys) == 0 {
		return ""
	}
	return " (some brokers need " + strings.Join(keys, ", or ") + ")"
}
