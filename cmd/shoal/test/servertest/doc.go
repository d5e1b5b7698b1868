// Package servertest runs real servers for tests, in virtual time and on the simulated network and disks of package
// worldtest:
//
//	worldtest.Run(t, func(t *testing.T) {
//		c := servertest.Start(t, 3, "--shards=2")
//		sub := c.Process(0).Dial(packet.V5)
//		c.Machine(1).Kill()
//		…
//	})
//
// A server has the defaults of shoal serve, but for its addresses, and it allows anonymous clients.
// The package also has the client that reconnects and the checker of what such clients have sent and
// received. These two work with real processes too.
package servertest
