package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// places are the namespaces of sites, in the order of islandAddr: the test's own, and one for each node.
var places = [...]string{"hub", "a", "b", "c"}

// sites is an island whose packets all pass through this process, between tun devices. That delays them without
// limiting their rate, and needs no netem in the kernel. The test's own namespace is next to every site.
type sites struct {
	*island
	silent [len(places)]atomic.Bool // neither sends nor receives
}

// inSites runs a measurement in the namespace "hub", as inNamespaces runs a test.
func inSites(b *testing.B, measure func()) {
	if os.Getenv(inHub) != "" {
		measure()
		return
	}
	runInHub(b, func(t testing.TB, prefix string) {
		for _, place := range places {
			t.Cleanup(func() { exec.Command("ip", "netns", "del", prefix+"-"+place).Run() })
			command(t, "", "ip", "netns", "add", prefix+"-"+place)
			command(t, "", "ip", "-n", prefix+"-"+place, "link", "set", "lo", "up")
		}
	}, "-test.run=^$", "-test.benchtime=1x", "-test.bench=^"+strings.ReplaceAll(b.Name(), "/", "$/^")+"$")
}

// newSites connects the namespaces, and prepares a node in each. The round trips are a to b, a to c, and b to c.
func newSites(t testing.TB, shards int, ab, ac, bc time.Duration) *sites {
	s := &sites{island: newIsland(t, shards)}
	roundTrips := [len(places)][len(places)]time.Duration{1: {2: ab, 3: ac}, 2: {1: ab, 3: bc}, 3: {1: ac, 2: bc}}
	var devices []*os.File
	var relays sync.WaitGroup
	t.Cleanup(func() {
		for _, d := range devices {
			d.Close()
		}
		relays.Wait()
	})
	for i, place := range places {
		devices = append(devices, openTun(t, s.prefix+"-"+place, islandAddr(i)))
	}
	for from := range places {
		var lines [len(places)]chan delayedPacket
		for to := range places {
			lines[to] = make(chan delayedPacket, 1<<14)
			relays.Go(func() {
				for p := range lines[to] {
					time.Sleep(time.Until(p.sent.Add(roundTrips[from][to] / 2)))
					if !s.silent[from].Load() && !s.silent[to].Load() {
						devices[to].Write(p.data) // an error is a lost packet
					}
				}
			})
		}
		relays.Go(func() { readPackets(devices[from], lines[:]) })
	}
	return s
}

type delayedPacket struct {
	sent time.Time
	data []byte
}

// readPackets puts each packet of a device on the line to its destination. It closes the lines when the device is closed.
func readPackets(device *os.File, lines []chan delayedPacket) {
	const lastOfDestination = 19 // in the header of IPv4
	buffer := make([]byte, 1<<16)
	for {
		n, err := device.Read(buffer)
		if err != nil {
			break
		}
		if to := int(buffer[lastOfDestination]) - 1; n > lastOfDestination && buffer[0]>>4 == 4 && to >= 0 && to < len(lines) {
			lines[to] <- delayedPacket{time.Now(), append([]byte(nil), buffer[:n]...)}
		}
	}
	for _, line := range lines {
		close(line)
	}
}

// openTun gives a namespace a tun device with an address.
func openTun(t testing.TB, namespace, addr string) *os.File {
	t.Helper()
	var fd int
	err := inNamespace(filepath.Join("/run/netns", namespace), func() error {
		request, err := unix.NewIfreq("tun0")
		if err != nil {
			return err
		}
		request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
		if fd, err = unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0); err != nil {
			return err
		}
		return unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
	})
	if err != nil {
		unavailable(t, "no tun device: %v", err)
	}
	command(t, "", "ip", "-n", namespace, "addr", "add", addr+"/24", "dev", "tun0")
	command(t, "", "ip", "-n", namespace, "link", "set", "tun0", "txqueuelen", "10000", "up")
	return os.NewFile(uintptr(fd), "tun0")
}

// silence drops all packets from and to the site of the i-th node, those of its clients too, until end is called.
func (s *sites) silence(i int) (end func()) {
	s.silent[i+1].Store(true)
	return func() { s.silent[i+1].Store(false) }
}
