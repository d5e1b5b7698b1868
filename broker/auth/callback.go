package auth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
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
	// Body has the fields of the request. It and the headers of Client may have placeholders too. A request without Body
	// and without any placeholder has the default fields.
	Body   map[string]string
	Client HTTPConfig
	// Timeout is how long an answer may take: 5 s.
	Timeout time.Duration
	// CacheAllowed and CacheDenied are how long an answer stays in the cache: 0, which means
	// that it is not cached.
	CacheAllowed, CacheDenied time.Duration
	// Topics, if not nil, lets the back end decide about the topics of the clients that it admits.
	Topics *TopicsConfig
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
// A status 4xx refuses only this client. After other failures the back end is spared (type breaker).
type Callback struct {
	config CallbackConfig
	logins *backEnd
	topics *topicsBackEnd // nil for none
	cache  *answerCache   // nil for none
}

// NewCallback checks the configuration. Call Close when the Callback is no longer needed.
func NewCallback(c CallbackConfig) (*Callback, error) {
	setDefault(&c.Timeout, 5*time.Second)
	if c.Now == nil {
		c.Now = time.Now
	}
	request := requestTemplate{url: c.URL, method: c.Method, body: c.Body}
	logins, err := newBackEnd(&c, "logins", c.Client, request, loginPlaceholders, http.StatusUnauthorized, http.StatusForbidden)
	if err != nil {
		return nil, fmt.Errorf("http: %w", err)
	}
	b := &Callback{config: c, logins: logins}
	if c.Topics != nil {
		if b.topics, err = newTopicsBackEnd(&c); err != nil {
			return nil, fmt.Errorf("http: authorization: %w", err)
		}
	}
	if c.CacheAllowed > 0 || c.CacheDenied > 0 {
		b.cache = newAnswerCache(c.Now)
	}
	return b, nil
}

// Close closes idle connections.
func (b *Callback) Close() {
	b.logins.client.CloseIdleConnections()
	if b.topics != nil {
		b.topics.client.CloseIdleConnections()
	}
}

// Failures says which URLs of the back end keep failing.
func (b *Callback) Failures() []Failure {
	list := b.logins.failures.current()
	if b.topics != nil {
		list = append(list, b.topics.failures.current()...)
	}
	return list
}

// Authenticate is part of access.Authenticator.
func (b *Callback) Authenticate(ctx context.Context, c *access.Credentials) (*access.Identity, error) {
	if !utf8.Valid(c.Password) { // JSON would make different passwords equal
		return nil, fmt.Errorf("%w: the password is not UTF-8", access.ErrBadCredentials)
	}
	values := placeholderValues(c)
	q, err := b.logins.template.fill(values, loginFields(c, values))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", access.ErrBadCredentials, err)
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
func (b *Callback) queryBackend(ctx context.Context, q *callbackRequest, c *access.Credentials) (who *access.Identity, refusal error) {
	from := asker{client: c.ClientID, user: c.Username, lane: c.Peer.Host()}
	if c.Assigned { // it has another identifier at each attempt
		from.client = ""
	}
	err := b.logins.ask(ctx, from, func() error {
		r, err := b.logins.send(ctx, q)
		if err != nil {
			return err
		}
		switch result, err := r.result(); {
		case err != nil:
			return err
		case result == "ignore":
			refusal = ErrNotMine
		case result == "deny":
			refusal = access.ErrBadCredentials
		default:
			a, err := parseAnswer(r.json)
			if err != nil {
				return err
			}
			if who, err = b.identity(a, c); !errors.Is(err, access.ErrNotAuthorized) {
				return err
			}
			refusal = err
		}
		return nil
	})
	return who, cmp.Or(err, refusal)
}
