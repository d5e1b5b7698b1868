package scenario_test

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/listener"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/logtest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/migrate/mosquitto"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/mqttclient"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// These tests give Debian's Mosquitto and Shoal the same files, and ask both the same questions.

// mosquittoPrograms finds the broker and its mosquitto_passwd.
func mosquittoPrograms(t *testing.T) (server, passwd string) {
	t.Helper()
	return targettest.Mosquitto(t), targettest.Tool(t, "mosquitto_passwd")
}

// compared is one of the two brokers.
type compared struct {
	t     *testing.T
	name  string
	ctx   context.Context // leads to its network
	addrs []string        // of its listeners
}

// askBoth gives a configuration to Mosquitto and, converted, to a node in virtual time, and returns what ask finds
// out about each. The text begins below the line of the first listener; a line LISTENER begins another.
func askBoth[T any](t *testing.T, text string, files map[string]string, ask func(compared) T) (theirs, ours T) {
	t.Helper()
	program, _ := mosquittoPrograms(t)
	var addrs []string
	for text = "user root\nLISTENER\n" + text + "\n"; strings.Contains(text, "LISTENER"); {
		port, err := listener.UnusedPort()
		must(err)
		addrs = append(addrs, fmt.Sprint("127.0.0.1:", port))
		text = strings.Replace(text, "LISTENER", fmt.Sprintf("listener %d 127.0.0.1", port), 1)
	}
	dir := t.TempDir()
	servertest.WriteFiles(t, dir, files)
	file := tempFile(t, strings.ReplaceAll(text, "DIR/", dir+"/"))
	var said logtest.Buffer
	cmd := exec.Command(program, "-c", file)
	cmd.Stdout, cmd.Stderr = &said, &said
	must(cmd.Start())
	defer func() { cmd.Process.Kill(); cmd.Wait() }()
	servertest.Eventually(t, "Mosquitto runs", func() error {
		if len(said.With("mosquitto version", " running")) == 0 {
			return errors.New(said.String())
		}
		return nil
	})
	theirs = ask(compared{t, "Mosquitto", t.Context(), addrs})

	converted, err := mosquitto.Convert(file)
	must(err)
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.NewCluster(t, servertest.Options{
			Founders: 1, Config: string(converted.YAML), Flags: []string{"--shards=2", "--http-addr=off"}, Without: []string{"allow-anonymous", "mqtt-addr"},
		})
		ours = ask(compared{t, "Shoal", c.Start().Process(0).Context(), addrs})
	})
	return theirs, ours
}

// expectSame compares two lists that must have this length.
func expectSame(t *testing.T, theirs, ours []string, count int) {
	t.Helper()
	if !slices.Equal(theirs, ours) || len(ours) != count {
		t.Errorf("want the same %d\nMosquitto: %q\nShoal:     %q", count, theirs, ours)
	}
}

// dial opens a connection to the first listener.
func (b compared) dial(v packet.Version) *mqtttest.Client {
	nc, err := overTCP.Dial(b.ctx, b.addrs[0])
	must(err)
	return mqtttest.Over(b.t, nc, v)
}

// enter returns a connected client, or nil if the listener does not let it in.
func (b compared) enter(listener int, way mqttclient.Dialer, v packet.Version, options ...mqtttest.Option) *mqtttest.Client {
	nc, err := way.Dial(b.ctx, b.addrs[listener])
	if err != nil {
		return nil
	}
	c, p := mqtttest.Over(b.t, nc, v), packet.Connect{ClientID: "compare", CleanStart: true, RequestProblemInfo: true}
	for _, o := range options {
		o(&p)
	}
	if ack, err := c.Conn.Connect(p, mqtttest.Timeout); err != nil || ack.Code.Failed() {
		c.Close()
		return nil
	}
	return c
}

// enters reports whether a listener lets a client in.
func (b compared) enters(listener int, way mqttclient.Dialer, v packet.Version, login mqtttest.Option) bool {
	c := b.enter(listener, way, v, login)
	if c != nil {
		c.Close()
	}
	return c != nil
}
