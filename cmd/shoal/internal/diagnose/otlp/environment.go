package otlp

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/broker/lazyregexp"
)

const (
	tracesPath = "/v1/traces"
	// grpcPort and httpPort are the customary ports of a collector.
	grpcPort, httpPort = "4317", "4318"
	defaultTimeout     = 10 * time.Second
	// maxSpans bounds the queue and a batch, whose memory is allocated at the start.
	maxSpans        = 1 << 20
	maxMilliseconds = 1<<31 - 1
)

// settings say where and how spans are sent.
type settings struct {
	endpoint *url.URL
	grpc     bool
	tls      *tls.Config // nil for an endpoint without TLS
	headers  map[string]string
	gzip     bool
	timeout  time.Duration
	batches  sdktrace.BatchSpanProcessorOptions
}

// environment reads the variables of OpenTelemetry's specification. As the specification requires,
// a value that cannot be used gets a warning and counts as missing.
//
// The library reads most of these variables too. But its messages name no variable and may show
// a secret, and some values make it fail or panic. So it gets each setting as an option.
type environment struct{ log *slog.Logger }

func getenv(name string) string { return strings.TrimSpace(os.Getenv(name)) }

// exporterVariable returns the variable for a setting of the exporter: the one for traces if it
// is set, else the one for all signals.
func exporterVariable(setting string) (name, value string) {
	if name = "OTEL_EXPORTER_OTLP_TRACES_" + setting; getenv(name) == "" {
		name = "OTEL_EXPORTER_OTLP_" + setting
	}
	return name, getenv(name)
}

// warnIgnored warns of a variable. It does not log the value, which may be a secret.
func (e environment) warnIgnored(name, why string) {
	e.log.Warn("an OpenTelemetry variable is ignored", "variable", name, "reason", why)
}

// settings returns nil if no traces are to be sent. configured is the endpoint of Shoal's
// configuration, nil for none. It wins over the variables that choose endpoint and protocol, or
// turn traces off.
func (e environment) settings(configured *url.URL) *settings {
	e.warnOfUnsupported()
	s := &settings{endpoint: configured}
	if configured == nil {
		if !e.wantsTraces() {
			return nil
		}
		s.grpc = e.wantsGRPC()
		if s.endpoint = e.endpoint(s.grpc); s.endpoint == nil {
			return nil
		}
	}
	if s.endpoint.Scheme == "https" {
		s.tls = &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: e.rootCAs(), Certificates: e.clientCertificate()}
	}
	s.headers = e.headers()
	name, _ := exporterVariable("COMPRESSION")
	s.gzip = e.oneOfEnv(name, "gzip", "none") == "gzip"
	name, _ = exporterVariable("TIMEOUT")
	s.timeout = e.duration(name, 0, defaultTimeout)
	s.batches = sdktrace.BatchSpanProcessorOptions{
		MaxQueueSize:       e.number("OTEL_BSP_MAX_QUEUE_SIZE", 1, maxSpans, sdktrace.DefaultMaxQueueSize),
		MaxExportBatchSize: e.number("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", 1, maxSpans, sdktrace.DefaultMaxExportBatchSize),
		BatchTimeout:       e.duration("OTEL_BSP_SCHEDULE_DELAY", 1, sdktrace.DefaultScheduleDelay*time.Millisecond),
		ExportTimeout:      e.duration("OTEL_BSP_EXPORT_TIMEOUT", 0, sdktrace.DefaultExportTimeout*time.Millisecond),
	}
	s.batches.MaxExportBatchSize = min(s.batches.MaxExportBatchSize, s.batches.MaxQueueSize)
	return s
}

// wantsTraces reports whether the variables name an endpoint or ask for the exporter, and do not
// turn traces off.
func (e environment) wantsTraces() bool {
	if e.oneOfEnv("OTEL_SDK_DISABLED", "true", "false") == "true" {
		return false
	}
	exporters := envList("OTEL_TRACES_EXPORTER")
	if hasUnknownWord(exporters, "otlp", "none") {
		e.log.Warn("OTEL_TRACES_EXPORTER names an exporter that is not supported: want otlp or none", "exporters", exporters)
	}
	if len(exporters) > 0 {
		return slices.Contains(exporters, "otlp")
	}
	_, endpoint := exporterVariable("ENDPOINT")
	return endpoint != ""
}

func (e environment) wantsGRPC() bool {
	name, _ := exporterVariable("PROTOCOL")
	return e.oneOfEnv(name, "http/protobuf", "grpc") == "grpc"
}

// endpoint returns the collector's URL, nil if the variable has none.
func (e environment) endpoint(grpc bool) *url.URL {
	name, value := exporterVariable("ENDPOINT")
	switch {
	case value == "" && grpc:
		value = "http://localhost:" + grpcPort
	case value == "":
		value = "http://localhost:" + httpPort
	case grpc && !strings.Contains(value, "://"):
		scheme := "https://"
		if insecure, _ := exporterVariable("INSECURE"); e.oneOfEnv(insecure, "true", "false") == "true" {
			scheme = "http://"
		}
		value = scheme + value
	}
	u, err := url.Parse(value)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || u.User != nil || u.RawQuery != "" {
		e.warnIgnored(name, "want a URL such as http://collector:4318, without user and query; no traces are sent")
		return nil
	}
	switch {
	case grpc:
		u.Path = ""
	case name == "OTEL_EXPORTER_OTLP_ENDPOINT": // the base for all signals
		u.Path = strings.TrimSuffix(u.Path, "/") + tracesPath
	}
	if !grpc && u.Port() == grpcPort {
		e.log.Warn("traces are sent over HTTP to the usual port for gRPC: set OTEL_EXPORTER_OTLP_PROTOCOL=grpc, or use port "+httpPort, "variable", name)
	}
	return u
}

// rootCAs returns the CAs that may have signed the collector's certificate, nil for the system's CAs.
func (e environment) rootCAs() *x509.CertPool {
	name, path := exporterVariable("CERTIFICATE")
	if path == "" {
		return nil
	}
	pool := x509.NewCertPool()
	text, err := filewatch.ReadText(path)
	if err == nil && !pool.AppendCertsFromPEM(text) {
		err = errors.New(path + " has no certificate in PEM")
	}
	if err != nil {
		e.warnIgnored(name, err.Error())
		return nil
	}
	return pool
}

func (e environment) clientCertificate() []tls.Certificate {
	certName, certPath := exporterVariable("CLIENT_CERTIFICATE")
	keyName, keyPath := exporterVariable("CLIENT_KEY")
	switch {
	case certPath == "" && keyPath == "":
		return nil
	case certPath == "":
		e.warnIgnored(keyName, certName+" is missing")
		return nil
	case keyPath == "":
		e.warnIgnored(certName, keyName+" is missing")
		return nil
	}
	cert, certErr := filewatch.ReadText(certPath)
	key, keyErr := filewatch.ReadText(keyPath)
	pair, err := tls.X509KeyPair(cert, key)
	if err = cmp.Or(certErr, keyErr, err); err != nil {
		e.warnIgnored(certName, err.Error())
		return nil
	}
	return []tls.Certificate{pair}
}

var headerName = lazyregexp.New("^[0-9A-Za-z!#$%&'*+.^_`|~-]+$")

// headers reads pairs of name=value with commas between them. Values may be percent-encoded.
func (e environment) headers() map[string]string {
	variable, text := exporterVariable("HEADERS")
	headers := map[string]string{}
	for i, pair := range strings.Split(text, ",") {
		if strings.TrimSpace(pair) == "" {
			continue
		}
		name, value, found := strings.Cut(pair, "=")
		name = strings.TrimSpace(name)
		value, err := url.PathUnescape(value)
		if !found || err != nil || !headerName.MatchString(name) || strings.ContainsAny(value, "\x00\r\n") {
			e.log.Warn("a header for the collector of traces is ignored: want name=value, with %25 for % and %2C for a comma", "variable", variable, "position", i+1)
			continue
		}
		headers[name] = strings.TrimSpace(value)
	}
	return headers
}

// sampler returns the sampler of OTEL_TRACES_SAMPLER, nil if there is none that can be used.
func (e environment) sampler() sdktrace.Sampler {
	kind := e.oneOfEnv("OTEL_TRACES_SAMPLER", "always_on", "always_off", "traceidratio", "parentbased_always_on", "parentbased_always_off", "parentbased_traceidratio")
	kind, followsParent := strings.CutPrefix(kind, "parentbased_")
	var root sdktrace.Sampler
	switch kind {
	case "":
		return nil
	case "always_on":
		root = sdktrace.AlwaysSample()
	case "always_off":
		root = sdktrace.NeverSample()
	default:
		share, err := strconv.ParseFloat(cmp.Or(getenv("OTEL_TRACES_SAMPLER_ARG"), "1"), 64)
		if err != nil || !(share >= 0 && share <= 1) {
			e.warnIgnored("OTEL_TRACES_SAMPLER_ARG", "want a number from 0 to 1; tracing-sample decides instead")
			return nil
		}
		root = sdktrace.TraceIDRatioBased(share)
	}
	if followsParent {
		return sdktrace.ParentBased(root)
	}
	return root
}

// unsupported matches the standard variables that have no effect. Other variables may begin with
// OTEL_ too: Kubernetes announces a service otel-collector that way.
var unsupported = lazyregexp.New(`^OTEL_(EXPORTER_(OTLP_(METRICS|LOGS|PROFILES)|ZIPKIN|JAEGER|PROMETHEUS)_.*|METRICS?_.*|LOGS_EXPORTER|LOG_LEVEL|LOGRECORD_.*|BLRP_.*|CONFIG_FILE|EXPERIMENTAL_.*|ENTITIES)$`)

func (e environment) warnOfUnsupported() {
	var names []string
	for _, pair := range os.Environ() {
		name, _, _ := strings.Cut(pair, "=")
		if unsupported.MatchString(name) && hasUnknownWord(envList(name), "none") {
			names = append(names, name)
		}
	}
	if len(names) > 0 {
		slices.Sort(names)
		e.log.Warn("these OpenTelemetry variables are not supported: only traces are sent, by OTLP; metrics are at /metrics", "variables", names)
	}
	if hasUnknownWord(envList("OTEL_PROPAGATORS"), "tracecontext", "baggage") {
		e.warnIgnored("OTEL_PROPAGATORS", "trace context is always read from the User Properties traceparent and tracestate")
	}
}

// oneOfEnv returns the value of a variable in lower case if it is one of these words, else "".
func (e environment) oneOfEnv(name string, words ...string) string {
	value := strings.ToLower(getenv(name))
	if value == "" || slices.Contains(words, value) {
		return value
	}
	e.warnIgnored(name, strconv.Quote(value)+" is not supported: want one of "+strings.Join(words, ", "))
	return ""
}

func (e environment) number(name string, least, most, fallback int) int {
	value := getenv(name)
	if value == "" {
		return fallback
	}
	n, err := strconv.Atoi(value)
	if err != nil || n < least || n > most {
		e.warnIgnored(name, "want a whole number from "+strconv.Itoa(least)+" to "+strconv.Itoa(most)+", without a unit")
		return fallback
	}
	return n
}

// duration reads a number of milliseconds, which must not be below least.
func (e environment) duration(name string, least int, fallback time.Duration) time.Duration {
	return time.Duration(e.number(name, least, maxMilliseconds, int(fallback.Milliseconds()))) * time.Millisecond
}

// envList returns the words of a variable, which has commas between them, in lower case.
func envList(name string) []string {
	return strings.FieldsFunc(strings.ToLower(getenv(name)), func(r rune) bool { return r == ',' || r == ' ' })
}

func hasUnknownWord(words []string, known ...string) bool {
	return slices.ContainsFunc(words, func(word string) bool { return !slices.Contains(known, word) })
}
