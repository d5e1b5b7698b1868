package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestConsoleReplaysAHistory: a session's page starts a replay, shows its progress, and cancels it.
func TestConsoleReplaysAHistory(t *testing.T) {
	skipIfShort(t)
	n, gateway := startKeepingNode(t)
	for i := range 3 {
		gateway.Publish("plant/press", fmt.Sprint(i), 1)
	}
	connect := func() *mqtttest.Client {
		c := mqtttest.DialTest(t, n.mqtt, packet.V311)
		c.Connect(mqtttest.ID("app"), mqtttest.Resume(), mqtttest.KeepAlive(0))
		return c
	}
	app := connect()
	app.Subscribe("plant/#", 1)
	app.Disconnect()

	p := openConsole(t, n.http)
	p.visit("#/clients/app")
	fillIn := func(topics string) {
		p.click("Replay a history…")
		p.shows("dialog select", "plant")
		p.fill("Topic Filters, with commas", topics)
		p.fill("From", time.Now().AddDate(0, 0, -2).Format("2006-01-02T15:04"))
	}
	fillIn("office/#")
	p.look("start a replay")
	p.click("Start replay")
	p.shows("dialog", "subscribes to none of these topics")
	p.fill("Topic Filters, with commas", "plant/press, plant/oven")
	p.click("Start replay")
	p.shows("dialog", "The replay is complete only from") // the history is younger than the range
	p.click("Close")
	p.shows(".replay", "until the client is connected")
	p.shows(".replay", "plant/press, plant/oven")
	p.shows(".replay", "at most 3")
	p.look("a replay that waits")
	p.click("Cancel replay…")
	p.click("Cancel replay")
	p.shows(".replay", "cancelled")

	app = connect()
	fillIn("")
	p.click("Start replay")
	p.click("Close")
	for i := range 3 {
		app.ExpectPublish("plant/press", fmt.Sprint(i))
	}
	p.shows(".replay", "3 messages, up to")
	p.shows(".replay", "done")
}
