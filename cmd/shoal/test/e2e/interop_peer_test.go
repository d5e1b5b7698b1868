package e2e

import (
	"context"
	"errors"
	"net/url"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/autopaho"
	paho5 "github.com/eclipse/paho.golang/paho"
)

// counterpart is the test's own MQTT 5 client, with which a program exchanges messages. It is
// connected to a node that does not fail.
type counterpart struct {
	t    *testing.T
	conn *autopaho.ConnectionManager
	// queues has the result of the last enqueue for each topic. The test's goroutine owns it.
	queues map[string]chan error

	mu      sync.Mutex
	arrived []*paho5.Publish
}

// connectCounterpart connects, and subscribes at QoS 2. With an expiry of 0 the session is clean.
func connectCounterpart(t *testing.T, s *site, id string, expiry uint32, filters ...string) *counterpart {
	t.Helper()
	c := &counterpart{t: t, queues: map[string]chan error{}}
	var err error
	c.conn, err = autopaho.NewConnection(t.Context(), autopaho.ClientConfig{
		ServerUrls: []*url.URL{{Scheme: "mqtt", Host: s.direct}}, KeepAlive: 60, SessionExpiryInterval: expiry,
		ReconnectBackoff: autopaho.NewConstantBackoff(200 * time.Millisecond), ConnectTimeout: patience,
		ClientConfig: paho5.ClientConfig{ClientID: id, PacketTimeout: patience,
			OnPublishReceived: []func(paho5.PublishReceived) (bool, error){c.receive}},
	})
	must(t, err)
	t.Cleanup(func() { <-c.conn.Done() })
	ctx, cancel := bounded()
	defer cancel()
	must(t, c.conn.AwaitConnection(ctx))
	for _, filter := range filters {
		_, err := c.conn.Subscribe(ctx, &paho5.Subscribe{Subscriptions: []paho5.SubscribeOptions{{Topic: filter, QoS: 2}}})
		must(t, err)
	}
	return c
}

func (c *counterpart) receive(p paho5.PublishReceived) (bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.arrived = append(c.arrived, p.Packet)
	return true, nil
}

// messages returns what has arrived, in order.
func (c *counterpart) messages() []*paho5.Publish {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.arrived)
}

// payloads returns what has arrived with this topic, in order.
func (c *counterpart) payloads(topic string) (payloads []string) {
	for _, m := range c.messages() {
		if m.Topic == topic {
			payloads = append(payloads, string(m.Payload))
		}
	}
	return payloads
}

// send publishes a message, and returns nil when the broker has acknowledged it. Any goroutine
// may call it.
func (c *counterpart) send(m *paho5.Publish) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	for {
		if err := c.conn.AwaitConnection(ctx); err != nil {
			return err
		}
		if _, err := c.conn.Publish(ctx, m); !errors.Is(err, autopaho.ConnectionDownError) {
			return err
		}
	}
}

// publish publishes a message. The test fails unless the broker acknowledges it.
func (c *counterpart) publish(topic string, qos byte, payload string) {
	c.t.Helper()
	must(c.t, c.send(&paho5.Publish{Topic: topic, QoS: qos, Payload: []byte(payload)}))
}

// enqueue publishes messages in the background, in order, and after those that were enqueued
// for this topic before.
func (c *counterpart) enqueue(topic string, qos byte, payloads []string) {
	earlier, done := c.queues[topic], make(chan error, 1)
	c.queues[topic] = done
	go func() {
		var err error
		if earlier != nil {
			err = <-earlier
		}
		for i := 0; i < len(payloads) && err == nil; i++ {
			err = c.send(&paho5.Publish{Topic: topic, QoS: qos, Payload: []byte(payloads[i])})
		}
		done <- err
	}()
}

// awaitAcknowledged fails the test unless the broker acknowledges all that was enqueued.
func (c *counterpart) awaitAcknowledged() {
	c.t.Helper()
	for _, done := range c.queues {
		must(c.t, <-done)
	}
	clear(c.queues)
}
