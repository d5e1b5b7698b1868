package e2e

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

const (
	imageDevices = 400
	// checkpointWait is longer than the delay of a checkpoint, so that a step pays for its writes to the state files.
	checkpointWait = 13 * time.Second
)

// imageRun is three nodes, the devices that get an image, and a sensor that has nothing to do with it.
type imageRun struct {
	b       *testing.B
	c       *cluster
	image   []byte
	devices []*wire
	sensor  *wire
}

// BenchmarkMeasureRetainedImage counts the disk writes of three nodes while 400 persistent devices get one retained message.
// The temporary directory must be on a disk.
func BenchmarkMeasureRetainedImage(b *testing.B) {
	var table strings.Builder
	table.WriteString("| part | written | until all have it | the sensor's longest wait | resident memory of a node: before; peak |\n|---|---|---|---|---|\n")
	part := func(name string, size int, steps func(r *imageRun, measure func(step string, f func()))) {
		b.Run(name, func(b *testing.B) {
			r := startImageRun(b, size)
			steps(r, func(step string, f func()) { fmt.Fprintf(&table, "| %s%s | %s |\n", name, step, r.measure(f)) })
		})
	}
	crowd := func(r *imageRun, measure func(string, func())) {
		r.publish(true)
		time.Sleep(checkpointWait)
		for _, step := range []string{"", ", after a reconnect"} {
			measure(step, func() {
				r.each(imageDevices, r.connect)
				r.each(imageDevices, func(i int) error { return errors.Join(r.subscribe(i), r.download(i)) })
			})
		}
	}
	part("crowd", 500_000, crowd)
	oneByOne := func(r *imageRun, measure func(string, func())) {
		r.publish(true)
		time.Sleep(checkpointWait)
		measure("", func() {
			r.each(1, r.connect)
			r.each(1, func(i int) error { return errors.Join(r.subscribe(i), r.download(i)) })
		})
	}
	part("one-by-one", 500_000, oneByOne)
	part("one-by-one-100B", 100, oneByOne) // what the commits cost without an image
	part("20kB", 20_000, crowd)
	part("live", 500_000, func(r *imageRun, measure func(string, func())) {
		measure("", func() {
			r.each(imageDevices, r.connect)
			r.each(imageDevices, r.subscribe)
			r.publish(false)
			r.each(imageDevices, r.download)
		})
	})
	fmt.Printf("\n%s\n", table.String())
}

func startImageRun(b *testing.B, size int) *imageRun {
	r := &imageRun{b: b, c: newCluster(b, 3, 6).serve(), image: make([]byte, size), devices: make([]*wire, imageDevices)}
	rand.Read(r.image)
	r.c.awaitLeaders()
	application, err := connectWire(r.c.nodes[0].mqtt, packet.V311, "application", false)
	must(b, err)
	must(b, errors.Join(subscribeWire(application, "sensor", packet.QoS1), application.Close())) // so each reading needs a commit
	r.sensor, err = connectWire(r.c.nodes[0].mqtt, packet.V311, "sensor", true)
	must(b, err)
	b.Cleanup(func() {
		for _, w := range append(r.devices, r.sensor) {
			if w != nil {
				w.Close()
			}
		}
	})
	return r
}

func (r *imageRun) publish(retain bool) {
	w, err := connectWire(r.c.nodes[0].mqtt, packet.V311, "publisher", true)
	must(r.b, err)
	defer w.Close()
	_, err = ask[*packet.Ack](w, &packet.Publish{Topic: []byte("image"), Payload: r.image, QoS: 1, PacketID: 1, Retain: retain}, patience)
	must(r.b, err)
}

// each calls f for all devices, for atOnce at a time.
func (r *imageRun) each(atOnce int, f func(i int) error) {
	errs := make([]error, imageDevices)
	var workers sync.WaitGroup
	for first := range atOnce {
		workers.Go(func() {
			for i := first; i < imageDevices; i += atOnce {
				errs[i] = f(i)
			}
		})
	}
	workers.Wait()
	must(r.b, errors.Join(errs...))
}

func (r *imageRun) connect(i int) (err error) {
	if w := r.devices[i]; w != nil {
		w.Close()
	}
	r.devices[i], err = connectWire(r.c.nodes[i%len(r.c.nodes)].mqtt, packet.V311, deviceName(i), false)
	return err
}

func (r *imageRun) subscribe(i int) error { return subscribeWire(r.devices[i], "image", packet.QoS1) }

func (r *imageRun) download(i int) error {
	w := r.devices[i]
	p, err := w.next(time.Now().Add(patience))
	if err != nil {
		return err
	}
	m, ok := p.(*packet.Publish)
	if !ok || !bytes.Equal(m.Payload, r.image) {
		return fmt.Errorf("device %d gets a %T that is not the image", i, p)
	}
	w.append(&packet.Ack{Type: packet.TypePuback, PacketID: m.PacketID})
	return w.flush()
}

// measure runs f while the sensor sends ten readings a second, and returns the cells of a row.
func (r *imageRun) measure(f func()) string {
	written, before, began := r.c.written(), r.resident(), time.Now()
	peak, longest := before, time.Duration(0)
	done := make(chan struct{})
	var watchers sync.WaitGroup
	repeat := func(every time.Duration, step func()) {
		watchers.Go(func() {
			for tick := time.Tick(every); ; {
				select {
				case <-tick:
					step()
				case <-done:
					return
				}
			}
		})
	}
	repeat(50*time.Millisecond, func() { peak = max(peak, r.resident()) })
	repeat(100*time.Millisecond, func() {
		sent := time.Now()
		if _, err := ask[*packet.Ack](r.sensor, &packet.Publish{Topic: []byte("sensor"), Payload: []byte("21.5"), QoS: 1, PacketID: 1}, patience); err != nil {
			r.b.Errorf("sensor: %v", err)
		}
		longest = max(longest, time.Since(sent))
	})
	func() {
		defer watchers.Wait()
		defer close(done)
		f()
	}()
	took := time.Since(began)
	time.Sleep(checkpointWait)
	return fmt.Sprintf("%.0f MB | %.1f s | %d ms | %d MiB; %d MiB", float64(r.c.written()-written)/1e6, took.Seconds(), longest.Milliseconds(), before>>20, peak>>20)
}

// written returns how many bytes all nodes have caused to be written to the disk.
func (c *cluster) written() (bytes int64) {
	for _, n := range c.nodes {
		bytes += c.procField(n, "io", "write_bytes:")
	}
	return bytes
}

// resident returns the memory of the largest node, without the files that it maps.
func (r *imageRun) resident() (bytes int64) {
	for _, n := range r.c.nodes {
		bytes = max(bytes, r.c.procField(n, "status", "RssAnon:")<<10)
	}
	return bytes
}

func (c *cluster) procField(n *node, file, name string) (value int64) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", n.pid(), file))
	_, rest, _ := strings.Cut(string(text), "\n"+name)
	if _, scanErr := fmt.Sscan(rest, &value); err != nil || scanErr != nil {
		c.t.Errorf("read %s of node %s: %v", name, n.name, errors.Join(err, scanErr))
	}
	return value
}
