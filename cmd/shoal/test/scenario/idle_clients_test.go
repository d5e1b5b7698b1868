package scenario_test

import (
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/mqttclient"
)

// idleClients is the argument of a process with many clients that do nothing. They
// are in a process of their own so that the node's shows what they cost it.
const idleClients = "idle-clients"

// beIdleClients connects a number of clients to a URL, and keeps them until its standard input ends.
func beIdleClients(url, count string) int {
	scheme, addr, _ := strings.Cut(url, "://")
	n, err := strconv.Atoi(count)
	must(err)
	go func() {
		hub, way := mqttclient.NewHub(), map[string]mqttclient.Dialer{"mqtt": overTCP, "mqtts": overTLS, "ws": overWS, "wss": overWSS}[scheme]
		for i := 0; i < n; {
			connect := packet.Connect{Version: packet.V5, ClientID: fmt.Sprint(scheme, "-", i), CleanStart: true}
			if _, err := mqttclient.Open(context.Background(), hub, mqttclient.Options{Dialer: way, Servers: []string{addr}, Connect: connect}); err == nil {
				i++
			} else {
				time.Sleep(time.Second) // like any client, it comes again
			}
		}
	}()
	_, _ = io.Copy(io.Discard, os.Stdin)
	return 0
}
