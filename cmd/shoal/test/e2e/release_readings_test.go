package e2e

import (
	"fmt"
	"regexp"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// storeReadings fills a history whose last message lacks one of the fields, and calls halfWay in the middle.
func storeReadings(c *cluster, halfWay func()) {
	c.t.Helper()
	clients := &storedState{t: c.t, c: c, name: "readings"}
	c.nodes[0].ownShoal("history", "add", "readings", "--topic="+clients.topic("#"), "--max-bytes=1MiB")
	sensor := clients.person("sensor")
	defer sensor.leave()
	clients.publish(sensor, clients.message("oven", `{"temp": 20, "flow": 2.5}`, packet.QoS1))
	halfWay()
	clients.publish(sensor, clients.message("oven", `{"temp": 85}`, packet.QoS1))
}

// readingSeries are what alerts on readings rely on. The list in testdata/surface has only the metrics of /metrics.
var readingSeries = []string{
	`shoal_reading_value{topic="stored/readings/oven",field="temp"} 85`,
	`shoal_reading_value{topic="stored/readings/oven",field="flow"} 2\.5`,
	`shoal_reading_timestamp_seconds{topic="stored/readings/oven",field="temp"} [1-9].*`,
	`shoal_topic_last_message_timestamp_seconds{topic="stored/readings/oven"} [1-9].*`,
	`shoal_readings_incomplete{reason="reading"} 0`,
	`shoal_readings_incomplete{reason="unavailable"} 0`,
	`shoal_readings_incomplete{reason="full"} 0`,
	`shoal_readings_incomplete{reason="cut"} 0`,
	`shoal_readings_incomplete{reason="empty"} 0`,
	`# TYPE shoal_reading_value gauge`,
	`# TYPE shoal_reading_timestamp_seconds gauge`,
	`# TYPE shoal_topic_last_message_timestamp_seconds gauge`,
	`# TYPE shoal_readings_incomplete gauge`,
}

// checkReadings scrapes the latest value of each field at a node, and lets its own program check them against limits.
func checkReadings(n *node) {
	n.t.Helper()
	awaitSeries(n, "stored/readings/%23", readingSeries)
	n.ownShoal("readings", "stored/readings/#", "--min=temp=85", "--max=flow=2.5", "--window=0")
}

func awaitSeries(n *node, query string, want []string) {
	n.t.Helper()
	eventually(n.t, "the metrics of readings at node "+n.name, func() error {
		_, page, err := n.ask("/api/v1/readings/metrics?filter=" + query)
		for _, series := range want {
			if err == nil && !regexp.MustCompile("(?m)^"+series+"$").MatchString(page) {
				err = fmt.Errorf("no %s in\n%s", series, page)
			}
		}
		return err
	})
}

// storeGateway fills a history that has the keys device and time, and calls halfWay in the middle. The last message is an old sample.
func storeGateway(c *cluster, halfWay func()) {
	c.t.Helper()
	clients := &storedState{t: c.t, c: c, name: "gateway"}
	c.nodes[0].ownShoal("history", "add", "gateway", "--topic="+clients.topic("#"), "--max-bytes=1MiB",
		"--device=unit", "--time=taken", "--time-format=%F %T", "--time-zone=UTC")
	gateway := clients.person("gateway")
	defer gateway.leave()
	send := func(unit string, age time.Duration, temp int) {
		payload := fmt.Sprintf(`{"unit": %q, "taken": %q, "temp": %d}`, unit, time.Now().Add(-age).UTC().Format(time.DateTime), temp)
		clients.publish(gateway, clients.message("hall", payload, packet.QoS1))
	}
	send("oven-1", time.Minute, 85)
	halfWay()
	send("oven-2", time.Minute, 60)
	send("oven-1", time.Hour, 20)
}

// checkGateway expects a row for each device, with its newest sample.
func checkGateway(n *node) {
	n.t.Helper()
	awaitSeries(n, "stored/gateway/%23&field=temp&max_age=1s", []string{
		`shoal_reading_too_old{topic="stored/gateway/hall#oven-1",field="temp"} 1`,
		`# TYPE shoal_reading_too_old gauge`,
		`# TYPE shoal_reading_doubt gauge`,
		`# TYPE shoal_reading_rival_value gauge`,
	})
	awaitSeries(n, "stored/gateway/%23", []string{
		`shoal_reading_value{topic="stored/gateway/hall#oven-1",field="temp"} 85`,
		`shoal_reading_value{topic="stored/gateway/hall#oven-2",field="temp"} 60`,
	})
}

// storeChannels fills a history in which one topic has a device of two members, and calls halfWay in the middle.
func storeChannels(c *cluster, halfWay func()) {
	c.t.Helper()
	clients := &storedState{t: c.t, c: c, name: "channels"}
	c.nodes[0].ownShoal("history", "add", "channels", "--topic="+clients.topic("#"), "--max-bytes=1MiB")
	c.nodes[0].ownShoal("history", "change", "channels", "--for="+clients.topic("logger"), "--device=id+ch")
	logger := clients.person("logger")
	defer logger.leave()
	clients.publish(logger, clients.message("logger", `{"id": "oven", "ch": 1, "temp": 85}`, packet.QoS1))
	halfWay()
	clients.publish(logger, clients.message("logger", `{"id": "oven", "ch": 2, "temp": 60}`, packet.QoS1))
	clients.publish(logger, clients.message("plain", `{"id": "oven", "ch": 3, "temp": 20}`, packet.QoS1))
}

// checkChannels expects a row for each channel of that topic only, and the series of a window.
func checkChannels(n *node) {
	n.t.Helper()
	awaitSeries(n, "stored/channels/%23&field=temp&window=1s", []string{
		`shoal_reading_value{topic="stored/channels/logger#oven/1",field="temp"} 85`,
		`shoal_reading_value{topic="stored/channels/logger#oven/2",field="temp"} 60`,
		`shoal_reading_value{topic="stored/channels/plain",field="temp"} 20`,
		`shoal_reading_window_max{topic="stored/channels/plain",field="temp"} 20`,
		`shoal_reading_window_min{topic="stored/channels/plain",field="temp"} 20`,
		`# TYPE shoal_reading_window_max gauge`,
		`# TYPE shoal_reading_window_min gauge`,
		`# TYPE shoal_reading_window_unchecked gauge`,
	})
}
