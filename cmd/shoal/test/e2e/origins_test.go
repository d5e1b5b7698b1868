package e2e

import (
	"net/http"
	"testing"

	"github.com/coder/websocket"
)

// TestForeignPagesStayOutOfLocalNode: a node that takes anonymous clients because it is on loopback does not take any web
// page that its operator opens.
func TestForeignPagesStayOutOfLocalNode(t *testing.T) {
	skipIfShort(t)
	c, addr := newCluster(t, 1, 1), unusedAddr(t)
	n := c.nodes[0]
	n.flags = append(n.flags, "--ws-addr="+addr)
	c.serve()
	expect := func(want bool, origins ...string) {
		t.Helper()
		for _, origin := range origins {
			header := http.Header{"Origin": {origin}}
			ws, _, err := websocket.Dial(t.Context(), "ws://"+addr, &websocket.DialOptions{HTTPHeader: header, Subprotocols: []string{"mqtt"}})
			if err == nil {
				_ = ws.CloseNow()
			}
			if (err == nil) != want {
				t.Errorf("%v, a page of %q: %v", n.flags, origin, err)
			}
		}
	}
	foreign := []string{"https://example.org", "http://localhost.example.org", "null"}
	expect(true, "", "http://localhost:5173", "http://app.localhost", "http://127.0.0.1", "http://[::1]:3000")
	expect(false, foreign...)
	n.flags = append(n.flags, "--allow-anonymous")
	n.restart("")
	c.awaitReady()
	expect(true, foreign...)
}
