package kube

import (
	"crypto/tls"
	"errors"
	"io"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// scriptedAPI gives one answer after the other, and the last for ever. Each is a status or an error.
type scriptedAPI []any

func (s *scriptedAPI) RoundTrip(*http.Request) (*http.Response, error) {
	next := (*s)[0]
	if len(*s) > 1 {
		*s = (*s)[1:]
	}
	if err, is := next.(error); is {
		return nil, err
	}
	return &http.Response{StatusCode: next.(int), Body: io.NopCloser(strings.NewReader("{}"))}, nil
}

// TestJobRetriesWhatCanPass: a request is repeated until the deadline, unless its answer will stay the same.
func TestJobRetriesWhatCanPass(t *testing.T) {
	untrusted := &tls.CertificateVerificationError{Err: errors.New("unknown authority")}
	for _, c := range []struct {
		wasAdmitted bool
		answers     scriptedAPI
		code        int
		seconds     time.Duration
	}{
		{false, scriptedAPI{syscall.ECONNREFUSED, io.EOF, 200}, 200, 2},
		{true, scriptedAPI{429, 503, 500, 504, 200}, 200, 4},
		{false, scriptedAPI{401, 403, 200}, 200, 2},
		{true, scriptedAPI{401, 200}, 401, 0},
		{true, scriptedAPI{403, 200}, 403, 0},
		{false, scriptedAPI{404, 200}, 404, 0},
		{false, scriptedAPI{409, 200}, 409, 0},
		{false, scriptedAPI{untrusted, 200}, 0, 0},
		{false, scriptedAPI{503}, 503, 60},
	} {
		synctest.Test(t, func(t *testing.T) {
			begin, answers := time.Now(), c.answers
			k := &kubernetes{base: "https://api", client: &http.Client{Transport: &answers}, deadline: begin.Add(time.Minute), out: io.Discard}
			if c.wasAdmitted {
				answers = append(scriptedAPI{200}, answers...)
				_, err := k.call(t.Context(), http.MethodGet, "/", nil, nil)
				must(err)
			}
			code, err := k.call(t.Context(), http.MethodGet, "/", nil, nil)
			if code != c.code || (err == nil) != (code == 200) || time.Since(begin) != c.seconds*time.Second {
				t.Errorf("%+v: %d, %v after %v", c, code, err, time.Since(begin))
			}
		})
	}
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
