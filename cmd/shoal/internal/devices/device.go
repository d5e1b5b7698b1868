package devices

import (
	"cmp"
	"net/netip"
	"time"
)

// The values of Device.State.
const (
	Connected      = "connected"
	Offline        = "offline"
	NeverConnected = "never_connected"
)

// Device is a client that has connected, or a user of which no client is known. Counts are those of all nodes since
// first_seen, and may be too low after a crash.
type Device struct {
	// Client is empty for such a user.
	Client string `json:"client"`
	User   string `json:"user,omitempty"`
	// Description is that of the user, if it is one of the cluster.
	Description string `json:"description,omitempty"`
	State       string `json:"state" jsonschema:"enum=connected,enum=offline,enum=never_connected"`
	// BeingDenied: a publish was denied, and none was accepted a minute or more after it.
	BeingDenied bool `json:"being_denied"`
	// SilentSeconds is the time since last_publish, else since first_seen, else since the user was created.
	SilentSeconds uint64 `json:"silent_seconds"`

	// This and the next seven fields describe the latest connection.
	Node     string `json:"node,omitempty"`
	Listener string `json:"listener,omitempty"`
	// Address is the IP address.
	Address string `json:"address,omitempty"`
	// 3 for MQTT 3.1, 4 for 3.1.1, or 5.
	Protocol uint8 `json:"protocol,omitempty"`
	// Durable means that the session is persistent.
	Durable bool `json:"durable"`
	// 0 for none.
	KeepAliveSeconds uint32 `json:"keep_alive_seconds"`
	WillTopic        string `json:"will_topic,omitempty"`
	// EndReason: missing while the client is connected, and if its node was lost.
	EndReason string `json:"end_reason,omitempty"`

	FirstSeen *Moment `json:"first_seen,omitempty"`
	// ConnectedAt is when the latest connection began.
	ConnectedAt *Moment `json:"connected_at,omitempty"`
	// LastSeen is the last packet of any kind.
	LastSeen *Moment `json:"last_seen,omitempty"`
	// LastPublish is the last publish that was accepted.
	LastPublish *Moment `json:"last_publish,omitempty"`
	LastDenied  *Moment `json:"last_denied,omitempty"`
	LastRefused *Moment `json:"last_refused,omitempty"`

	Connects  uint64 `json:"connects"`
	Published uint64 `json:"published"`
	// Delivered: messages sent to the client.
	Delivered uint64 `json:"delivered"`
	// Denied: publishes that were denied.
	Denied uint64 `json:"denied"`
	// Refused: logins with this name that were refused.
	Refused uint64 `json:"refused"`

	DeniedTopic   string `json:"denied_topic,omitempty"`
	DeniedReason  string `json:"denied_reason,omitempty"`
	RefusedReason string `json:"refused_reason,omitempty"`
}

// HasLostNode reports whether the latest connection is over, and its node has not recorded why.
func (d *Device) HasLostNode() bool {
	return d.State == Offline && d.Client != "" && d.ConnectedAt != nil && d.LastSeen != nil && d.EndReason == ""
}

// Moment is a time, with its age by the clock of the node that answers.
type Moment struct {
	Time       time.Time `json:"time"`
	AgoSeconds uint64    `json:"ago_seconds"`
}

func age(at, now int64) uint64 { return uint64(max(now-at, 0)) }

func moment(at, now int64) *Moment {
	if at == 0 {
		return nil
	}
	return &Moment{time.Unix(at, 0).UTC(), age(at, now)}
}

// row is a device while a list is made.
type row struct {
	key         string
	record      record
	connectedTo string // a node, "" for none
	expected    int64  // since when a user that has never connected is known
}

func (w *row) silentSince() int64 { return cmp.Or(w.record.published, w.record.first, w.expected) }

func (r *record) isBeingDenied() bool {
	return r.denial.at > 0 && r.published < r.denial.at+deniedSeconds
}

func (w *row) device(now int64) Device {
	r, c := &w.record, &w.record.connection
	d := Device{
		User: c.user, State: Offline, BeingDenied: r.isBeingDenied(), SilentSeconds: age(w.silentSince(), now),
		Node: c.node, Listener: c.listener, Protocol: uint8(c.protocol), Durable: c.durable,
		KeepAliveSeconds: uint32(c.keepAlive), WillTopic: c.willTopic, EndReason: c.endReason,
		FirstSeen: moment(r.first, now), ConnectedAt: moment(c.atMs/1000, now), LastSeen: moment(r.seen, now),
		LastPublish: moment(r.published, now), LastDenied: moment(r.denial.at, now), LastRefused: moment(r.refusal.at, now),
		Connects: r.total(countConnects), Published: r.total(countPublished), Delivered: r.total(countDelivered),
		Denied: r.total(countDenied), Refused: r.total(countRefused),
		DeniedTopic: r.denial.topic, DeniedReason: r.denial.reason, RefusedReason: r.refusal.reason,
	}
	if w.key[:1] == clientKind {
		d.Client = w.key[1:]
	}
	if address, ok := netip.AddrFromSlice([]byte(c.address)); ok {
		d.Address = address.String()
	}
	switch {
	case w.connectedTo != "":
		d.State, d.Node, d.EndReason = Connected, w.connectedTo, ""
	case r.seen == 0:
		d.State = NeverConnected
	}
	return d
}
