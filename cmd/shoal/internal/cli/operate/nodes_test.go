package operate

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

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

// TestChangeWaitsForAReadyNode: the commands of the README work if they are pasted together with the start of the nodes.
func TestChangeWaitsForAReadyNode(t *testing.T) {
	var probes, changes atomic.Int32
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/readyz" {
			changes.Add(1)
		} else {
			probes.Add(1)
		}
		if probes.Load() < 5 {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		fmt.Fprint(w, "{}")
	}))
	defer node.Close()
	cmd, said := &cobra.Command{}, new(strings.Builder)
	cmd.SetErr(said)
	a := apiFlags(cmd)
	a.addr, a.addrVariable, a.pollInterval = node.URL+","+node.URL, "SHOAL_API_ADDR", time.Millisecond
	if err := a.call(t.Context(), "user add", http.MethodPost, "/api/v1/users", nil, &struct{}{}); err != nil || changes.Load() != 1 {
		t.Errorf("%d changes were sent: %v", changes.Load(), err)
	}
	if strings.Count(said.String(), "waiting") != 1 {
		t.Errorf("the command said %q", said)
	}
}
