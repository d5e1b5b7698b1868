package broker_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/heaptest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

const imageBytes, imageDevices = 500_000, 25

// TestLargePayloadIsInMemoryOnce: a large message for many clients that are slow to read takes its memory once, and the
// ledger says so.
//
//test:norace
func TestLargePayloadIsInMemoryOnce(t *testing.T) {
	image := strings.Repeat("firmware", imageBytes/8)
	for name, c := range map[string]struct {
		qos                       packet.QoS
		durable, retained, shared bool
	}{
		"QoS 0": {}, "QoS 1": {qos: 1}, "QoS 2": {qos: 2},
		"durable":           {qos: 1, durable: true},
		"retained":          {qos: 1, retained: true},
		"retained, QoS 0":   {retained: true},
		"retained, durable": {qos: 1, durable: true, retained: true},
		"shared":            {qos: 1, shared: true},
	} {
		t.Run(name, func(t *testing.T) {
			if heaptest.RanInChild(t) {
				return
			}
			n := start(t)
			n.piped = true // a pipe takes nothing until the client reads
			pub := n.connect(packet.V5, "pub")
			publish := func() {
				pub.Write(&packet.Publish{Topic: []byte("image"), Payload: []byte(image), QoS: c.qos, PacketID: uint16(c.qos), Retain: c.retained})
				pub.Ping()
			}
			if c.retained {
				publish()
				await(t, "the image is retained", func() bool { return n.cluster.RetainedMessage("image") != nil })
			}
			before, devices := heaptest.Live(), make([]*mqtttest.Client, imageDevices)
			for i := range devices {
				id, filter := fmt.Sprint("device", i), "image"
				if c.durable {
					devices[i], _ = n.durable(packet.V5, id)
				} else {
					devices[i] = n.connect(packet.V5, id)
				}
				if c.shared {
					filter = "$share/" + id + "/image"
				}
				devices[i].Subscribe(filter, c.qos)
			}
			if !c.retained {
				publish()
			}
			await(t, "the image is in all outputs", func() bool { return n.metric("shoal_messages_delivered_total") == imageDevices })
			if grown := heaptest.Live() - before; grown > imageDevices*imageBytes/3 {
				t.Errorf("the heap has grown by %d images", grown/imageBytes)
			}
			if held := n.held(); held < imageBytes || held >= 2*imageBytes {
				t.Errorf("the ledger has %d bytes", held)
			}
			for _, device := range devices[1:] { // the first one leaves without it
				device.ExpectPublish("image", image)
			}
			for _, client := range append(devices, pub) {
				client.Close()
			}
			n.awaitConnections(0)
			if held := n.held(); held != 0 {
				t.Errorf("%d bytes are held for nobody", held)
			}
		})
	}
}

// TestSharedPayloadClosesNobody: when memory is short, a client is closed for a large payload that it holds alone, and
// not for one that many share.
func TestSharedPayloadClosesNobody(t *testing.T) {
	n, use := shortOfMemory(t)
	n.piped = true
	var devices []*mqtttest.Client
	for i := range imageDevices {
		devices = append(devices, n.connect(packet.V5, fmt.Sprint("device", i)))
		devices[i].Subscribe("image", packet.QoS0)
	}
	n.connect(packet.V5, "alone").Subscribe("own", packet.QoS0)
	pub, image := n.connect(packet.V5, "pub"), strings.Repeat("i", imageBytes)
	pub.Publish("image", image, packet.QoS0)
	pub.Publish("own", strings.Repeat("o", imageBytes), packet.QoS0)
	pub.Ping()
	pub.Disconnect()
	await(t, "each has its portion", func() bool {
		list := n.broker.Heaviest(imageDevices + 1)
		return list[0].Client == "alone" && list[0].Bytes > imageBytes && list[imageDevices].Bytes > imageBytes/imageDevices && list[1].Bytes < 2*imageBytes/imageDevices
	})
	use(950)
	await(t, "a client is closed", func() bool { return n.metric("shoal_memory_clients_closed_total") > 0 })
	use(100)
	for _, device := range devices {
		device.ExpectPublish("image", image)
		device.Ping()
	}
}
