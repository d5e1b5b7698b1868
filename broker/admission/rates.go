package admission

import (
	"fmt"
	"math"
	"time"
)

// RateProperty is a User Property. If a CONNECT has it, the CONNACK has it once for each rate limit of the client's publishes, with
// Rate.String. A load generator needs that to tell a limit from a slow broker.
const RateProperty = "shoal-rate-limit"

// The values of Rate.Key.
const (
	KeyPublishRate      = "publish-rate"
	KeyPublishBytesRate = "publish-bytes-rate"
	KeyRequestRate      = "request-rate"
)

// The values of Rate.Scope.
const (
	PerClient   = "client"
	PerUser     = "user"
	PerListener = "listener"
	PerTenant   = "tenant"
)

// Rate describes one rate limit of a connection.
type Rate struct {
	// Key is the name of the setting, and Scope says whose packets count together.
	Key, Scope string
	PerSecond  float64
	// OfUser: the limits of the client's user set it. These are the limits of Group, unless that is empty.
	OfUser bool
	Group  string
	// IsStored: the cluster stores these limits.
	IsStored bool
}

// String returns the form that ParseRate reads, such as "publish-rate 1000 user".
func (r Rate) String() string { return fmt.Sprintf("%s %v %s", r.Key, r.PerSecond, r.Scope) }

// ParseRate reads the value of a RateProperty.
func ParseRate(text string) (r Rate, ok bool) {
	_, err := fmt.Sscan(text, &r.Key, &r.PerSecond, &r.Scope)
	return r, err == nil && r.PerSecond > 0
}

// PublishRates returns the limits of the connection's publishes.
func (b *Bounds) PublishRates() (list []Rate) {
	b.eachPublishRate(func(r Rate, _ time.Duration) { list = append(list, r) })
	return list
}

// ExceededRate returns the limit that has caused the wait which Publish has just returned, or Request if isRequest is set.
func (b *Bounds) ExceededRate(isRequest bool) (worst Rate) {
	if isRequest {
		return b.rate(KeyRequestRate, PerClient, b.RequestRate)
	}
	longest := time.Duration(-1)
	b.eachPublishRate(func(r Rate, wait time.Duration) {
		if wait > longest {
			worst, longest = r, wait
		}
	})
	return worst
}

// eachPublishRate visits the limits of publishes, with the wait that each asked for last.
func (b *Bounds) eachPublishRate(visit func(Rate, time.Duration)) {
	each := func(m *rateLimiter, scope string) {
		most := time.Duration(math.MaxInt64)
		if scope == PerTenant {
			most = b.place.unpaid(time.Now())
		}
		packets, bytes := m.buckets()
		if packets.Rate > 0 {
			visit(b.rate(KeyPublishRate, scope, packets.Rate), min(packets.Until(0), most))
		}
		if bytes.Rate > 0 {
			visit(b.rate(KeyPublishBytesRate, scope, bytes.Rate), min(bytes.Until(0), most))
		}
	}
	if b.publishes != nil {
		each(b.publishes, PerClient)
	}
	if m := b.tenantLimiter(); m != nil {
		each(m, PerTenant)
	}
	for i, m := range b.shared {
		if u := b.ofUser; u != nil && u.PublishRate+u.PublishBytesRate > 0 && i == len(b.shared)-1 {
			each(m, PerUser)
		} else {
			each(m, PerListener)
		}
	}
}

func (b *Bounds) rate(key, scope string, perSecond float64) Rate {
	r := Rate{Key: key, Scope: scope, PerSecond: perSecond, OfUser: b.ofUser.sets(key, scope), IsStored: b.stored.limits().sets(key, scope)}
	switch {
	case r.IsStored:
		r.Group = b.stored.Group
	case r.OfUser:
		r.Group = b.group
	}
	return r
}

// sets reports whether l, which may be nil, has a rate.
func (l *UserLimits) sets(key, scope string) bool {
	switch {
	case l == nil || scope == PerListener || scope == PerTenant:
		return false
	case scope == PerUser:
		return key == KeyPublishRate && l.PublishRate > 0 || key == KeyPublishBytesRate && l.PublishBytesRate > 0
	}
	return key == KeyPublishRate && l.Each.PublishRate > 0 || key == KeyPublishBytesRate && l.Each.PublishBytesRate > 0 ||
		key == KeyRequestRate && l.Each.RequestRate > 0
}

// groupOf returns the group from which ofUser takes the limits of a user, "" if it has its own.
func (c *Config) groupOf(name string, groups []string) string {
	for _, group := range groups {
		if c.Users[name] == nil && c.Groups[group] != nil {
			return group
		}
	}
	return ""
}
