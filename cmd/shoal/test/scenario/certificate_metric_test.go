package scenario_test

import (
	"net"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cluster/trust"
)

// TestCertificateMetric: /metrics tells when the certificates of a listener, of the node and
// of its authority end, and follows one that is renewed.
func TestCertificateMetric(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		file := func(name string) string { return filepath.Join(dir, name) }
		const day = 24 * time.Hour
		host, _, _ := net.SplitHostPort(worldtest.Host(1).Addr(0))
		hosts := []string{host}
		if _, err := trust.Create(dir, []trust.Wanted{{Name: "clients", Hosts: hosts}, {Name: "node", Hosts: hosts}}, 90*day); err != nil {
			t.Fatal(err)
		}
		p := startNode(t, "--mqtts-addr=127.0.0.1:8883", "--tls-cert="+file("clients.crt"), "--tls-key="+file("clients.key"),
			"--cluster-ca="+file("ca.crt"), "--cluster-cert="+file("node.crt"), "--cluster-key="+file("node.key"), "--gossip-key-file="+file("gossip.key"))
		expect := func(what string, days map[string]int) {
			t.Helper()
			eventually(t, what, func() bool {
				_, page := p.Get("/metrics")
				rows := regexp.MustCompile(`(?m)^shoal_certificate_expiry_timestamp_seconds\{file="(.*)"\} (.*)$`).FindAllStringSubmatch(page, -1)
				for _, row := range rows {
					end, err := strconv.ParseFloat(row[2], 64)
					left := time.Until(time.Unix(int64(end), 0))
					if want := time.Duration(days[strings.TrimPrefix(row[1], dir+"/")]) * day; err != nil || left > want || left < want-time.Hour {
						return false
					}
				}
				return len(rows) == len(days)
			})
		}
		expect("of the start", map[string]int{"clients.crt": 90, "node.crt": 90, "ca.crt": 3650})
		if _, err := trust.Certify(dir, []trust.Wanted{{Name: "clients", Hosts: hosts}}, 30*day); err != nil {
			t.Fatal(err)
		}
		expect("after a renewal", map[string]int{"clients.crt": 30, "node.crt": 90, "ca.crt": 3650})

		if _, err := trust.Certify(dir, []trust.Wanted{{Name: "clients", Hosts: hosts}}, 6*day); err != nil {
			t.Fatal(err)
		}
		expect("with a short certificate", map[string]int{"clients.crt": 6, "node.crt": 90, "ca.crt": 3650})
		_, page := p.Get("/metrics")
		rows := regexp.MustCompile(`(?m)^shoal_certificate_due_timestamp_seconds\{file=".*"\} (.*)$`).FindAllStringSubmatch(page, -1)
		if len(rows) != 1 {
			t.Fatalf("due: %q", rows)
		}
		if due, _ := strconv.ParseFloat(rows[0][1], 64); time.Until(time.Unix(int64(due), 0)).Round(day) != 5*day {
			t.Errorf("a certificate for six days is due at %v", time.Unix(int64(due), 0))
		}
	})
}
