package otlp

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	collectorpb "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// setVariables replaces all variables of OpenTelemetry by pairs such as SERVICE_NAME=x, with blanks
// between them. @ stands for EXPORTER_OTLP_.
func setVariables(t *testing.T, pairs string) {
	for _, pair := range os.Environ() {
		if name, _, _ := strings.Cut(pair, "="); strings.HasPrefix(name, "OTEL_") {
			t.Setenv(name, "")
		}
	}
	for pair := range strings.FieldsSeq(pairs) {
		name, value, _ := strings.Cut(pair, "=")
		t.Setenv("OTEL_"+strings.Replace(name, "@", "EXPORTER_OTLP_", 1), value)
	}
}

// TestVariablesChooseCollector only reads the variables: it connects to nothing.
func TestVariablesChooseCollector(t *testing.T) {
	const on = "@ENDPOINT=http://c:4318 "
	for _, c := range []struct{ own, variables, want, warning string }{
		{"", "", "", ""},
		{"", "SERVICE_NAME=x COLLECTOR_SERVICE_HOST=c METRICS_EXPORTER=none", "", ""},
		{"", on, "http://c:4318/v1/traces", ""},
		{"", "@ENDPOINT=https://c/otlp/", "https://c/otlp/v1/traces", ""},
		{"", on + "@TRACES_ENDPOINT=http://d/in", "http://d/in", ""},
		{"", "@TRACES_ENDPOINT=http://d", "http://d", ""},
		{"", on + "@TRACES_ENDPOINT=", "http://c:4318/v1/traces", ""},
		{"", "TRACES_EXPORTER=otlp", "http://localhost:4318/v1/traces", ""},
		{"", "TRACES_EXPORTER=otlp @PROTOCOL=grpc", "grpc http://localhost:4317", ""},
		{"", "@ENDPOINT=c:4317 @PROTOCOL=grpc", "grpc https://c:4317", ""},
		{"", "@ENDPOINT=c:4317 @PROTOCOL=GRPC @INSECURE=True", "grpc http://c:4317", ""},
		{"", on + "@PROTOCOL=grpc @TRACES_PROTOCOL=http/protobuf", "http://c:4318/v1/traces", ""},
		{"", on + "@PROTOCOL=http/json", "http://c:4318/v1/traces", "OTEL_EXPORTER_OTLP_PROTOCOL"},
		{"", "@ENDPOINT=http://c:4317", "http://c:4317/v1/traces", "PROTOCOL=grpc"},
		{"", "@ENDPOINT=c:4318", "", "OTEL_EXPORTER_OTLP_ENDPOINT"},
		{"", "@TRACES_ENDPOINT=http://me:hush@c", "", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"},
		{"", on + "SDK_DISABLED=TRUE", "", ""},
		{"", on + "SDK_DISABLED=1", "http://c:4318/v1/traces", "OTEL_SDK_DISABLED"},
		{"", on + "TRACES_EXPORTER=none", "", ""},
		{"", on + "TRACES_EXPORTER=zipkin", "", "zipkin"},
		{"", on + "TRACES_EXPORTER=console,otlp", "http://c:4318/v1/traces", "console"},
		{"", "METRICS_EXPORTER=otlp @LOGS_HEADERS=a=hush", "", "[OTEL_EXPORTER_OTLP_LOGS_HEADERS OTEL_METRICS_EXPORTER]"},
		{"", "PROPAGATORS=tracecontext,b3", "", "OTEL_PROPAGATORS"},
		{"http://own/v1/traces", on + "@PROTOCOL=grpc SDK_DISABLED=true TRACES_EXPORTER=none", "http://own/v1/traces", ""},
	} {
		setVariables(t, c.variables)
		var own *url.URL
		if c.own != "" {
			own, _ = url.Parse(c.own)
		}
		var log bytes.Buffer
		got := ""
		if s := (environment{slog.New(slog.NewTextHandler(&log, nil))}).settings(own); s != nil {
			if got = s.endpoint.String(); s.grpc {
				got = "grpc " + got
			}
		}
		if said := log.String(); got != c.want || !strings.Contains(said, c.warning) || c.warning == "" && said != "" || strings.Contains(said, "hush") {
			t.Errorf("%s: got %q, want %q and the warning %q in\n%s", c.variables, got, c.want, c.warning, said)
		}
	}
}

func TestSamplerVariables(t *testing.T) {
	const own = "ParentBased{root:TraceIDRatioBased{0.01}}"
	for _, c := range []struct {
		variables       string
		isDefault, warn bool
		want            string
	}{
		{"", true, false, own},
		{"TRACES_SAMPLER=always_on", false, false, own},
		{"TRACES_SAMPLER=always_on", true, false, "AlwaysOnSampler"},
		{"TRACES_SAMPLER=parentbased_always_off", true, false, "ParentBased{root:AlwaysOffSampler}"},
		{"TRACES_SAMPLER=traceidratio TRACES_SAMPLER_ARG=0.5", true, false, "TraceIDRatioBased{0.5}"},
		{"TRACES_SAMPLER=traceidratio TRACES_SAMPLER_ARG=NaN", true, true, own},
		{"TRACES_SAMPLER=traceidratio TRACES_SAMPLER_ARG=5%", true, true, own},
		{"TRACES_SAMPLER=jaeger_remote", true, true, own},
	} {
		setVariables(t, c.variables)
		var log bytes.Buffer
		config := Config{Sample: 0.01, SampleIsDefault: c.isDefault}
		if got := samplerName(config.sampler(environment{slog.New(slog.NewTextHandler(&log, nil))})); got != c.want || strings.Contains(log.String(), "OTEL_TRACES_SAMPLER") != c.warn {
			t.Errorf("%s: got %s, want %s\n%s", c.variables, got, c.want, &log)
		}
	}
}

// receiver is a collector for HTTP and gRPC on one port. It describes the requests that it gets.
type receiver struct {
	collectorpb.UnimplementedTraceServiceServer
	*httptest.Server
	mu  sync.Mutex
	got strings.Builder
}

// newReceiver starts a collector. With TLS it wants a certificate of its clients.
func newReceiver(t *testing.T, withTLS bool) *receiver {
	c, calls := &receiver{}, grpc.NewServer()
	collectorpb.RegisterTraceServiceServer(calls, c)
	c.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c.note(r.URL.Path, "key="+r.Header.Get("Api-Key"), "encoding="+r.Header.Get("Content-Encoding")+r.Header.Get("Grpc-Encoding"))
		if strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc") {
			calls.ServeHTTP(w, r)
			return
		}
		var in io.Reader = r.Body
		if r.Header.Get("Content-Encoding") == "gzip" {
			in, _ = gzip.NewReader(in)
		}
		body, _ := io.ReadAll(in)
		var request collectorpb.ExportTraceServiceRequest
		if err := proto.Unmarshal(body, &request); err != nil {
			t.Error(err)
		}
		c.Export(r.Context(), &request)
	}))
	if withTLS {
		c.EnableHTTP2, c.TLS = true, &tls.Config{ClientAuth: tls.RequireAnyClientCert}
		c.StartTLS()
	} else {
		c.Config.Protocols = new(http.Protocols)
		c.Config.Protocols.SetHTTP1(true)
		c.Config.Protocols.SetUnencryptedHTTP2(true)
		c.Start()
	}
	t.Cleanup(c.Close)
	return c
}

func (c *receiver) note(words ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fmt.Fprintln(&c.got, words...)
}

func (c *receiver) Export(_ context.Context, r *collectorpb.ExportTraceServiceRequest) (*collectorpb.ExportTraceServiceResponse, error) {
	for _, of := range r.ResourceSpans {
		for _, a := range of.Resource.Attributes {
			c.note(a.Key + "=" + a.Value.GetStringValue())
		}
		c.note("span=" + of.ScopeSpans[0].Spans[0].Name)
	}
	return &collectorpb.ExportTraceServiceResponse{}, nil
}

// expectSpan sends a span as the variables say, checks what arrives, and returns the log.
func (c *receiver) expectSpan(t *testing.T, variables string, want ...string) string {
	t.Helper()
	setVariables(t, "@ENDPOINT="+c.URL+" "+variables)
	var log bytes.Buffer
	tracer, err := Open(Config{Sample: 1, SampleIsDefault: true, Log: slog.New(slog.NewTextHandler(&log, nil))})
	if tracer == nil {
		t.Fatalf("%s: no tracer: %v\n%s", variables, err, &log)
	}
	_, span := tracer.tracer.Start(t.Context(), "one")
	span.End()
	_ = tracer.provider.ForceFlush(t.Context()) // Close would not wait for a slow machine
	tracer.Close()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, text := range append(want, "span=one") {
		if !strings.Contains(c.got.String(), text) {
			t.Errorf("%s: the collector lacks %q in\n%s%s", variables, text, &c.got, &log)
		}
	}
	c.got.Reset()
	return log.String()
}

func TestVariablesReachCollector(t *testing.T) {
	plain, secure := newReceiver(t, false), newReceiver(t, true)
	key, err := x509.MarshalPKCS8PrivateKey(secure.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "both.pem")
	text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	for protocol, path := range map[string]string{"http/protobuf": "/v1/traces", "grpc": "TraceService/Export"} {
		for _, c := range []*receiver{plain, secure} { // the library refuses certificates for http://
			log := c.expectSpan(t, "@PROTOCOL="+protocol+" @HEADERS=api-key=other @TRACES_HEADERS=a=b,api-key=x%20y== @COMPRESSION=gzip @TIMEOUT=0 "+
				"SERVICE_NAME=mqtt RESOURCE_ATTRIBUTES=service.name=other,site=north @CERTIFICATE="+file+" @TRACES_CLIENT_CERTIFICATE="+file+" @CLIENT_KEY="+file,
				path+" key=x y== encoding=gzip", "service.name=mqtt", "site=north")
			if strings.Contains(log, "WARN") || !strings.Contains(log, `"sending traces" endpoint=`+c.URL) {
				t.Errorf("%s: the log says\n%s", protocol, log)
			}
		}
	}
}

// TestBadVariables: each gets a warning, and traces are sent as without it.
func TestBadVariables(t *testing.T) {
	c := newReceiver(t, false)
	for _, variable := range []string{
		"@PROTOCOL=http/json", "@TIMEOUT=10s", "@TRACES_TIMEOUT=-1", "@COMPRESSION=zstd", "@HEADERS=hush", "@HEADERS=a=hush%", "@HEADERS=a=hush%0A", "RESOURCE_ATTRIBUTES=x",
		"BSP_MAX_QUEUE_SIZE=-1", "BSP_MAX_QUEUE_SIZE=99999999999", "BSP_MAX_EXPORT_BATCH_SIZE=-1", "BSP_SCHEDULE_DELAY=0", "BSP_EXPORT_TIMEOUT=x", "TRACES_SAMPLER=xray",
	} {
		name, _, _ := strings.Cut(strings.Replace(variable, "@", "EXPORTER_OTLP_", 1), "=")
		if log := c.expectSpan(t, variable); strings.Count(log, "WARN") != 1 || !strings.Contains(log, "OTEL_"+name) || strings.Contains(log, "hush") {
			t.Errorf("%s: the log says\n%s", variable, log)
		}
	}
	missing := filepath.Join(t.TempDir(), "missing")
	for _, variables := range []string{"@CERTIFICATE=" + missing, "@CERTIFICATE=environment.go", "@CLIENT_KEY=" + missing, "@CLIENT_CERTIFICATE=" + missing + " @CLIENT_KEY=" + missing} {
		setVariables(t, "@ENDPOINT=https://c "+variables)
		var log bytes.Buffer
		if s := (environment{slog.New(slog.NewTextHandler(&log, nil))}).settings(nil); s == nil || strings.Count(log.String(), "WARN") != 1 {
			t.Errorf("%s: the log says\n%s", variables, &log)
		}
	}
}
