package admission

import (
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/access"
)

// OperatorBan is a ban that an operator has set for the whole cluster. One of Client, User and
// Network is set.
type OperatorBan struct {
	Client, User string
	Network      netip.Prefix
	Reason       string    // for the log; clients do not see it
	Until        time.Time // zero for a ban without an end
}

// String says what is banned.
func (b *OperatorBan) String() string {
	switch {
	case b.Client != "":
		return "client " + b.Client
	case b.User != "":
		return "user " + b.User
	}
	return "address " + b.Network.String()
}

// operatorBans finds the ban of a client. It does not change.
type operatorBans struct {
	clients, users map[string]*OperatorBan
	networks       map[netip.Prefix]*OperatorBan
	bits           []int // the lengths of the prefixes in networks, each once
}

// newOperatorBans returns nil if there are no bans.
func newOperatorBans(list []OperatorBan) *operatorBans {
	if len(list) == 0 {
		return nil
	}
	o := &operatorBans{clients: make(map[string]*OperatorBan), users: make(map[string]*OperatorBan), networks: make(map[netip.Prefix]*OperatorBan)}
	for i := range list {
		switch b := &list[i]; {
		case b.Client != "":
			o.clients[b.Client] = b
		case b.User != "":
			o.users[b.User] = b
		default:
			o.networks[b.Network.Masked()] = b
			if !slices.Contains(o.bits, b.Network.Bits()) {
				o.bits = append(o.bits, b.Network.Bits())
			}
		}
	}
	return o
}

// find returns the ban that applies to a client now, nil if there is none. o may be nil. The other
// parameters are those of Control.AdmitUnbanned.
func (o *operatorBans) find(client string, who *access.Identity, from func() *access.Peer) *OperatorBan {
	if o == nil {
		return nil
	}
	now := time.Now()
	isActive := func(b *OperatorBan) bool { return b != nil && (b.Until.IsZero() || now.Before(b.Until)) }
	if b := o.clients[client]; isActive(b) {
		return b
	}
	if who != nil && isActive(o.users[who.Username]) {
		return o.users[who.Username]
	}
	if len(o.bits) == 0 {
		return nil
	}
	ip := ipOf(from().Remote)
	for _, bits := range o.bits {
		if p, err := ip.Prefix(bits); err == nil && isActive(o.networks[p]) { // an error: too long for IPv4
			return o.networks[p]
		}
	}
	return nil
}

// ipOf returns the address of a client without its port. It is invalid for a client of a Unix
// socket.
func ipOf(a net.Addr) netip.Addr {
	tcp, ok := a.(*net.TCPAddr)
	if !ok {
		return netip.Addr{}
	}
	ip, _ := netip.AddrFromSlice(tcp.IP)
	return ip.Unmap()
}
