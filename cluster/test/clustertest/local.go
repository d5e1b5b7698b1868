package clustertest

import shoalpb "github.com/shoalmq/shoal/proto"

// IdleLocal has the methods of outbound.Local except Deliver, for an MQTT side without publishers to slow or members
// to relieve. A test embeds it and adds Deliver.
type IdleLocal struct{}

func (IdleLocal) SlowFor(string, *shoalpb.Slowdown)   {}
func (IdleLocal) ShareClients(string, int) []string   { return nil }
func (IdleLocal) SharesBehind(bool) map[string]uint32 { return nil }
func (IdleLocal) RelieveShare(string, int) int        { return 0 }
func (IdleLocal) Figures() map[string]float64         { return nil }
