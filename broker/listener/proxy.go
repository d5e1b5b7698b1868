package listener

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"

	"github.com/pires/go-proxyproto"
	"github.com/pires/go-proxyproto/tlvparse"

	"github.com/shoalmq/shoal/broker/access"
)

// proxyHeader is the content of a PROXY header.
type proxyHeader struct {
	// source is the client's address; nil if the proxy does not know it, or opened the
	// connection itself.
	source net.Addr
	// commonName is the Common Name of the client certificate, if the proxy has verified one.
	commonName string
}

// isProxied reports whether connections from an address must begin with a PROXY header.
func (l *Listener) isProxied(from net.Addr) bool {
	tcp, ok := from.(*net.TCPAddr)
	if !ok {
		return false
	}
	ip, _ := netip.AddrFromSlice(tcp.IP)
	for _, p := range l.config.ProxyFrom {
		if p.Contains(ip.Unmap()) {
			return true
		}
	}
	return false
}

// readProxy reads a header, which may arrive in pieces. rest is what was read after it.
func readProxy(r io.Reader) (h proxyHeader, rest []byte, err error) {
	var b []byte
	for {
		n, err := proxyLength(b)
		if err != nil {
			return h, nil, err
		}
		if n > 0 && n <= len(b) {
			h, err = parseProxy(b[:n])
			return h, b[n:], err
		}
		if len(b) == cap(b) {
			b = append(make([]byte, 0, max(256, min(2*cap(b), maxProxyBytes+256))), b...)
		}
		n, err = r.Read(b[len(b):cap(b)])
		b = b[:len(b)+n]
		if n == 0 && err != nil {
			return h, nil, fmt.Errorf("PROXY header from a trusted address: %w after %d bytes", err, len(b))
		}
	}
}

var errNoProxy = errors.New("no PROXY header, which connections from this address must begin with (proxy-protocol-from)")

const (
	v1MaxBytes   = 107 // spec §2.1
	v2FixedBytes = 16  // spec §2.2
)

// proxyLength returns the length of the header at the beginning of b, 0 if more bytes are
// needed to know it.
func proxyLength(b []byte) (int, error) {
	switch {
	case hasSignature(b, proxyproto.SIGV1):
		line := b[:min(len(b), v1MaxBytes)]
		if end := bytes.IndexByte(line, '\n'); end >= 0 {
			return end + 1, nil
		}
		if len(b) >= v1MaxBytes {
			return 0, errors.New("PROXY header of version 1 is longer than 107 bytes")
		}
	case hasSignature(b, proxyproto.SIGV2):
		if len(b) < v2FixedBytes {
			return 0, nil
		}
		n := v2FixedBytes + int(binary.BigEndian.Uint16(b[14:]))
		if n > maxProxyBytes {
			return 0, fmt.Errorf("PROXY header of %d bytes; the limit is %d", n, maxProxyBytes)
		}
		return n, nil
	default:
		return 0, errNoProxy
	}
	return 0, nil
}

// hasSignature reports whether b begins with the signature. If b is shorter, it compares only that
// part.
func hasSignature(b, signature []byte) bool {
	n := min(len(b), len(signature))
	return bytes.Equal(b[:n], signature[:n])
}

// parseProxy parses a complete header.
func parseProxy(b []byte) (h proxyHeader, err error) {
	if len(b) >= v2FixedBytes && b[0] == proxyproto.SIGV2[0] && b[13] == byte(proxyproto.UNSPEC) {
		// The connection is of unknown kind. Then the spec allows us to use the address from
		// which it comes. The library accepts an unknown kind only with the command LOCAL, so
		// set that.
		b = bytes.Clone(b)
		b[12] = b[12]&0xF0 | b[12]&0x0F&^1
	}
	p, err := proxyproto.Read(bufio.NewReader(bytes.NewReader(b)))
	if err != nil {
		return h, fmt.Errorf("PROXY header: %w", err)
	}
	if p.Command.IsLocal() {
		return h, nil
	}
	switch a := p.SourceAddr.(type) {
	case *net.TCPAddr:
		h.source = a
	case *net.UnixAddr:
		h.source = a
	}
	tlvs, err := p.TLVs()
	if err != nil {
		return h, fmt.Errorf("PROXY header: %w", err)
	}
	if ssl, ok := tlvparse.FindSSL(tlvs); ok && ssl.Verified() && (ssl.ClientCertConn() || ssl.ClientCertSess()) {
		h.commonName, _ = ssl.ClientCN()
	}
	return h, nil
}

// failureReason returns kind, or FailedLost if the client has closed the connection.
func failureReason(err error, kind string) string {
	var network net.Error
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.As(err, &network) || errors.Is(err, net.ErrClosed) {
		return access.FailedLost
	}
	return kind
}
