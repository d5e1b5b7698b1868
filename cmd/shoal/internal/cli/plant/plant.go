// Package plant simulates the MQTT clients of a small factory, for shoal demo and shoal dev --demo.
//
// Each press is a client with a persistent session. It publishes below plant/LINE/PRESS with QoS 2:
// "data" every second, and the retained "state" and "alarm" when they change. Two clients read: a panel
// that is always there, and a historian that is often away, so that its queue grows and shrinks.
//
// Each client has one goroutine, which owns its state.
package plant

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/transport"
	"github.com/shoalmq/shoal/cmd/shoal/internal/mqttclient"
)

const (
	lines          = 2
	pressesPerLine = 3
	// Presses is the number of presses.
	Presses = lines * pressesPerLine

	panel, historian = "panel", "historian"

	// sessionExpiry ends the sessions of a simulation that has stopped, so that no queue grows for ever.
	sessionExpiry = 300
	// willDelay is longer than a failover, so a press that moves to another node is not reported offline.
	willDelay = 15
	keepAlive = 20

	// These times are in steps. maxBacklog is how many readings a press keeps while it cannot publish.
	maxBacklog, retryAfter       = 120, 3
	historianHere, historianAway = 20, 20
)

// Config says where the plant publishes.
type Config struct {
	// Broker says how to connect, with MQTT 5. The clients are spread over its servers.
	Broker mqttclient.Options
	// Passwords has the logins of PressNames and ReaderNames. A client without one logs in as Broker says.
	Passwords map[string]string
	// Step is the time between two readings of a press. One second is real time.
	Step time.Duration
	// Failed reports that a client cannot go on, once for each reason. The client tries again.
	// Several goroutines call it.
	Failed func(client string, err error)
}

// PressNames returns the names of the presses, which are a level of their topics.
func PressNames() (names []string) {
	for i := range Presses {
		names = append(names, fmt.Sprint("press-", i+1))
	}
	return names
}

// ReaderNames returns the names of the clients that read.
func ReaderNames() []string { return []string{panel, historian} }

// Run runs the plant until ctx ends.
func Run(ctx context.Context, c Config) {
	hub := mqttclient.NewHub()
	defer hub.Close()
	var all sync.WaitGroup
	newClient := func(number int, name string) *client {
		o := c.Broker
		o.First = number
		o.Connect.ClientID, o.Connect.CleanStart, o.Connect.KeepAlive = "demo-"+name, true, keepAlive
		if password, ok := c.Passwords[name]; ok {
			o.Connect.HasUsername, o.Connect.Username, o.Connect.HasPassword, o.Connect.Password = true, name, true, []byte(password)
		}
		return &client{hub: hub, options: o, step: c.Step, failed: c.Failed}
	}
	for i, name := range PressNames() {
		line := fmt.Sprint("line-", i/pressesPerLine+1)
		s := &sensor{topic: "plant/" + line + "/" + name + "/", press: newPress(i, rand.New(rand.NewPCG(rand.Uint64(), 0)))}
		all.Go(func() { s.run(ctx, newClient(i, name)) })
	}
	all.Go(func() { runPanel(ctx, newClient(Presses, panel)) })
	all.Go(func() { runHistorian(ctx, newClient(Presses+1, historian)) })
	all.Wait()
}

// client connects one device of the plant.
type client struct {
	hub     *transport.Hub
	options mqttclient.Options
	step    time.Duration
	failed  func(client string, err error)
}

// repeat connects, calls work, and disconnects, until ctx ends. Like a real device, it comes back after
// it was refused or banned. It stays away for pause steps after work has returned nil.
func (c *client) repeat(ctx context.Context, pause int, work func(*mqttclient.Client) error) {
	for reported := ""; ctx.Err() == nil; {
		conn, err := mqttclient.Open(ctx, c.hub, c.options)
		if err == nil {
			err = work(conn)
			conn.Close()
		}
		if err == nil || ctx.Err() != nil {
			sleep(ctx, time.Duration(pause)*c.step)
			continue
		}
		if err.Error() != reported {
			reported = err.Error()
			c.failed(c.options.Connect.ClientID, err)
		}
		sleep(ctx, retryAfter*c.step)
	}
}

func (c *client) keepSession() {
	c.options.Connect.HasSessionExpiry, c.options.Connect.SessionExpiry = true, sessionExpiry
}

func (c *client) subscribe(qos packet.QoS, filters ...string) {
	for _, f := range filters {
		c.options.Subscribe.Subscriptions = append(c.options.Subscribe.Subscriptions, packet.Subscription{Filter: f, QoS: qos})
	}
	c.options.Message = func(*packet.Publish) bool { return true }
}

func runPanel(ctx context.Context, c *client) {
	c.subscribe(packet.QoS0, "plant/+/+/state", "plant/+/+/alarm")
	c.repeat(ctx, 0, func(conn *mqttclient.Client) error { return stay(ctx, conn, nil) })
}

func runHistorian(ctx context.Context, c *client) {
	c.subscribe(packet.QoS1, "plant/+/+/data")
	c.keepSession()
	c.options.Connect.CleanStart = false
	c.repeat(ctx, historianAway, func(conn *mqttclient.Client) error { return stay(ctx, conn, time.After(historianHere*c.step)) })
}

// stay waits until it is time to leave. It returns an error if the broker has refused the client.
func stay(ctx context.Context, conn *mqttclient.Client, leave <-chan time.Time) error {
	select {
	case <-conn.Done():
		return conn.Err()
	case <-ctx.Done():
	case <-leave:
	}
	return nil
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// sensor publishes what happens to a press.
type sensor struct {
	topic string // with a slash at the end
	press *press
	// reconnected is set when the broker may have published the Will.
	reconnected atomic.Bool
}

type stateMessage struct {
	State string `json:"state"`
}

type alarmMessage struct {
	Alarm  string `json:"alarm"`
	Active bool   `json:"active"`
}

func (s *sensor) run(ctx context.Context, c *client) {
	c.keepSession()
	c.options.Connect.Will = &packet.Will{Topic: s.topic + "state", Payload: encode(stateMessage{offline}), QoS: packet.QoS1, Retain: true, DelaySeconds: willDelay}
	c.options.Disconnect = packet.Disconnect{Code: packet.CodeDisconnectWithWill, HasSessionExpiry: true}
	c.options.Regained = func(string) { s.reconnected.Store(true) }
	c.repeat(ctx, 0, func(conn *mqttclient.Client) error { return s.publish(ctx, conn, c.step) })
}

// publish publishes until ctx ends or the broker refuses something.
func (s *sensor) publish(ctx context.Context, conn *mqttclient.Client, step time.Duration) (err error) {
	send := func(name string, retain bool, payload any) {
		if err == nil {
			err = conn.Publish(ctx, &packet.Publish{Topic: []byte(s.topic + name), Payload: encode(payload), QoS: packet.QoS2, Retain: retain})
		}
	}
	published := ""
	for at := time.Now(); err == nil && ctx.Err() == nil; at = at.Add(step) {
		if time.Since(at.Round(0)) > maxBacklog*step { // by the wall clock, which also runs while the machine sleeps
			at = time.Now()
		}
		send("data", false, s.press.step(at))
		state := s.press.state
		if published == "" || (state == fault) != (published == fault) {
			send("alarm", true, alarmMessage{"overheated", state == fault})
		}
		if s.reconnected.Swap(false) || state != published {
			send("state", true, stateMessage{state})
		}
		published = state
		sleep(ctx, time.Until(at.Add(step)))
	}
	return err
}

func encode(payload any) []byte {
	b, err := json.Marshal(payload)
	if err != nil { // only for NaN and infinity, which the model does not produce
		panic(err)
	}
	return b
}
