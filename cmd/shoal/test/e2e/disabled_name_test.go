package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// TestDisabledNameOfBackEnd: a disabled name is refused although an HTTP back end accepts it, and that answer is cached.
func TestDisabledNameOfBackEnd(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	backEnd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) }))
	t.Cleanup(backEnd.Close)
	c, addr := newCluster(t, 1, 1), unusedAddr(t)
	n := c.nodes[0]
	n.configure(fmt.Sprintf("allow-anonymous: true\nlisteners: [{name: users, addr: %q, authentication: [{http: {url: %q, cache-allowed: 1h}}, {cluster: {}}]}]", addr, backEnd.URL))
	c.serve()
	n.importDevices(1)
	connect := func() (device *wire) {
		eventually(t, "the back end admits the device", func() (err error) {
			device, err = connectDevice(addr, 0, "any")
			return err
		})
		return device
	}
	device := connect()
	defer device.Close()
	n.changeUsers("user/change", types.UserChange{Name: deviceName(0), Disabled: new(true)})
	got, err := device.next(time.Now().Add(patience))
	if p, ok := got.(*packet.Disconnect); !ok || p.Code != packet.CodeAdministrativeAction {
		t.Errorf("the connection gets %v, %v", got, err)
	}
	if _, err := connectDevice(addr, 0, "any"); err == nil || !strings.Contains(err.Error(), packet.CodeNotAuthorized.String()) {
		t.Errorf("a new login: %v", err)
	}
	n.changeUsers("user/change", types.UserChange{Name: deviceName(0), Disabled: new(false)})
	connect().Close()
}
