package listener

import (
	"testing"

	"github.com/shoalmq/shoal/broker/test/heaptest"
)

// TestClosedWebSocketIsGarbage: closing the connection is all that the broker does at its end. Then nothing must keep
// what the library has allocated for the handshake.
func TestClosedWebSocketIsGarbage(t *testing.T) {
	if heaptest.RanInChild(t) {
		return
	}
	const count = 500
	acceptScript(t, nil) // for what is allocated only once
	before := heaptest.Live()
	for range count {
		f, _ := acceptScript(t, nil)
		f.Close()
	}
	if each := (heaptest.Live() - before) / count; each > 100 {
		t.Errorf("each leaves %d bytes", each)
	}
}
