package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/peerquery"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// endpoint is one operation of the API. openapi.json describes the same one for users.
type endpoint struct {
	method, path string
	// role is the lowest role that may use the endpoint.
	role Role
	// params are the parameters that the URL may have.
	params []string
	// body and answer are the types of the JSON; body is nil if the request has none.
	body, answer reflect.Type
	// isStream means that the answer has any number of lines, each a JSON value of type answer.
	isStream bool
	serve    func(*request) (any, error)
	// download is set instead of answer and serve if the answer is a file.
	download func(*request, io.Writer) error
	fileName string // file name of the download
	// respond is set instead of answer and serve if the answer is neither JSON nor a file.
	respond func(*Server, http.ResponseWriter, *request)
	// hasLargeBody means that the body may be large and take partTimeout.
	hasLargeBody bool
	// isCompact means that the answer is not indented, which would slow an export down.
	isCompact bool
	// repeated are the parameters that may be given several times.
	repeated []string
	// admitsTenants means that the users of tenants may use the endpoint. isMounted means that it works with the names of
	// a tenant, if the login or the parameter tenant has one. See tenant.go.
	admitsTenants, isMounted bool
}

// request is a request while it is being answered.
type request struct {
	*http.Request
	token   Token
	backend *Backend
	query   Query
	guard   *guard
	// tenant is the one whose names the request and its backend have, "" for those of the cluster.
	tenant string
}

// logChange logs a request that was to change something, and its result.
func (r *request) logChange(err error, args ...any) {
	if r.tenant != "" {
		args = append([]any{"in_tenant", r.tenant}, args...)
	}
	r.guard.logChange(r.Request, r.token, err, args...)
}

// endpoints is the whole API.
var endpoints = slices.Concat(reportEndpoints(), loginEndpoints, userEndpoints, tenantEndpoints, historyEndpoints, replayEndpoints, definitionEndpoints, []endpoint{
	get("/api/v1/openapi.json", openAPIDocument).forAllLogins(),
	get("/api/v1/status", func(r *request) (report.Status, error) { return r.backend.Cluster.Status(), nil }),
	get("/api/v1/digest", func(r *request) ([]report.GroupDigest, error) { return r.backend.Cluster.Digests(), nil }).withRole(Operate),
	get("/api/v1/cluster", func(r *request) (report.Overview, error) { return r.backend.Cluster.Overview(r.Context()), nil }),
	post("/api/v1/cluster/{operation}", operate).withRole(Operate),
	get("/api/v1/nodes", nodes),
	get("/api/v1/shards", shards),
	get("/api/v1/listeners", listeners),
	get("/api/v1/can-lose", canLose, "node"),
	get("/api/v1/config", configuration, "node"),
	get("/api/v1/clients", clients, paged("client", "prefix", "user", "node", "backlog_gt")...).forTenants(),
	deleteEndpoint("/api/v1/clients", func(b *Backend) deleter { return b.Sessions.Kick }, paged("client", "prefix")...).withRole(Operate).withTenant(),
	get("/api/v1/devices", listDevices, paged("client", "prefix", "user", "node", "connected", "silent_for", "denied", "count")...).forTenants(),
	deleteEndpoint("/api/v1/devices", forgetDevices, paged("client", "prefix", "user")...).withRole(Operate).withTenant(),
	get("/api/v1/sessions", sessions, paged("client", "prefix", "user", "node", "backlog_gt", "connected", "offline_for")...).forTenants(),
	deleteEndpoint("/api/v1/sessions", func(b *Backend) deleter { return b.Sessions.DeleteSessions }, paged("client", "prefix", "user", "offline_for")...).withTenant(),
	get("/api/v1/session", session, "client").forTenants(),
	get("/api/v1/queue", showQueue, paged("client", "connector", "filter", "newer_than", "payload_bytes")...).withRole(Read).forTenants(),
	post("/api/v1/sessions/limit", limitSessions).withTenant(),
	post("/api/v1/queue/cut", cutQueue).withTenant(),
	post("/api/v1/queue/skip", skipMissing).withTenant(),
	post("/api/v1/queue/skip-oldest", skipOldest).withTenant(),
	post("/api/v1/erase", erase),
	get("/api/v1/explain", explanation, "client", "topic", "at", "time_zone").forTenants(),
	get("/api/v1/subscriptions", subscriptions, paged("client", "prefix", "filter_prefix")...).forTenants(),
	readingMetricsEndpoint.forTenants(),
	tenantMetricsEndpoint,
	get("/api/v1/topics", listTopics, "branch", "filter", "search", "sort", "limit", "readings").forTenants(),
	get("/api/v1/topic/messages", topicMessages, "topic", "cursor", "readings").withRole(Read).forTenants(),
	post("/api/v1/log-level", setLogLevel).withRole(Operate),
	stream("/api/v1/trace", trace, "client", "topic", "address", "for").withRole(Operate).withTenant(),
	post("/api/v1/bans", addBan).withRole(Operate).withTenant(),
	deleteEndpoint("/api/v1/bans", liftBans, "address", "client", "user").withRole(Operate).withTenant(),
	get("/api/v1/connectors", listConnectors),
	post("/api/v1/connectors", defineConnector(Connectors.Add)),
	get("/api/v1/connector", showConnector, "name"),
	get("/api/v1/connector/definition", showDefinition, "name").withRole(Admin),
	post("/api/v1/connector/edit", defineConnector(Connectors.Edit)),
	post("/api/v1/connector/test", testConnector).withRole(Operate),
	post("/api/v1/connector/pause", pauseConnector).withRole(Operate),
	post("/api/v1/connector/resume", resumeConnector).withRole(Operate),
	post("/api/v1/connector/skip", skipMessage).withRole(Operate),
	post("/api/v1/connector/rewind", rewindConnector),
	post("/api/v1/connector/remove", removeConnector),
	get("/api/v1/connector/set-aside", listSetAside, paged("name")...).withRole(Read),
	post("/api/v1/connector/retry", handleSetAside(Connectors.Retry)).withRole(Operate),
	post("/api/v1/connector/discard", handleSetAside(Connectors.Discard)),
	post("/api/v1/publish", publish).withRole(Operate).withTenant(),
	download("/api/v1/profile/cpu", "cpu.pprof", cpuProfile, "for"),
	download("/api/v1/profile/heap", "heap.pprof", runtimeProfile("heap")),
	download("/api/v1/profile/goroutines", "goroutines.pprof", runtimeProfile("goroutine")),
	download("/api/v1/backup", "shoal.backup", takeBackup, "histories"),
	post("/api/v1/backup/confirm", confirmBackup),
	get("/api/v1/restore", slots).withRole(Admin),
	postLarge("/api/v1/restore", restore),
	get("/api/v1/retained", retained, paged("filter", "all", "older_than")...).forTenants(),
	get("/api/v1/retained/message", retainedMessage, "topic", "readings").withRole(Read).forTenants(),
	post("/api/v1/retained/previews", retainedPreviews).withRole(Read).forTenants(),
	deleteEndpoint("/api/v1/retained", func(b *Backend) deleter { return b.Messages.ClearRetained }, paged("filter")...).withRole(Operate).withTenant(),
})

// withRole returns the endpoint with another role.
func (e endpoint) withRole(r Role) endpoint {
	e.role = r
	return e
}

// withMany returns the endpoint with parameters that may be repeated. They are not in Query.
func (e endpoint) withMany(params ...string) endpoint {
	e.repeated = params
	return e
}

// compact returns the endpoint with isCompact.
func (e endpoint) compact() endpoint {
	e.isCompact = true
	return e
}

// paged adds the parameters of lists that have pages.
func paged(selects ...string) []string { return append(selects, "cursor", "limit") }

// get makes an endpoint that changes nothing. Everybody who may use the API may use it.
func get[T any](path string, answer func(*request) (T, error), params ...string) endpoint {
	return endpoint{
		method: http.MethodGet, path: path, role: View, params: params, answer: reflect.TypeFor[T](),
		serve: func(r *request) (any, error) { return answer(r) },
	}
}

// post makes an endpoint for requests with a body of type B, and the role Admin.
func post[B, T any](path string, answer func(*request, B) (T, error)) endpoint {
	return postWithLimit(path, maxBodyBytes, answer)
}

// postLarge makes an endpoint like post, for bodies of up to maxPartBytes.
func postLarge[B, T any](path string, answer func(*request, B) (T, error)) endpoint {
	return postWithLimit(path, maxPartBytes, answer).withLargeBody()
}

// withLargeBody returns the endpoint with more time for its body.
func (e endpoint) withLargeBody() endpoint {
	e.hasLargeBody = true
	return e
}

func postWithLimit[B, T any](path string, maxBytes int64, answer func(*request, B) (T, error)) endpoint {
	return endpoint{method: http.MethodPost, path: path, role: Admin, body: reflect.TypeFor[B](), answer: reflect.TypeFor[T](), serve: func(r *request) (any, error) {
		var body B
		if err := r.decodeBody(&body, maxBytes); err != nil {
			return nil, err
		}
		return answer(r, body)
	}}
}

// deleter deletes the entries of the page that a Query selects.
type deleter = func(context.Context, Query) (types.Deleted, error)

// deleteEndpoint makes an endpoint, with the role Admin, that deletes what GET lists with the same
// parameters. At least one parameter must be given, apart from cursor and limit.
func deleteEndpoint(path string, how func(*Backend) deleter, params ...string) endpoint {
	selects := slices.DeleteFunc(slices.Clone(params), func(name string) bool { return name == "cursor" || name == "limit" })
	return endpoint{method: http.MethodDelete, path: path, role: Admin, params: params, answer: reflect.TypeFor[types.Deleted](), serve: func(r *request) (any, error) {
		q := r.query
		if q.Client == "" && q.Prefix == "" && q.Filter == "" && q.Address == "" && q.User == "" && q.OfflineFor == 0 {
			return nil, &Refusal{http.StatusBadRequest, "nothing selected to delete: want " + strings.Join(selects, " or ")}
		}
		d, err := how(r.backend)(r.Context(), q)
		args := []any{"deleted", len(d.Items)}
		for _, name := range slices.Sorted(maps.Keys(r.URL.Query())) {
			args = append(args, name, r.URL.Query().Get(name))
		}
		r.logChange(err, args...)
		return d, err
	}}
}

// Refusal is an error that the request has caused. All other errors mean that the cluster
// cannot answer at the moment.
type Refusal struct {
	Status int // HTTP status
	// Reason says what is wrong. If that is the value of a parameter, it begins with the parameter's
	// name: the commands replace this by the name of their flag.
	Reason string
}

func (r *Refusal) Error() string { return r.Reason }

// refusalOf returns nil unless the request has caused an error.
func refusalOf(err error) *Refusal {
	if refused, ok := errors.AsType[*directory.Refused](err); ok {
		return &Refusal{http.StatusConflict, refused.Reason}
	}
	switch {
	case errors.Is(err, report.ErrCursor):
		return &Refusal{http.StatusBadRequest, err.Error()}
	case errors.Is(err, report.ErrQueueChanged):
		return &Refusal{http.StatusConflict, err.Error()}
	case errors.Is(err, report.ErrNoNode), errors.Is(err, peerquery.ErrNoBan):
		return &Refusal{http.StatusNotFound, err.Error()}
	}
	refusal, _ := errors.AsType[*Refusal](err)
	return refusal
}

// answerTimeout is shorter than writeTimeout, so that the client gets the error.
const answerTimeout = 18 * time.Second

// handler returns the HTTP handler of an endpoint.
func (s *Server) handler(e *endpoint) func(http.ResponseWriter, *http.Request, Token) {
	return func(w http.ResponseWriter, r *http.Request, by Token) {
		backend, phase := s.current()
		if backend == nil {
			writeProblem(w, phase, http.StatusServiceUnavailable)
			return
		}
		q, err := e.parseQuery(r.URL.RawQuery)
		if err != nil {
			writeProblem(w, err.Error(), http.StatusBadRequest)
			return
		}
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		defer context.AfterFunc(s.closing, cancel)() // the node closes before the server, and then cannot answer
		r = r.WithContext(ctx)
		req := &request{Request: r, token: by, backend: backend, query: q, guard: s.guard}
		if err := req.enterTenant(e); err != nil {
			writeError(w, by, err)
			return
		}
		if e.download != nil {
			sendFile(w, req, e.fileName, e.download)
			return
		}
		if e.respond != nil {
			e.respond(s, w, req)
			return
		}
		timeout := answerTimeout
		if e.hasLargeBody {
			timeout = partTimeout
			control, end := http.NewResponseController(w), time.Now().Add(partTimeout)
			_ = errors.Join(control.SetReadDeadline(end), control.SetWriteDeadline(end.Add(writeTimeout)))
		}
		limited, end := context.WithTimeout(ctx, timeout)
		defer end()
		req.Request = r.WithContext(limited)
		answer, err := e.serve(req)
		switch {
		case err != nil:
			writeError(w, by, err)
		case e.isStream:
			sendStream(s.closing, s.guard, e.role, w, r, answer.(eventStream))
		case e.isCompact:
			writeEncoded(w, answer, json.Marshal)
		default:
			writeJSON(w, answer)
		}
	}
}

func writeError(w http.ResponseWriter, to Token, err error) {
	switch refusal := refusalOf(err); {
	case refusal != nil:
		if refusal.Status == http.StatusUnauthorized {
			w.Header().Set("WWW-Authenticate", "Bearer")
		}
		writeProblem(w, refusal.Reason, refusal.Status)
	case to.namespace != nil:
		writeProblem(w, errUnavailable.Error(), http.StatusServiceUnavailable)
	default:
		writeProblem(w, peerquery.WithoutRPC(err.Error()), http.StatusServiceUnavailable)
	}
}

// handleAPI adds the API to mux. Requests that no endpoint answers get a Problem, too.
func (s *Server) handleAPI(mux *http.ServeMux) {
	methods := map[string][]string{}
	for _, e := range endpoints {
		mux.HandleFunc(e.method+" "+e.path, s.guard.requireRole(e.role, e.admitsTenants, s.handler(&e)))
		methods[e.path] = append(methods[e.path], e.method)
	}
	for path, known := range methods {
		mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Allow", strings.Join(known, ", "))
			writeProblem(w, fmt.Sprintf("method %s is not allowed here: want %s", r.Method, strings.Join(known, " or ")), http.StatusMethodNotAllowed)
		})
	}
	mux.HandleFunc("/api/", func(w http.ResponseWriter, r *http.Request) {
		writeProblem(w, "the API has no "+r.URL.Path+": /api/v1/openapi.json describes what it has", http.StatusNotFound)
	})
}

func writeJSON(w http.ResponseWriter, v any) {
	writeEncoded(w, v, func(v any) ([]byte, error) { return json.MarshalIndent(v, "", "  ") })
}

func writeEncoded(w http.ResponseWriter, v any, encode func(any) ([]byte, error)) {
	body, err := encode(v)
	if err != nil {
		writeProblem(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Write(append(body, '\n')) // if the write fails, the client has gone
}
