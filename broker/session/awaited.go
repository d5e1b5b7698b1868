package session

import (
	"github.com/shoalmq/shoal/broker/packet"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// IsAwaited reports whether a message says that somebody waits for it, or for its response.
func IsAwaited(m *shoalpb.Message) bool { return packet.IsRequestOrResponse(m.Properties) }
