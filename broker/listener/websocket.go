package listener

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/coder/websocket"

	"github.com/shoalmq/shoal/broker/access"
)

// WebSocket configures MQTT over WebSocket.
type WebSocket struct {
	// Path is the only path of the URL that is accepted; if it is empty, all are. A query is ignored.
	Path string
	// Origins are patterns of hosts (path.Match), such as *.example.com. Web pages from these
	// hosts may connect, and pages from the server's own host. If there are none, pages from
	// any host may: authentication protects the broker, because a browser does not send a
	// user's credentials to it by itself. But it does send certificates. So for a client with
	// a certificate, an empty list allows only the server's own host.
	Origins []string
	// Proxies may name the client's address in X-Forwarded-For.
	Proxies access.Proxies
}

// subprotocols are the ones that clients may request: that of [MQTT-6.0.0-3], and that of
// MQTT 3.1 clients.
var subprotocols = []string{"mqtt", "mqttv3.1"}

// accept answers the HTTP request for a WebSocket. certified says that the client has shown a
// certificate. admit, if not nil, may refuse the client.
func (w *WebSocket) accept(nc net.Conn, certified bool, admit func(*http.Request) error) (*webSocketConn, error) {
	limited := &io.LimitedReader{R: nc, N: maxRequestBytes}
	in := bufio.NewReaderSize(limited, requestBufferBytes)
	if first, err := in.Peek(1); err == nil && (first[0] < 'A' || first[0] > 'Z') {
		first, _ = in.Peek(min(in.Buffered(), 8))
		return nil, fmt.Errorf("%s on a WebSocket listener", guessProtocol(first))
	}
	if w.Path == "" {
		addSlash(in, limited)
	}
	r, err := http.ReadRequest(in)
	if err != nil {
		if limited.N <= 0 {
			err = fmt.Errorf("more than %d bytes", maxRequestBytes)
		}
		return nil, fmt.Errorf("read WebSocket request: %w", err)
	}
	a := &responseWriter{nc: nc, header: make(http.Header)}
	if admit != nil {
		if refused := admit(r); refused != nil { // without an answer, a proxy would take this node for dead
			http.Error(a, "Your address is banned.", http.StatusForbidden)
			_ = a.flush()
			return nil, refused
		}
	}
	if refused := w.check(a, r); refused != nil {
		return nil, errors.Join(refused, a.flush())
	}
	if host := (&url.URL{Host: r.Host}).Hostname(); len(w.Origins) > 0 && host != "localhost" && net.ParseIP(host) == nil {
		// The library accepts pages from the host that the client has asked for. But a page can point a name of
		// its own at this listener (DNS rebinding).
		r.Host = "(see origins)"
	}
	ws, err := websocket.Accept(a, r, &websocket.AcceptOptions{
		Subprotocols:       subprotocols,
		InsecureSkipVerify: len(w.Origins) == 0 && !certified,
		OriginPatterns:     w.Origins,
		CompressionMode:    websocket.CompressionDisabled,
	})
	if err != nil {
		return nil, errors.Join(err, a.flush())
	}
	_ = ws.CloseNow() // the library does only the handshake: see Hijack
	if early, _ := in.Peek(in.Buffered()); len(early) > 0 {
		nc = &prefixedConn{Conn: nc, prefix: bytes.Clone(early)}
	}
	return newWebSocketConn(nc), nil
}

// addSlash puts a slash before a request's path that lacks one, because net/http would refuse it.
// Some libraries send the path as their user has written it: "mqtt", or nothing. in reads from rest.
func addSlash(in *bufio.Reader, rest io.Reader) {
	const method = "GET "
	start, _ := in.Peek(len(method) + 1)
	if len(start) <= len(method) || string(start[:len(method)]) != method || start[len(method)] == '/' {
		return
	}
	read, _ := in.Peek(in.Buffered())
	in.Reset(io.MultiReader(strings.NewReader(method+"/"+string(read[len(method):])), rest))
}

// check refuses requests that the library would accept: for another path, or without a
// subprotocol for MQTT.
func (w *WebSocket) check(a *responseWriter, r *http.Request) error {
	if w.Path != "" && r.URL.Path != w.Path {
		http.Error(a, fmt.Sprintf("Nothing is here. MQTT over WebSocket is at %s.", w.Path), http.StatusNotFound)
		return fmt.Errorf("request for %q; WebSockets are at %s", r.URL.Path, w.Path)
	}
	for _, line := range r.Header.Values("Sec-WebSocket-Protocol") {
		for offered := range strings.SplitSeq(line, ",") {
			for _, known := range subprotocols {
				if strings.EqualFold(strings.TrimSpace(offered), known) {
					return nil
				}
			}
		}
	}
	if r.Header.Get("Upgrade") == "" {
		return nil // not a WebSocket request: the library has a better error
	}
	http.Error(a, `The subprotocol "mqtt" is missing (Sec-WebSocket-Protocol: mqtt).`, http.StatusBadRequest)
	return errors.New("WebSocket request without the subprotocol mqtt")
}

// responseWriter is the http.ResponseWriter of one request. Hijack sends the switch to WebSocket, and
// flush sends any other response.
type responseWriter struct {
	nc     net.Conn
	header http.Header
	status int
	body   bytes.Buffer
}

func (a *responseWriter) Header() http.Header { return a.header }

func (a *responseWriter) WriteHeader(status int) {
	if a.status == 0 {
		a.status = status
	}
}

func (a *responseWriter) Write(p []byte) (int, error) {
	a.WriteHeader(http.StatusOK)
	return a.body.Write(p)
}

// Hijack is part of http.Hijacker. It returns a connection that leads nowhere, because the frames
// are left to webSocketConn.
func (a *responseWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	if err := a.write(); err != nil {
		return nil, nil, err
	}
	unused, _ := net.Pipe()
	return unused, bufio.NewReadWriter(bufio.NewReaderSize(unused, 1), bufio.NewWriterSize(unused, 1)), nil
}

// flush sends the whole response. The connection must be closed after it.
func (a *responseWriter) flush() error {
	if a.status == http.StatusSwitchingProtocols {
		return nil
	}
	a.header.Set("Connection", "close")
	a.header.Set("Content-Length", fmt.Sprint(a.body.Len()))
	return a.write()
}

func (a *responseWriter) write() error {
	var b bytes.Buffer
	fmt.Fprintf(&b, "HTTP/1.1 %d %s\r\n", a.status, http.StatusText(a.status))
	_ = a.header.Write(&b) // writing to a bytes.Buffer cannot fail
	b.WriteString("\r\n")
	b.Write(a.body.Bytes())
	_, err := a.nc.Write(b.Bytes())
	return err
}
