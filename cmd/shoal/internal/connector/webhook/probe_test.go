package webhook

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

// startRefusing returns the URL of a server that answers with 400 and the result of refuse, unless that is empty.
func startRefusing(t *testing.T, refuse func(body string) string) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if answer := refuse(string(body)); answer != "" {
			http.Error(w, answer, http.StatusBadRequest)
		}
	}))
	t.Cleanup(server.Close)
	return server.URL + "/api/v2/write?bucket=b"
}

// TestWrongURLBlamesNoMessage has the answers of InfluxDB 2 and 3, and one that names no cause.
func TestWrongURLBlamesNoMessage(t *testing.T) {
	for answer, want := range map[string]string{
		`{"code":"invalid","message":"Please provide either orgID or org"}`: "parameter org is missing",
		`{"code":"invalid","message":"id must have a length of 16 bytes"}`:  "correct the URL",
		"serde error: missing field `bucket`":                               "parameter bucket is missing",
		"no":                                                                "",
	} {
		to := newTarget(t, Config{URL: startRefusing(t, func(string) string { return answer }), Format: "line"})
		if want == "" {
			tt.WantError(t, tt.Open(t, to, tt.Source).Write(t.Context(), tt.Numbered(1, 20)), "correct the URL")
			continue
		}
		_, err := to.Open(t.Context(), tt.Source)
		if tt.WantError(t, err, want); !strings.Contains(to.Check(t.Context()).Error(), want) { // add shows no quote
			t.Errorf("Check does not say %q", want)
		}
	}
}

func TestServerMayObjectToNoLines(t *testing.T) {
	for _, answer := range []string{`{"code":"invalid","message":"writing requires points"}`, "incoming write was empty", "see www.w3.org for /write?db=a", "bad line"} {
		w := open(t, Config{Format: "line", URL: startRefusing(t, func(body string) string {
			switch {
			case body == "":
				return answer
			case strings.Contains(body, "bad"):
				return "bad line"
			}
			return ""
		})})
		tt.Deliver(t, w, tt.Numbered(1, 1))
		tt.Must(t, w.(target.Pinger).Ping(t.Context()))
		tt.WantRejected(t, tt.Deliver(t, w, tt.Messages(2, "bad", "3")), map[uint64]string{2: "bad line"})
	}
}

func TestPasswordOfBasicAuthenticationIsMasked(t *testing.T) {
	url := startRefusing(t, func(string) string { return "wrong password " + tt.Password })
	w := open(t, Config{URL: url, HeadersFile: tt.File(t, "Authorization: Basic c2hvYWw6aHVudGVyMg==")})
	tt.WantRejected(t, tt.Deliver(t, w, tt.Numbered(1, 1)), map[uint64]string{1: "wrong password ***"})
}
