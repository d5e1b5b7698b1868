package command

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/plant"
	"github.com/shoalmq/shoal/cmd/shoal/mqtt"
)

// runDemo runs the simulated sensors until ctx ends. It first waits for all nodes, so that each gets
// some of the clients.
func runDemo(ctx context.Context, nodes []*devNode, output *lineWriter) {
	broker := mqtt.Options{Dialer: mqtt.Dialer{Network: "tcp"}, Connect: packet.Connect{Version: packet.V5, RequestProblemInfo: true}}
	for _, n := range nodes {
		if !n.waitUntilReady(ctx) {
			return
		}
		broker.Servers = append(broker.Servers, n.mqtt)
	}
	if err := addDemoHistory(ctx, nodes[0].http); err != nil && ctx.Err() == nil {
		output.printf("demo    charts will begin empty: add a history: %s\n", cli.Plain(err))
	}
	output.printf("demo    %d presses publish to plant/#; watch them at http://%s/console/\n", plant.Presses, nodes[0].http)
	plant.Run(ctx, plant.Config{Broker: broker, Step: time.Second, Failed: func(client string, err error) {
		output.printf("demo    %s: %s; trying again\n", client, cli.Plain(err))
	}})
}

// addDemoHistory keeps what the sensors publish. The history may exist, in a data directory of an earlier run.
func addDemoHistory(ctx context.Context, addr string) error {
	const definition = `{"name": "plant", "topics": ["plant/#"], "max_age_seconds": 604800, "max_bytes": 268435456}`
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+addr+"/api/v1/histories", strings.NewReader(definition))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusConflict {
		return errors.New(resp.Status)
	}
	return nil
}
