package auth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/shoalmq/shoal/broker/access"
)

// CallbackConfig configures the requests to an HTTP back end. A field that is zero means the
// default named in its comment.
type CallbackConfig struct {
	// URL gets a request for each client that is not in the cache. It may have placeholders such as
	// ${clientid} (callback_request.go).
	URL string
	// Method is POST, or GET with the body as the query: POST.
	Method string
	// Body replaces the fields of the request. Its values may have placeholders.
	Body   map[string]string
	Client HTTPConfig
	// Timeout is how long an answer may take: 5 s.
	Timeout time.Duration
	// CacheAllowed and CacheDenied are how long an answer stays in the cache: 0, which means
	// that it is not cached.
	CacheAllowed, CacheDenied time.Duration
	// Now returns the time; time.Now if nil.
	Now func() time.Time
}

// Callback asks an HTTP back end. By default it sends a JSON object:
//
//	{"clientid": "c", "username": "u", "password": "p", "peerhost": "10.0.0.7",
//	 "listener": "mqtt", "protocol": 5, "cert_common_name": "device-7"}
//
// Values that the client does not have are left out. "method" is added if enhanced
// authentication follows. The back end must answer with status 200 and another object:
//
//	{"result": "allow", "username": "u", "client_id": "c", "groups": ["g"],
//	 "expire_at": 1767225600, "acl": {"pub": ["a/%c/#"], "sub": ["b"]}}
//
// Only result is required: "allow", "deny", or "ignore", which leaves the client to the next
// part of the chain. Status 204 means "allow", 401 and 403 mean "deny". The keys of EMQX work too
// (callback_answer.go). Any other answer, or none in time, is an error, and the client is refused.
//
// At most maxCallbacks requests run at the same time; more clients wait, and the addresses of
// clients take turns (type fairQueue). After breakerFailures
// failures in a row the back end gets no requests for breakerPause, and clients are refused at
// once. Then one client's request tests whether it works again. A status 4xx does not count
// as a failure of the back end: it only refuses this client.
type Callback struct {
	config  CallbackConfig
	client  *http.Client
	cache   *answerCache // nil for none
	queue   *fairQueue
	breaker breaker
}

// NewCallback checks the configuration. Call Close when the Callback is no longer needed.
func NewCallback(c CallbackConfig) (*Callback, error) {
	setDefault(&c.Timeout, 5*time.Second)
	if c.Now == nil {
		c.Now = time.Now
	}
	c.Method = cmp.Or(strings.ToUpper(c.Method), http.MethodPost)
	if err := c.checkRequest(); err != nil {
		return nil, fmt.Errorf("http: %w", err)
	}
	client, err := c.Client.newClient(c.URL)
	if err != nil {
		return nil, fmt.Errorf("http: %w", err)
	}
	b := &Callback{config: c, client: client, queue: newFairQueue(maxCallbacks), breaker: breaker{now: c.Now}}
	if c.CacheAllowed > 0 || c.CacheDenied > 0 {
		b.cache = newAnswerCache(c.Now)
	}
	return b, nil
}

// Close closes idle connections.
func (b *Callback) Close() { b.client.CloseIdleConnections() }

// Authenticate is part of access.Authenticator.
func (b *Callback) Authenticate(ctx context.Context, c *access.Credentials) (*access.Identity, error) {
	if !utf8.Valid(c.Password) { // JSON would make different passwords equal
		return nil, fmt.Errorf("%w: the password is not UTF-8", access.ErrBadCredentials)
	}
	q, err := b.config.fillRequest(c)
	if err != nil {
		return nil, fmt.Errorf("http: %w", err)
	}
	// The Identity depends on these names, and a configured body may leave them out.
	key := fmt.Appendf(q.key(), "%q%q%q", c.ClientID, c.Username, c.Peer.CertifiedName())
	if b.cache != nil {
		if who, err, ok := b.cache.find(key); ok {
			return who, err
		}
	}
	who, err := b.queryBackend(ctx, q, c)
	if b.cache != nil {
		switch {
		case err == nil:
			b.cache.store(key, who, nil, b.config.CacheAllowed)
		case errors.Is(err, access.ErrBadCredentials):
			b.cache.store(key, nil, err, b.config.CacheDenied)
		}
	}
	return who, err
}

// queryBackend sends the request to the back end.
func (b *Callback) queryBackend(ctx context.Context, q *callbackRequest, c *access.Credentials) (*access.Identity, error) {
	if err := b.queue.acquire(ctx, c.Peer.Host()); err != nil {
		return nil, fmt.Errorf("http: %d requests are already in progress: %w", maxCallbacks, err)
	}
	defer b.queue.release()
	if !b.breaker.allow(c.Peer.Host()) {
		return nil, errors.New("http: requests are paused after repeated failures of the back end")
	}
	a, err := b.send(ctx, q)
	if err == nil && a.Result != "allow" && a.Result != "deny" && a.Result != "ignore" {
		err = fmt.Errorf("result %.20q: want allow, deny or ignore", a.Result)
	}
	b.breaker.record(c.Peer.Host(), err == nil || errors.Is(err, errRequest), ctx.Err() != nil)
	if err != nil {
		return nil, fmt.Errorf("http: %w", err)
	}
	switch a.Result {
	case "ignore":
		return nil, ErrNotMine
	case "deny":
		return nil, access.ErrBadCredentials
	}
	return b.identity(a, c)
}

func (b *Callback) send(ctx context.Context, q *callbackRequest) (*answer, error) {
	ctx, cancel := context.WithTimeout(ctx, b.config.Timeout)
	defer cancel()
	request, err := b.config.newHTTPRequest(ctx, q)
	if err != nil {
		return nil, err
	}
	response, err := b.config.Client.do(b.client, request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	return readAnswer(response)
}
