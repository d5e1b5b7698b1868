package operate

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// TestListOfNodes: a command asks the best node of a list, and chooses again when that one is gone.
func TestListOfNodes(t *testing.T) {
	node := func(name string, readiness int) *httptest.Server {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/readyz" {
				w.WriteHeader(readiness)
			}
			fmt.Fprintf(w, `{"node": %q}`, name)
		}))
		t.Cleanup(s.Close)
		return s
	}
	dead := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer dead.Close()
	unready, ready := node("unready", http.StatusServiceUnavailable), node("ready", http.StatusOK)
	a := apiFlags(&cobra.Command{})
	a.addr, a.addrVariable = dead.URL+","+unready.URL+", "+ready.URL, "SHOAL_API_ADDR"
	if s, err := a.status(t.Context()); err != nil || s.Node != "ready" {
		t.Errorf("asked %q: %v", s.Node, err)
	}
	ready.Close()
	if _, err := a.status(t.Context()); err == nil {
		t.Error("a request that got no answer was sent again")
	}
	if s, err := a.status(t.Context()); err != nil || s.Node != "unready" {
		t.Errorf("without a ready node, asked %q: %v", s.Node, err)
	}

	a = apiFlags(&cobra.Command{})
	a.addr, a.addrVariable = dead.URL+",b", "SHOAL_API_ADDR"
	if _, err := a.status(t.Context()); err == nil || !strings.Contains(err.Error(), "want host:port") {
		t.Errorf("a list with a wrong address: %v", err)
	}
}
