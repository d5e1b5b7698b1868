package message

import (
	"fmt"
	"unsafe"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// MountProperties returns a Forward block with the cluster's name for its Response Topic. So a service of the operator answers
// into the tenant that has asked, whichever topic that names. The error is for a name that is then too long.
func MountProperties(block []byte, ns *topic.Namespace) ([]byte, error) {
	own := packet.ResponseTopic(block)
	if own == nil {
		return block, nil
	}
	name := ns.Mount(string(own))
	if len(name) > topic.MaxBytes {
		return nil, fmt.Errorf("response %w", topic.ErrTooLong)
	}
	return packet.WithResponseTopic(block, name), nil
}

// FillOwnPublish is FillPublish with the names of a tenant, or those of the cluster if ns is nil. The client's permissions
// must keep a message outside the tenant from being sent. A Response Topic outside the tenant stays as it is.
func FillOwnPublish(p *packet.Publish, m *shoalpb.Message, ns *topic.Namespace) {
	if FillPublish(p, m); ns == nil {
		return
	}
	own, _ := ns.Unmount(m.Topic)
	if prefix := m.History.GetPrefix(); prefix != "" {
		own = prefix + own
	}
	p.Topic = unsafe.Slice(unsafe.StringData(own), len(own)) // as in FillPublish
	if name := packet.ResponseTopic(p.Forward); name != nil {
		if own, ok := ns.Unmount(string(name)); ok {
			p.Forward = packet.WithResponseTopic(p.Forward, own)
		}
	}
}
