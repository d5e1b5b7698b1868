// Package api is the HTTP server of a node: health probes, metrics, the JSON API and the web console. Package server
// starts it, and the commands of package operate are its clients. docs/contributing.md says how to add a route.
//
// The server starts before the node is open, so that probes get an answer while a large data
// directory is read. It uses the node only through the interfaces of Backend. It serves:
//
//	/livez     200 while the process works, 503 when it is about to end
//	/startupz  200 once the data directory is open and everything is started
//	/readyz    200 if this node serves clients now; else 503 and the reason
//	/metrics   Prometheus
//	/api/v1/   the API, JSON: the table endpoints in endpoints.go, and for users openapi.json
//	/console/  web pages that use the API: package console. / leads there
//
// An endpoint of the API has a method, a path, the parameters of its URL, and the types of its
// JSON. Its answer is about the whole cluster, whichever node is asked, except /api/v1/status
// and /api/v1/digest. Lists come in pages, and the work for each page is limited. Errors have
// the format of RFC 9457. The API also works while the node refuses MQTT clients, for example
// because memory is short.
//
// The first four paths and the pages contain no secrets, and answer anybody who can reach the listener; only /metrics
// can be configured to require a token. If there are tokens, the API answers only requests that contain one
// (Authorization: Bearer), also over loopback, because requests from a sidecar or a forwarded port arrive over loopback
// too. The token has a Role, which says what its owner may do. If there is no token, the API answers only requests that
// arrive over loopback and have a loopback address in the Host header, whatever address the listener has. The Host
// header matters because a web page can point a name of its own to 127.0.0.1; the browser then sends that name. A
// request with the header of a proxy does not count as one over loopback, and a node with logins also asks which
// account has sent it: see accounts.go. In both cases, a user of the cluster who has a role can log in, and gets a
// token that works at every node: see login.go. A proxy may also add the token of a company login: see jwt.go.
// The user of a tenant may use only the endpoints that are made for tenants: see tenant.go.
//
// Every trace and every request that changes something is logged, with its sender, the name of its token and
// its result, also in the audit log if there is one. Requests without a right token are logged
// at most once a second.
//
// A Server is safe for concurrent use. Its lock is held only to read or replace the current
// phase.
package api

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/console"
)

// Config has the access settings of a Server.
type Config struct {
	// Tokens returns the tokens of the API; it is called for each request. nil means that there
	// are none, and that the API answers only over loopback.
	Tokens func() []Token
	// JWT, if not nil, accepts the tokens of a company login. Then loopback has no rights of its own.
	JWT *JWTLogin
	// Accounts, if not nil, limits who may use the API over loopback while there are no Tokens.
	Accounts *LocalAccounts
	// ProtectMetrics requires a token for /metrics too.
	ProtectMetrics bool
	// AllowProxied makes a server without tokens answer what a proxy on this host has forwarded.
	AllowProxied bool
	// Proxies may name the sender of a request for the logs.
	Proxies access.Proxies
	// Log receives changes, refused requests and errors of the HTTP server. Audit receives the
	// changes, too; nil for none.
	Log, Audit *slog.Logger
}

// Server serves the HTTP surface of one node.
type Server struct {
	registry  *prometheus.Registry
	ofTenants *prometheus.Registry // see TenantRegistry
	http      http.Server
	guard     *guard
	closing   context.Context // ends when Close is called
	scrapes   chan struct{}   // has an element for each scrape of readings that is in memory

	mu      sync.Mutex
	backend *Backend // nil until Attach
	phase   string   // why the node is not ready; if empty, backend.Health decides
}

// New returns a server with its own metrics registry, which has the metrics of the Go runtime
// and the process.
func New(c Config) *Server {
	g := &guard{log: c.Log, audit: c.Audit, tokens: c.Tokens, jwt: c.JWT, accounts: c.Accounts, allowProxied: c.AllowProxied, proxies: c.Proxies}
	closing, end := context.WithCancel(context.Background())
	s := &Server{closing: closing, registry: prometheus.NewRegistry(), ofTenants: prometheus.NewRegistry(), guard: g, scrapes: make(chan struct{}, maxScrapes), phase: "opening the data directory"}
	g.backend = s.current
	s.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", probe(s.live))
	mux.HandleFunc("GET /startupz", probe(s.started))
	mux.HandleFunc("GET /readyz", probe(s.ready))
	metrics := promhttp.HandlerFor(s.registry, promhttp.HandlerOpts{}).ServeHTTP
	if c.ProtectMetrics {
		serve := metrics
		metrics = g.requireRole(View, false, func(w http.ResponseWriter, r *http.Request, _ Token) { serve(w, r) })
	}
	mux.HandleFunc("GET /metrics", metrics)
	s.handleAPI(mux)
	mux.Handle("GET "+console.Path, console.Handler())
	mux.Handle("GET /{$}", redirectTo("."+console.Path))
	mux.Handle("GET "+strings.TrimSuffix(console.Path, "/"), redirectTo("."+console.Path))
	s.http = http.Server{
		Handler:           g.refuseCrossOrigin(mux),
		ReadHeaderTimeout: readTimeout,
		ReadTimeout:       readTimeout,
		WriteTimeout:      writeTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		ErrorLog:          log.New(errorLog{c.Log}, "", 0),
		ConnContext: func(ctx context.Context, conn net.Conn) context.Context {
			return withConn(c.Accounts.withAccount(ctx, conn), conn)
		},
		ConnState: g.conns.onStateChange,
	}
	if c.JWT != nil {
		s.http.MaxHeaderBytes += maxProxyHeaderBytes
	}
	s.http.RegisterOnShutdown(end)
	return s
}

const (
	// Requests are small: a header, and for some a short body, or a message.
	readTimeout = 5 * time.Second
	// A topic has up to 65,535 bytes, and each may take three in a URL. The cursor of a list may
	// contain such a topic, too.
	maxHeaderBytes = 3*65535 + 16<<10
	// maxBodyBytes is enough for a message of 1 MiB, the largest that clients may send by
	// default, in base64.
	maxBodyBytes = 2 << 20
	// writeTimeout also limits how long a slow client may take to read /metrics.
	writeTimeout = 30 * time.Second
)

// Registry returns the registry for the metrics of all parts of the node.
func (s *Server) Registry() *prometheus.Registry { return s.registry }

// Serve answers requests on l until Close is called. It closes l.
func (s *Server) Serve(l net.Listener) error {
	if err := s.http.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve HTTP: %w", err)
	}
	return nil
}

// Attach gives the server its node, which has started. Until then the API answers 503.
func (s *Server) Attach(b Backend) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.backend, s.phase = &b, ""
}

// Draining makes /readyz report for good that the node is not ready.
func (s *Server) Draining() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.phase = "draining: the node is stopping"
}

// Close ends the server. It waits for current requests until ctx is done.
func (s *Server) Close(ctx context.Context) error {
	if err := s.http.Shutdown(ctx); err != nil {
		return errors.Join(fmt.Errorf("close HTTP: %w", err), s.http.Close())
	}
	return nil
}

func (s *Server) current() (*Backend, string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.backend, s.phase
}

func (s *Server) live() error {
	if b, _ := s.current(); b != nil {
		return b.Health.Live()
	}
	return nil
}

func (s *Server) started() error {
	if b, phase := s.current(); b == nil {
		return errors.New(phase)
	}
	return nil
}

func (s *Server) ready() error {
	b, phase := s.current()
	if phase != "" {
		return errors.New(phase)
	}
	return b.Health.Ready()
}

// probe answers 200 and "ok", or 503 and the reason in one line.
func probe(check func() error) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		if err := check(); err != nil {
			http.Error(w, strings.ReplaceAll(err.Error(), "\n", "; "), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	}
}
