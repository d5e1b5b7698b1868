// Package admin is the HTTP surface of a node: health, metrics and status.
//
// The server starts before the node is open, so that probes get an answer while a large data
// directory is read. It uses the node only through a few functions. It serves:
//
//	/livez     200 while the process works, 503 when it is about to end
//	/startupz  200 once the data directory is open and everything is started
//	/readyz    200 if this node serves clients now; else 503 and the reason
//	/metrics   Prometheus
//	/api/v1/   the API, JSON: the table endpoints in api.go, and for users openapi.json
//	/console/  web pages that use the API: package console. / leads there
//
// An endpoint of the API has a method, a path, the parameters of its URL, and the types of its
// JSON. Its answer is about the whole cluster, whichever node is asked, except /api/v1/status
// and /api/v1/digest. Lists come in pages, and the work for each page is limited. Errors have
// the format of RFC 9457. The API also works while the node refuses MQTT clients, for example
// because memory is short.
//
// The first four paths and the pages contain no secrets, and answer anybody who can reach the
// listener; only /metrics can be configured to require a token. If there are tokens, the API
// answers only requests that contain one (Authorization: Bearer), also over loopback, because
// requests from a sidecar or a forwarded port arrive over loopback too. The token has a Role,
// which says what its owner may do. If there is no token, the API answers only requests that
// arrive over loopback and have a loopback address in the Host header, whatever address the
// listener has. The Host header matters because a web page can point a name of its own to
// 127.0.0.1; the browser then sends that name.
//
// Every trace and every request that changes something is logged, with its sender, the name of its token and
// its result, also in the audit log if there is one. Requests without a right token are logged
// at most once a second.
//
// A Server is safe for concurrent use. Its lock is held only to read or replace the current
// phase; the history of lost messages has one of its own.
package admin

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

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cmd/shoal/console"
	"github.com/shoalmq/shoal/cmd/shoal/explain"
)

// Node has the functions of a node that the server needs.
type Node struct {
	// Ready and Live return nil if all is well, else the reason.
	Ready, Live func() error
	// Status and Digest describe this node, Overview the whole cluster.
	Status   func() cluster.Status
	Digest   func() []cluster.GroupDigest
	Overview func(context.Context) cluster.Overview
	// Operate carries out an operator's command and describes what happens next.
	Operate func(ctx context.Context, command, node string, force bool) (text string, err error)
	// SetReplicas changes how many replicas each shard has, and describes what happens next.
	SetReplicas func(ctx context.Context, replicas uint32) (text string, err error)
	// AddShards gives the cluster more shards, and describes what happens next.
	AddShards func(ctx context.Context, shards uint32, force bool) (text string, err error)
	// MoveClients begins to move clients from nodes with many of them to others, at most rate per
	// second (0: as configured), or stops that. It describes what happens next.
	MoveClients func(ctx context.Context, rate int, stop bool) (text string, err error)
	// Configuration returns the configuration of a node; "" is this node.
	Configuration func(ctx context.Context, node string) (Configuration, error)
	// Session returns nil if the client has none.
	Session func(ctx context.Context, client string) (*cluster.SessionDetails, error)
	// Explain says why a client got no messages of a topic.
	Explain func(context.Context, Query) (*explain.Explanation, error)
	// Sessions, Subscriptions and Retained return the page that a Query selects.
	Sessions      func(context.Context, Query) (cluster.Page[cluster.Session], error)
	Subscriptions func(context.Context, Query) (cluster.Page[cluster.Subscription], error)
	Retained      func(context.Context, Query) (cluster.Page[cluster.Register], error)
	// Message returns nil if no message is retained for the topic.
	Message func(ctx context.Context, topic string) (*RetainedMessage, error)
	// Kick ends the connections of the sessions on the page that a Query selects. DeleteSessions and
	// ClearRetained delete what is on the page.
	Kick, DeleteSessions, ClearRetained func(context.Context, Query) (Deleted, error)
	// Trace passes on what happens to the clients and messages that a filter selects, until ctx ends
	// or the time is over.
	Trace func(ctx context.Context, f event.Filter, limit time.Duration, pass func([]event.Event) error) error
	// Ended returns which connections of a client ended or were refused lately, the newest last;
	// "" means all clients.
	Ended func(ctx context.Context, client string) ([]Ended, error)
	// Drops counts lost messages by node and reason. A shard's counters are there even if they
	// are 0.
	Drops func(context.Context) ([]Drop, error)
	// Latencies returns the latencies of all nodes that answer.
	Latencies func(context.Context) ([]Latency, error)
	// SetLogLevel changes the log level of a node, or of all that answer for "". It returns the
	// names of the changed nodes.
	SetLogLevel func(ctx context.Context, node string, level slog.Level) ([]string, error)
	// Bans returns the page of bans that a Query selects. LiftBans ends such bans. Ban bans
	// clients on all nodes.
	Bans     func(context.Context, Query) (cluster.Page[Ban], error)
	Ban      func(context.Context, Ban) error
	LiftBans func(context.Context, Query) (Deleted, error)
	// Load says how busy the nodes are, CanLose whether one of them can be stopped now.
	Load    func(context.Context) ([]Load, error)
	CanLose func(ctx context.Context, node string) (cluster.Loss, error)
	// Publish returns nil when the cluster has acknowledged the message.
	Publish func(context.Context, Message) error
	Backups Backups
}

// Config has the access settings of a Server.
type Config struct {
	// Tokens returns the tokens of the API; it is called for each request. nil means that there
	// are none, and that the API answers only over loopback.
	Tokens func() []Token
	// ProtectMetrics requires a token for /metrics too.
	ProtectMetrics bool
	// Log receives changes, refused requests and errors of the HTTP server. Audit receives the
	// changes, too; nil for none.
	Log, Audit *slog.Logger
}

// Server serves the HTTP surface of one node.
type Server struct {
	registry *prometheus.Registry
	http     http.Server
	guard    *guard
	closing  context.Context // ends when Close is called
	losses   lossHistory

	mu    sync.Mutex
	node  *Node  // nil until Opened
	phase string // why the node is not ready; if empty, node.Ready decides
}

// New returns a server with its own metrics registry, which has the metrics of the Go runtime
// and the process.
func New(c Config) *Server {
	g := &guard{log: c.Log, audit: c.Audit, tokens: c.Tokens}
	closing, end := context.WithCancel(context.Background())
	s := &Server{closing: closing, registry: prometheus.NewRegistry(), guard: g, phase: "opening the data directory"}
	s.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", probe(s.live))
	mux.HandleFunc("GET /startupz", probe(s.started))
	mux.HandleFunc("GET /readyz", probe(s.ready))
	metrics := promhttp.HandlerFor(s.registry, promhttp.HandlerOpts{}).ServeHTTP
	if c.ProtectMetrics {
		serve := metrics
		metrics = g.requireRole(View, func(w http.ResponseWriter, r *http.Request, _ Token) { serve(w, r) })
	}
	mux.HandleFunc("GET /metrics", metrics)
	s.handleAPI(mux)
	mux.Handle("GET "+console.Path, console.Handler())
	mux.Handle("GET /{$}", http.RedirectHandler(console.Path, http.StatusFound))
	// Web pages in an operator's browser can reach loopback too, so block their requests.
	crossOrigin := http.NewCrossOriginProtection()
	crossOrigin.SetDenyHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		g.refuse(w, r, "web pages of other origins may change nothing here", http.StatusForbidden)
	}))
	s.http = http.Server{
		Handler:           crossOrigin.Handler(mux),
		ReadHeaderTimeout: readTimeout,
		ReadTimeout:       readTimeout,
		WriteTimeout:      writeTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		ErrorLog:          log.New(errorLog{c.Log}, "", 0),
		ConnContext:       withConn,
		ConnState:         g.conns.onStateChange,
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

// Opened sets the node, which is started now. From now on its functions answer the requests.
func (s *Server) Opened(n Node) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.node, s.phase = &n, ""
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

func (s *Server) current() (*Node, string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.node, s.phase
}

func (s *Server) live() error {
	if n, _ := s.current(); n != nil {
		return n.Live()
	}
	return nil
}

func (s *Server) started() error {
	if n, phase := s.current(); n == nil {
		return errors.New(phase)
	}
	return nil
}

func (s *Server) ready() error {
	n, phase := s.current()
	if phase != "" {
		return errors.New(phase)
	}
	return n.Ready()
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
