package command

import (
	"context"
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
	output.printf("demo    %d presses publish to plant/#; watch them at http://%s/console/\n", plant.Presses, nodes[0].http)
	plant.Run(ctx, plant.Config{Broker: broker, Step: time.Second, Failed: func(client string, err error) {
		output.printf("demo    %s: %s; trying again\n", client, cli.Plain(err))
	}})
}
