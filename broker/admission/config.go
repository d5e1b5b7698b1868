package admission

import (
	"cmp"
	"runtime"
	"time"

	"github.com/shoalmq/shoal/broker/access"
)

// Config says how many connections a node accepts, and limits its clients. A field that is
// zero means the default named in its comment.
type Config struct {
	// Client limits every client. Users has the limits of certain users, by name.
	Client Limits
	Users  map[string]*UserLimits
	// Groups has limits for each member of a group, by the group's name: see OfUser.
	Groups map[string]*UserLimits
	// Store has further limits of users, and may be nil. SetLimits does not replace it.
	Store Store
	// Totals has the totals of tenants, and may be nil. SetLimits does not replace it either.
	Totals Tenants
	// Addresses bans addresses that connect too often, and FailedLogins bans those from which
	// too many logins fail: their connections are closed when they are accepted. Flapping
	// bans clients that reconnect too often (0x8A). A client is identified by its Client
	// Identifier, user and address together. A zero rule bans nobody.
	Addresses, FailedLogins, Flapping BanRule
	// MaxConnections limits the connections of this node; by default there is no limit.
	MaxConnections int
	// ConnectRate is how many connections are accepted per second at most: 1,000 for each
	// processor. The rate drops while the processors are overloaded. Negative: no limit.
	ConnectRate int
	// MaxHalfOpen limits the connections that have not sent CONNECT, or whose exchange of
	// AUTH before CONNACK is not finished: 2,048. Above it the oldest one is closed.
	MaxHalfOpen int
	// MaxHalfOpenBytes limits the memory that the packets of all connections without CONNACK
	// take together: 16 MiB. Above it the connection that holds most is closed.
	MaxHalfOpenBytes int
	// MaxConnectBytes limits the size of CONNECT, and of AUTH before CONNACK: 128 KiB, or
	// Client.MaxPacketBytes if that is less.
	MaxConnectBytes int
	// ConnectTimeout is how long a connection may take for its handshakes, CONNECT and the exchange of
	// AUTH before CONNACK. It is also how long a re-authentication may take: 2 minutes.
	ConnectTimeout time.Duration
	// PacketTimeout is how long a packet may take from its first byte to its last. StallTimeout is how long a
	// client may read nothing although output waits. After that the connection ends. By default it ends only when no byte has
	// moved for 5 minutes, and for one and a half times the client's Keep Alive.
	PacketTimeout, StallTimeout time.Duration
}

// WithDefaults returns the Config with defaults instead of zero values.
func (c Config) WithDefaults() Config {
	c.Client = defaults.overriddenBy(&c.Client)
	c.Client.MaxKeepAlive = min(c.Client.MaxKeepAlive, maxKeepAlive)
	// A CONNECT costs about 400 µs of processor time on all nodes together. At this rate, connecting
	// clients use less than half of the processors.
	c.ConnectRate = cmp.Or(c.ConnectRate, 1000*runtime.GOMAXPROCS(0))
	// At the default rate there are far fewer, if clients send CONNECT at once. A connection in a TLS
	// handshake takes some 30 KiB.
	c.MaxHalfOpen = cmp.Or(c.MaxHalfOpen, 2048)
	// A usual CONNECT has some hundred bytes, so many thousands may wait for their CONNACK.
	// Even with CONNECTs of the largest size, the smallest container has 30 times as much
	// memory left for other purposes.
	c.MaxHalfOpenBytes = cmp.Or(c.MaxHalfOpenBytes, 16<<20)
	// This is enough for the largest Will payload, or the longest User Name and Password, and
	// some KiB. It must be small, because anybody may send a CONNECT.
	c.MaxConnectBytes = cmp.Or(c.MaxConnectBytes, 128<<10)
	// A small processor on a modem may need half a minute for TLS, and its radio may pause meanwhile. MaxHalfOpen protects
	// the node, not this time.
	c.ConnectTimeout = cmp.Or(c.ConnectTimeout, 2*time.Minute)
	return c
}

// OfUser returns the configured limits of a user: its own, or else those of the first of its groups that has some. It returns nil
// if there are none, and for an anonymous client, whose who may be nil.
func (c *Config) OfUser(who *access.Identity) *UserLimits {
	if who == nil || who.Username == "" {
		return nil
	}
	return c.ofUser(who.Username, who.Groups)
}

func (c *Config) ofUser(name string, groups []string) *UserLimits {
	limits := c.Users[name]
	for i := 0; limits == nil && i < len(groups); i++ {
		limits = c.Groups[groups[i]]
	}
	return limits
}
