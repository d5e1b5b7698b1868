package scenario_test

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cluster/trust"
)

const addDevice = "shoal user add s1 --group devices --stdin; cp shoal-cluster/ca.crt device.crt"

// renewAll is what security.md says. Somebody pauses between the two files.
const renewAll = `for host in 10.0.0.1 10.0.0.2 10.0.0.3; do
  rm shoal-cluster/$host/node.crt shoal-cluster/$host/node.key
  shoal init $host
  scp shoal-cluster/$host/node.crt root@$host:/etc/shoal/
  for i in 1 2 3 4; do sleep 5; shoal health; done
  scp shoal-cluster/$host/node.key root@$host:/etc/shoal/
done`

// TestInitClusterChangesItsCA: the steps of reference/security.md keep the devices, and the folder works afterwards.
func TestInitClusterChangesItsCA(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		s := newInitSite(t)
		s.run(addDevice + "; cp device.crt old.crt")
		first, rest := s.manual("reference/security.md", "--rotate add"), s.manual("reference/security.md", "--rotate switch", "--rotate finish")
		steps := first + "cp shoal-cluster/ca.crt device.crt\n" + rest
		served := 0
		s.run(strings.ReplaceAll(steps, "&& copy", "&& check && copy && check"), func() {
			s.expectServed("device.crt")
			s.run("shoal health")
			served++
		})
		if served != 6 {
			t.Fatalf("%d checks in three steps", served)
		}
		if _, err := s.shoal("cluster", "members", "--ca=old.crt"); err == nil {
			t.Error("the nodes still use the old CA")
		}
		s.run(renewAll)
		s.expectHealthy()
		s.powerCut()
		s.run("shoal init 10.0.0.4")
		s.install("10.0.0.4")
		s.expectServed("device.crt")
	})
}

// TestHealthOfDeviceWithOldCA: health asks for action until a device that the new CA has locked out is back, at whichever
// node it had logged in, and also while it sleeps.
func TestHealthOfDeviceWithOldCA(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		s := newInitSite(t)
		rotate := func(step string) {
			s.run("shoal init --rotate " + step + "; for h in 10.0.0.{1,2,3}; do scp shoal-cluster/$h/{ca.crt,gossip.key,node.*} root@$h:/etc/shoal/; done; sleep 40")
		}
		publish := func(node int, ca string) error {
			t.Setenv("SHOAL_BROKER", "mqtts://"+hostOf(s.Machine(node))+":8883")
			t.Setenv("SHOAL_BROKER_CA", ca)
			_, err := s.shoal("pub", "-u", "s1", "-P", devicePassword, "-q", "1", "-t", "devices/s1/t", "-m", "1")
			return err
		}
		expectAfterFailures := func(pause time.Duration, needsAction bool, text string) {
			t.Helper()
			for range 3 {
				if publish(1, "device.crt") == nil {
					t.Fatal("a device with the old CA connects")
				}
			}
			time.Sleep(pause)
			if out, err := s.shoal("health"); (err != nil) != needsAction || !strings.Contains(out, text) {
				t.Errorf("want %q, with action: %t; got %v\n%s", text, needsAction, err, out)
			}
		}
		s.run(addDevice)
		rotate("add")
		rotate("switch")
		expectAfterFailures(15*time.Second, false, "No login is known from there")
		must(publish(0, "shoal-cluster/ca.crt"))
		time.Sleep(time.Second)
		expectAfterFailures(2*time.Minute, true, `"s1"`)
		must(s.Machine(1).Stop())
		_, err := s.Machine(1).Start()
		must(err)
		time.Sleep(30 * time.Second)
		if out, err := s.shoal("health"); err == nil || !strings.Contains(out, `"s1"`) {
			t.Errorf("after a restart: %v\n%s", err, out)
		}
		must(publish(2, "shoal-cluster/ca.crt"))
		s.run("sleep 45; shoal health")
		rotate("finish")
		expectAfterFailures(15*time.Second, false, `"s1"`)
	})
}

// TestHealthOfMissedRotation: a node that has not got the files of a step is named before the next step can cut it off.
func TestHealthOfMissedRotation(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		s := newInitSite(t)
		for step, setting := range []string{"cluster-ca: 2 CAs", "gossip-key-file: 2 keys", "cluster-ca: 1 CA"} {
			const copyTo = "for h in %s; do scp shoal-cluster/$h/{ca.crt,gossip.key,node.*} root@$h:/etc/shoal/; done; sleep 30"
			s.run("shoal init --rotate " + []string{"add; ", "switch; ", "finish; "}[step] + fmt.Sprintf(copyTo, "10.0.0.1 10.0.0.2"))
			if out, err := s.shoal("health"); err == nil || !strings.Contains(out, "Nodes disagree on "+setting) || !strings.Contains(out, "on "+hostOf(s.Machine(2))) {
				t.Errorf("step %d: %v\n%s", step+1, err, out)
			}
			s.run(fmt.Sprintf(copyTo, "10.0.0.3") + "; shoal health")
		}
	})
}

// TestInitClusterReplacesItsMachines: env keeps working, and the new nodes start without the first ones.
func TestInitClusterReplacesItsMachines(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		s := newInitSite(t)
		s.run(addDevice)
		for i := range 3 {
			s.run(fmt.Sprint("shoal init 10.0.0.", i+4))
			s.install(fmt.Sprint("10.0.0.", i+4))
			s.run(strings.ReplaceAll(s.manual("nodes.md", "shoal cluster remove"), " 10.0.0.4 ", fmt.Sprintf(" 10.0.0.%d ", i+1)))
			s.Machine(i).PowerOff()
		}
		s.expectServed("device.crt")
		s.powerCut()
		s.expectServed("device.crt")
	})
}

// TestInitClusterIsLost: unchanged devices log in to a new cluster from the kept folder.
func TestInitClusterIsLost(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		s := newInitSite(t)
		s.run(addDevice)
		s.expectServed("device.crt")
		for _, m := range s.Machines() {
			m.PowerOff()
		}
		s.run("shoal init --new-cluster 10.0.0.4 10.0.0.5 10.0.0.6")
		s.install("10.0.0.4 10.0.0.5 10.0.0.6")
		s.run("shoal restore shoal.backup")
		s.expectServed("device.crt")
	})
}

// TestHealthOfAuthority: a notice comes in the last year, or the last sixth, and gives way to the warning.
func TestHealthOfAuthority(t *testing.T) {
	const day = 24 * time.Hour
	for _, tc := range []struct {
		life, left time.Duration
		want       []string
	}{
		{3650 * day, 370 * day, nil},
		{3650 * day, 360 * day, []string{"notice ca_expiring a"}},
		{3650 * day, 20 * day, []string{"notice ca_expiring a"}},
		{3650 * day, 10 * day, []string{"warning certificate_expiring a"}},
		{360 * day, 70 * day, nil},
		{360 * day, 50 * day, []string{"notice ca_expiring a"}},
	} {
		worldtest.Run(t, func(t *testing.T) {
			c, dir := newCluster(t, 1), t.TempDir()
			in := func(name string) string { return filepath.Join(dir, name) }
			_, err := trust.Create(dir, []trust.Wanted{{Name: "node", Hosts: []string{hostOf(c.Machine(0))}}}, 825*day)
			must(err)
			pair, err := tls.LoadX509KeyPair(in("ca.crt"), in("ca.key"))
			must(err)
			ca := pair.Leaf
			ca.NotBefore, ca.NotAfter = time.Now().Add(tc.left-tc.life), time.Now().Add(tc.left)
			der, err := x509.CreateCertificate(rand.Reader, ca, ca, ca.PublicKey, pair.PrivateKey)
			must(err)
			must(os.WriteFile(in("ca.crt"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
			c.Machine(0).Flags = []string{"--cluster-ca=" + in("ca.crt"), "--cluster-cert=" + in("node.crt"), "--cluster-key=" + in("node.key"), "--gossip-key-file=" + in("gossip.key")}
			expectProblems(t, c.Start().Process(0), tc.want...)
		})
	}
}
