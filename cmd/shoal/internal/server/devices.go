package server

import (
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/peerquery"
	"github.com/shoalmq/shoal/cmd/shoal/internal/devices"
)

// The table of devices may take a part of the memory limit. Its maximum bounds the work of a list.
const (
	devicesMemoryDivisor = 32
	maxDevicesBytes      = 64 << 20
)

// openDevices needs the node. The broker opens later, but before anybody asks for its activity.
func (s *Server) openDevices(memory int64) *devices.Registry {
	id, limit := s.config.NodeID, int64(maxDevicesBytes)
	if memory > 0 {
		limit = min(limit, memory/devicesMemoryDivisor)
	}
	return devices.Open(devices.Config{
		Node: id, DataDir: s.config.DataDir, MaxBytes: int(limit), Log: s.log.With("component", "devices", "node", id),
		Now: s.env.now, Cluster: s.node, Peers: peerquery.DevicePeers(id, s.node), Place: s.node.Reporter.Place, IsRotating: s.isRotating,
		ReportActivity: func(within time.Duration) { s.broker.ReportActivity(within) },
	})
}
