package webhook

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/credential"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

const (
	// answerTimeout bounds the wait for the body of an answer whose status says all.
	answerTimeout = 2 * time.Second
	// maxRetryAfter keeps one wrong answer from stopping a connector for days.
	maxRetryAfter = 5 * time.Minute
	// maxAnswerBytes is how much of an answer is read. A longer one costs the connection.
	maxAnswerBytes = 64 << 10
	// smallBodyBytes fit into the buffers of a socket, so their progress cannot be seen.
	smallBodyBytes = 32 << 10
)

// client posts to one URL, with the secrets that the files had when it was made.
type client struct {
	url       *url.URL
	headers   http.Header
	keys      [][]byte
	transport *http.Transport
	secrets   target.Secrets
	timeout   time.Duration
	// emptyAnswer is how the server has refused a request without lines. hasDelivered: it has taken some.
	emptyAnswer  atomic.Pointer[[]byte]
	hasDelivered atomic.Bool
}

// CheckFiles implements target.FileChecker.
func (e *endpoint) CheckFiles() error {
	_, err := e.config.newClient()
	return err
}

func (c *Config) newClient() (*client, error) {
	text, origin := c.URL, "url"
	var err error
	if c.URLFile != "" {
		if text, err = c.Stored.ReadURL(c.URLFile); err != nil {
			return nil, fmt.Errorf("url-file: %w", err)
		}
		origin = "url-file: " + c.URLFile
	}
	cl := &client{headers: http.Header{}, timeout: time.Duration(c.TimeoutSeconds) * time.Second}
	if cl.url, err = c.parseURL(text); err != nil {
		return nil, fmt.Errorf("%s: %w", origin, err)
	}
	if c.HeadersFile != "" {
		if cl.headers, err = readHeaders(c.Stored, c.HeadersFile); err != nil {
			return nil, fmt.Errorf("headers-file: %w", err)
		}
	}
	if password, _ := cl.url.User.Password(); cl.url.User != nil && cl.headers.Get("Authorization") == "" {
		(&http.Request{Header: cl.headers}).SetBasicAuth(cl.url.User.Username(), password)
	}
	if c.SecretFile != "" {
		if cl.keys, err = readKeys(c.Stored, c.SecretFile); err != nil {
			return nil, fmt.Errorf("secret-file: %w", err)
		}
	}
	config, err := c.TLS.Load(c.Stored)
	if err != nil {
		return nil, err
	}
	cl.transport = &http.Transport{
		TLSClientConfig: config, ForceAttemptHTTP2: true, Proxy: http.ProxyFromEnvironment,
		IdleConnTimeout: time.Minute, MaxResponseHeaderBytes: maxAnswerBytes, MaxIdleConnsPerHost: c.Parallel,
		// The transport goes on connecting after its request has ended.
		DialContext: (&net.Dialer{Timeout: cl.timeout}).DialContext, TLSHandshakeTimeout: cl.timeout,
	}
	cl.secrets = secretsOf(cl.url, c.URLFile != "", cl.headers)
	return cl, nil
}

var headerLine = lazyregexp.New("^([-\\w!#$%&'*+.^`|~]+)\\s*:\\s*(.*)$")

func readHeaders(from *credential.Stored, path string) (http.Header, error) {
	headers := http.Header{}
	return headers, from.EachLine(path, func(line string) error {
		m := headerLine.FindStringSubmatch(line)
		if m == nil {
			return errors.New(`want lines "Name: value"`)
		}
		headers.Add(m[1], m[2])
		return nil
	})
}

// refusal is an answer that blames the request's messages.
type refusal struct {
	answer, status string
	body           []byte // with any secrets that the server quotes
}

func (r *refusal) Error() string { return r.answer }

// wrongURL matches answers with the status 400 that every message would get: those of Go and nginx to
// http in place of https, and that of InfluxDB. It is anchored, because an answer may quote a payload.
var wrongURL = lazyregexp.New(`^(Client sent an HTTP request to an HTTPS server|` +
	`<html>\s*<head><title>400 The plain HTTP request was sent to HTTPS port|\{"error":"database is required"\})`)

// flowing is the body of a request. Each read postpones the request's deadline.
type flowing struct {
	io.Reader
	deadline *target.Deadline
}

func (f flowing) Read(p []byte) (int, error) {
	n, err := f.Reader.Read(p)
	f.deadline.Moved(n)
	return n, err
}

// post sends one request. Errors name only the host, because the rest of the URL may be a secret. codes may be nil.
func (cl *client) post(ctx context.Context, id string, headers http.Header, body []byte, codes *target.Codes) error {
	ctx, deadline := target.WithDeadline(ctx, cl.timeout)
	defer deadline.Stop()
	var isConnected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { isConnected.Store(false) },
		GotConn: func(httptrace.GotConnInfo) {
			isConnected.Store(true)
			deadline.Moved(min(len(body), smallBodyBytes))
		},
	})
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, cl.url.String(), bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("post to %s: the URL is invalid", cl.url.Host)
	}
	if len(body) > smallBodyBytes {
		request.Body = io.NopCloser(flowing{request.Body, deadline})
	}
	request.Header = headers
	headers.Set("User-Agent", "shoal")
	maps.Copy(headers, cl.headers)
	request.Host = cl.headers.Get("Host")
	sign(headers, cl.keys, id, time.Now(), body)
	// This sends nothing. It lets the transport repeat the request if an idle connection was closed.
	if _, isSet := headers["Idempotency-Key"]; !isSet {
		headers["Idempotency-Key"] = nil
	}
	response, err := cl.transport.RoundTrip(request) // follows no redirect
	if err != nil {
		if ctx.Err() == nil && !isFaultOfConnection(err) { // such errors quote what the server has sent
			return target.WithQuote(fmt.Errorf("post to %s: no valid answer", cl.url.Host), excerpt(err.Error(), cl.secrets))
		}
		// With TLS 1.3, the alert about a client certificate comes after the handshake.
		op, ok := errors.AsType[*net.OpError](err)
		isAlert := ok && op.Op == "remote error"
		return &target.Failure{IsSuspect: isConnected.Load() && !isAlert, Err: fmt.Errorf("post to %s: %w", cl.url.Host, cmp.Or(context.Cause(ctx), err))}
	}
	defer response.Body.Close()
	wait := answerTimeout
	if slices.Contains(faultsOfMessage, response.StatusCode) { // the body may name a wrong URL or type
		wait = cl.timeout
	}
	deadline.Moved(0)
	defer time.AfterFunc(wait, deadline.Stop).Stop()
	text, _ := io.ReadAll(io.LimitReader(response.Body, maxAnswerBytes))
	verdict := codes.Lookup(strconv.Itoa(response.StatusCode))
	if response.StatusCode/100 == 2 || verdict == target.Delivered {
		return nil
	}
	return target.WithQuote(cl.errorOf(response, text, verdict), excerpt(string(text), cl.secrets))
}

func isFaultOfConnection(err error) bool {
	return errors.As(err, new(*net.OpError)) || errors.As(err, new(*tls.CertificateVerificationError)) ||
		errors.As(err, new(tls.RecordHeaderError)) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// errorOf returns the error for an answer that is no success. It has none of the server's words.
func (cl *client) errorOf(response *http.Response, body []byte, verdict target.Verdict) error {
	status := response.StatusCode
	answer := strings.TrimSpace(fmt.Sprintf("%s answers %d %s", cl.url.Host, status, http.StatusText(status)))
	if status/100 == 3 {
		answer += "; Shoal follows no redirect, so set the final URL"
	}
	switch wait := retryAfter(response.Header.Get("Retry-After"), time.Now()); {
	case status == http.StatusBadRequest && wrongURL.Match(body):
		return errors.New(answer + "; correct the URL")
	case verdict == target.SetAside, verdict == target.Unlisted && slices.Contains(faultsOfMessage, status):
		return &refusal{answer, strconv.Itoa(status), body}
	case wait > 0:
		return &target.RetryAfter{Wait: wait, Err: errors.New(answer)}
	}
	return &target.Failure{IsSuspect: status/100 != 3 && !slices.Contains(faultsOfServer, status), Err: errors.New(answer)}
}

// Any other status may be the fault of either.
var (
	faultsOfMessage = []int{http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity}
	faultsOfServer  = []int{
		http.StatusUnauthorized, http.StatusMethodNotAllowed, http.StatusProxyAuthRequired, http.StatusTooManyRequests,
		http.StatusBadGateway, http.StatusServiceUnavailable,
	}
)

// retryAfter reads the header Retry-After, which has seconds or a date.
func retryAfter(header string, now time.Time) time.Duration {
	if seconds, err := strconv.ParseUint(header, 10, 31); err == nil || errors.Is(err, strconv.ErrRange) {
		return min(time.Duration(seconds)*time.Second, maxRetryAfter)
	}
	if date, err := http.ParseTime(header); err == nil {
		return min(max(date.Sub(now), 0), maxRetryAfter)
	}
	return 0
}

// dial connects to the server and completes TLS, without a request. With a proxy, it only connects to that.
func (cl *client) dial(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, cl.timeout)
	defer cancel()
	proxy, err := cl.transport.Proxy(&http.Request{URL: cl.url})
	if err != nil {
		return errors.New("the variable HTTPS_PROXY or HTTP_PROXY is invalid")
	}
	to, dial := cmp.Or(proxy, cl.url), new(net.Dialer).DialContext
	if proxy == nil && to.Scheme == "https" {
		dial = (&tls.Dialer{Config: cl.transport.TLSClientConfig}).DialContext
	}
	port := cmp.Or(to.Port(), map[string]string{"http": "80", "https": "443"}[to.Scheme], "1080")
	conn, err := dial(ctx, "tcp", net.JoinHostPort(to.Hostname(), port))
	if err != nil {
		return fmt.Errorf("connect to %s: %w", to.Host, err)
	}
	conn.Close()
	return nil
}
