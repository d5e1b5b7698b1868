package e2e

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/trust"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// BenchmarkMeasureImportedPasswords counts the hashes of 2,000 logins at a cold start, a failover and a rolling restart.
// All devices come at once with Argon2id passwords, give up after 10 s, and then try the next node. Each publishes one
// reading. SHOAL_DEVICES sets another number, up to 10,000.
func BenchmarkMeasureImportedPasswords(b *testing.B) {
	const password = "correct-horse-42"
	devices, err := strconv.Atoi(cmp.Or(os.Getenv("SHOAL_DEVICES"), "2000"))
	must(b, err)
	c := newCluster(b, 3, 3)
	at := func(name string) string { return filepath.Join(c.dir, "secrets", name) }
	_, err = trust.Create(at(""), trust.EachOne([]string{"127.0.0.1"}), 24*time.Hour)
	must(b, err)
	for _, n := range c.nodes {
		n.flags = append(n.flags, "--cluster-ca="+at("ca.crt"), "--cluster-cert="+at("127.0.0.1.crt"), "--cluster-key="+at("127.0.0.1.key"), "--gossip-key-file="+at("gossip.key"))
	}
	addrs := c.addUsersListeners()
	c.serve()
	hash, err := auth.HashPassword([]byte(password)) // proofs are by user, so one hash for all saves the nodes nothing
	must(b, err)
	var records []types.UserRecord
	for i := range devices {
		records = append(records, types.UserRecord{Name: deviceName(i), Hashes: []string{hash}})
	}
	for batch := range slices.Chunk(records, types.MaxImportUsers) {
		c.nodes[0].changeUsers("users/import", types.Import{Users: batch})
	}
	var tally readingTally
	c.read(b, "app", sensorFilter, &tally)
	hashes := func() (sum int) {
		for _, n := range c.nodes {
			if n.running() {
				sum += int(n.metric("shoal_passwords_hashed_total"))
			}
		}
		return sum
	}
	events := []struct {
		name string
		do   func()
	}{
		{"cold start", func() {}},
		{"kill -9 of a node", func() { c.nodes[0].kill() }},
		{"rolling restart", func() {
			c.serve()
			for _, n := range c.nodes {
				n.restart(program)
				c.awaitReady()
			}
		}},
	}
	fmt.Println("| after | all are in after | failed attempts | hashes |\n|---|---|---|---|")
	for round, event := range events {
		event.do()
		var failures atomic.Int64
		var fleet sync.WaitGroup
		before, began := hashes(), time.Now()
		for i := range devices {
			fleet.Go(func() {
				for try := 0; sendOneReading(addrs[(i+round+try)%len(addrs)], i, round, password) != nil; try++ {
					if failures.Add(1); time.Since(began) > 20*time.Minute {
						b.Errorf("%s does not get in", deviceName(i))
						return
					}
					time.Sleep(time.Second) // as a device does
				}
			})
		}
		fleet.Wait()
		fmt.Printf("| %s | %.1f s | %d | %d |\n", event.name, time.Since(began).Seconds(), failures.Load(), hashes()-before)
	}
	tally.await(b, "the application", len(events)*devices)
	fmt.Printf("%d acknowledged, %d lost\n", len(events)*devices, len(events)*devices-int(tally.distinct.Load()))
}

// sendOneReading logs a device in, and publishes its reading number n for a readingTally.
func sendOneReading(addr string, device, n int, password string) error {
	w, err := dialWire(addr, packet.V5)
	if err != nil {
		return err
	}
	defer w.Close()
	hello := (&access{user: deviceName(device), password: password}).sign(&packet.Connect{ClientID: deviceName(device), CleanStart: true})
	connack, err := ask[*packet.Connack](w, hello, devicePatience)
	if err != nil {
		return err
	}
	if connack.Code.Failed() {
		return fmt.Errorf("CONNACK: %s", connack.Code)
	}
	p := &packet.Publish{Topic: fmt.Append(nil, "plant/data/", device), QoS: 1, PacketID: 1, Payload: fmt.Appendf(nil, `{"d":%d,"n":%d,"ok":true}`, device, n)}
	puback, err := ask[*packet.Ack](w, p, devicePatience)
	if err == nil && puback.Code.Failed() {
		err = fmt.Errorf("PUBACK: %s", puback.Code)
	}
	return err
}
