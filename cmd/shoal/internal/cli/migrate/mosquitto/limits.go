package mosquitto

import (
	"cmp"
	"math"
	"strconv"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

// limits are those that hold for all listeners. A field is 0 if no line sets it.
type limits struct {
	// client becomes limits: client. Unlike the keys max-queued-messages and max-queued-bytes, it
	// holds for clean sessions too.
	client config.ClientLimits
	// hasQueuedMessages: a line has max_queued_messages, perhaps with the value for no limit.
	hasQueuedMessages bool
	// connections is the value of global_max_connections, and connectionsFrom its line.
	connections     int
	connectionsFrom *setting
}

const (
	// maxQueued is the highest value of the key max-queued-messages.
	maxQueued = 1_000_000_000
	// leastPacketBytes and maxPacketBytes are the range of max-packet-bytes.
	leastPacketBytes, maxPacketBytes = 64, 268_435_460
	// defaultPacketBytes is the default of Mosquitto 2.1.
	defaultPacketBytes = 2_000_000
	// headerBytes is room for the longest topic, and as much for properties.
	headerBytes = 128 << 10
	// leastMemory is the smallest limit that docs/limits.md#sizing has.
	leastMemory = 512 << 20
)

// maxInFlight leaves receive-maximum alone. Mosquitto announces the same number there, but answers
// QoS 1 at once, so it never disconnects the libraries that ignore it.
func maxInFlight(c *conversion, s *setting) error {
	n, err := c.limit(s, math.MaxUint16)
	c.limits.client.MaxInFlight = uint16(cmp.Or(n, math.MaxUint16))
	return err
}

func queuedMessages(c *conversion, s *setting) error {
	n, err := c.limit(s, maxCount)
	if n > maxQueued {
		n = 0
	}
	c.limits.client.MaxQueuedMessages, c.limits.hasQueuedMessages = n, true
	return err
}

func queuedBytes(c *conversion, s *setting) error {
	n, err := c.limit(s, maxCount)
	if c.remarks.forget(s); n > 0 {
		c.remarks.add(note, s, "Shoal also counts topics and properties, and never queues a message that is larger than this")
	}
	c.limits.client.MaxQueuedBytes = config.Size(n)
	return err
}

func maxPacketSize(c *conversion, s *setting) error {
	n, err := c.limit(s, maxCount)
	if c.remarks.forget(s); n > 0 && n < leastPacketBytes {
		c.remarks.add(closing, s, "all listeners are closed, because Shoal's lowest limit is %d bytes", leastPacketBytes)
	}
	c.limits.client.MaxPacketBytes = config.Size(min(max(cmp.Or(n, maxPacketBytes), leastPacketBytes), maxPacketBytes))
	return err
}

func maxPayloadSize(c *conversion, s *setting) error {
	n, err := c.number(s, 0, maxCount)
	c.limits.client.MaxPayloadBytes = config.Size(min(n, maxPacketBytes))
	return err
}

func maxKeepAlive(c *conversion, s *setting) error {
	n, err := c.number(s, 0, math.MaxUint16)
	if c.remarks.forget(s); n > 0 {
		c.remarks.add(note, s, "MQTT 3 clients keep a longer Keep Alive, or none, as with Mosquitto up to 2.0.11. Later versions refuse them")
	}
	// Shoal takes the largest value for no limit, while Mosquitto gives it to clients that ask for none.
	c.limits.client.MaxKeepAlive = config.Duration(time.Duration(min(n, math.MaxUint16-1)) * time.Second)
	return err
}

// sessionExpiry reads durations such as 14d.
func sessionExpiry(c *conversion, s *setting) error {
	const hour, day = time.Hour, 24 * time.Hour
	units := map[byte]time.Duration{'s': time.Second, 'h': hour, 'd': day, 'w': 7 * day, 'm': 30 * day, 'y': 365 * day}
	words, err := s.words()
	if err != nil {
		return err
	}
	last := len(words[0]) - 1
	n, err := strconv.Atoi(words[0][:last])
	unit := units[words[0][last]]
	if err != nil || unit == 0 || n < 1 || time.Duration(n) > math.MaxInt64/unit {
		return s.errorf("%q: want a number and s, h, d, w, m (months) or y, such as 14d", words[0])
	}
	c.limits.client.MaxSessionExpiry = config.Duration(time.Duration(n) * unit)
	return nil
}

// memoryLimit leaves out a limit that suits Mosquitto only: Shoal would refuse sessions and subscriptions with it.
func memoryLimit(c *conversion, s *setting) error {
	n, err := c.number(s, 0, math.MaxInt)
	c.remarks.forget(s)
	c.unset("memory-limit")
	switch {
	case n >= leastMemory:
		c.set("memory-limit", config.Size(min(int64(n), 1<<50)))
	case n > 0:
		c.remarks.add(note, s, "left out, because Shoal needs more than Mosquitto: docs/limits.md#sizing says how much. Without memory-limit it takes three quarters of the machine's memory at most")
	}
	return err
}

func globalConnections(c *conversion, s *setting) (err error) {
	c.limits.connectionsFrom = s
	c.limits.connections, err = c.limit(s, maxCount)
	return err
}

func globalClients(c *conversion, s *setting) error {
	n, err := c.limit(s, maxCount)
	if c.remarks.forget(s); n > 0 {
		c.remarks.add(closing, s, "all listeners are closed, because Shoal has no combined limit for connected and absent clients. Use max-sessions, and max-connections of each listener")
	}
	return err
}

// limitConnections gives global_max_connections to each listener.
func (c *conversion) limitConnections(items []config.Listener) {
	most, sum := c.limits.connections, int64(0)
	if most == 0 {
		return
	}
	for i := range items {
		own := &items[i].Limits.MaxConnections
		*own = min(cmp.Or(*own, most), most)
		sum += int64(*own)
	}
	if sum > int64(most) {
		c.remarks.add(closing, c.limits.connectionsFrom, "all listeners are closed, because Shoal limits each of them and not their sum. Divide the number among their max-connections")
	}
}

// convertLimits writes the limits of clients.
func (c *conversion) convertLimits() {
	l := c.limits.client
	if l.MaxPacketBytes == 0 {
		l.MaxPacketBytes = min(max(defaultPacketBytes, l.MaxPayloadBytes+headerBytes), maxPacketBytes)
		if l.MaxPayloadBytes == 0 {
			c.report(note, c.whole(), "max-packet-bytes is the default of Mosquitto 2.1. Earlier versions accept packets of any size: raise it if clients send larger ones")
		}
	}
	if l.MaxQueuedMessages > 0 || l.MaxQueuedBytes > 0 {
		c.report(note, c.whole(), "at its limit a queue drops the oldest message, where Mosquitto drops the new one. Remove max-queued-messages and max-queued-bytes to lose none. "+
			"queue-overflow: drop-new acts as Mosquitto does, but also drops messages when the disks are full")
	}
	if !c.limits.hasQueuedMessages {
		c.report(note, c.whole(), "without max_queued_messages Mosquitto keeps 1,000 messages for an absent client, Shoal many more: max-queued-messages limits them")
	}
	if l.MaxInFlight == 0 {
		c.report(note, c.whole(), "without max_inflight_messages Mosquitto sends a client 20 messages at once, Shoal more: max-in-flight limits them")
	}
	c.set("limits", config.Limits{Client: l})
}
