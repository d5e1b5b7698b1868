package scenario_test

import (
	"crypto/tls"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cluster/trust"
)

// TestTicketsWorkAtEveryNode: each node has its own certificate, as after shoal init.
func TestTicketsWorkAtEveryNode(t *testing.T) {
	for security, isShared := range map[string]bool{"require": true, "speak": false} {
		worldtest.Run(t, func(t *testing.T) {
			c, dir := newCluster(t, 3, "--allow-anonymous"), t.TempDir()
			for _, m := range c.Machines() {
				host, _, _ := net.SplitHostPort(m.Host.Addr(0))
				_, err := trust.Create(dir, []trust.Wanted{{Name: m.Name, Hosts: []string{host}}}, 24*time.Hour)
				must(err)
				cert, key := filepath.Join(dir, m.Name+".crt"), filepath.Join(dir, m.Name+".key")
				m.Flags = []string{
					"--cluster-security=" + security, "--cluster-ca=" + filepath.Join(dir, "ca.crt"), "--gossip-key-file=" + filepath.Join(dir, "gossip.key"),
					"--cluster-cert=" + cert, "--cluster-key=" + key, "--mqtts-addr=" + m.Host.Addr(8883), "--tls-cert=" + cert, "--tls-key=" + key,
				}
			}
			c.Start()
			time.Sleep(10 * time.Second)
			var devices []*tls.Config
			for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
				devices = append(devices, &tls.Config{InsecureSkipVerify: true, ServerName: "shoal", MaxVersion: version, ClientSessionCache: tls.NewLRUClientSessionCache(1)})
			}
			expectResumes := func(want bool, node int) {
				t.Helper()
				for _, device := range devices {
					nc, err := c.Clients.Dial(t.Context(), c.Machine(node).Host.Addr(8883))
					must(err)
					over := tls.Client(nc, device)
					client := mqtttest.Over(t, over, packet.V5)
					client.Connect()
					client.Disconnect()
					if got := over.ConnectionState().DidResume; got != want {
						t.Errorf("with %s and %s, node %d resumes: %t", security, tls.VersionName(device.MaxVersion), node, got)
					}
				}
			}
			expectResumes(false, 0)
			expectResumes(true, 0)
			expectResumes(isShared, 1)
			expectResumes(isShared, 2)
			for i, p := range c.Processes() {
				restart(t, p, p.Machine.Flags...)
				time.Sleep(5 * time.Second)
				if i == 2 {
					expectResumes(isShared, 0)
				}
			}
		})
	}
}
