package scenario_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

const imageShards = 6

// imageFleet is persistent devices that subscribe to retained images on three nodes.
type imageFleet struct {
	t       *testing.T
	c       *servertest.Cluster
	nodes   []*node
	devices []*mqtttest.Client
	// values are the retained payloads by topic.
	values map[string][]byte
	// logged is what logBytes was at the last expectLogged.
	logged int
	// deleted is the size of former values, which the shards may still have cached.
	deleted int
}

func newImageFleet(t *testing.T, devices int, flags ...string) *imageFleet {
	c := newCluster(t, 3, append(flags, fmt.Sprint("--shards=", imageShards))...)
	return &imageFleet{t: t, c: c, nodes: startAll(c), devices: make([]*mqtttest.Client, devices), values: map[string][]byte{}}
}

func randomImage(seed byte, size int) []byte {
	b := make([]byte, size)
	rand.NewChaCha8([32]byte{seed}).Read(b)
	return b
}

// retain publishes with QoS 2, so that each subscription gets its own QoS. expiry is 0 for none.
func (f *imageFleet) retain(topic string, payload []byte, expiry uint32) {
	c := f.nodes[0].Dial(packet.V5)
	c.AutoAck = true
	c.Connect(mqtttest.ID("ota"))
	c.Write(&packet.Publish{Topic: []byte(topic), Payload: payload, QoS: 2, PacketID: 1, Retain: true, HasExpiry: expiry > 0, MessageExpiry: expiry})
	c.ExpectAck(packet.TypePubrec, 1, packet.CodeSuccess)
	mqtttest.Expect[*packet.Ack](c)
	c.Disconnect()
	if len(payload) > 0 {
		f.values[topic] = payload
		return
	}
	f.deleted += len(f.values[topic])
	delete(f.values, topic)
}

func (f *imageFleet) connect(i int) {
	if d := f.devices[i]; d != nil {
		d.Close()
	}
	f.devices[i] = f.nodes[i%len(f.nodes)].Dial(packet.V5)
	f.devices[i].AutoAck = true
	f.devices[i].Connect(mqtttest.ID(fmt.Sprint("device-", i)), mqtttest.Resume(), mqtttest.Expiry(1<<20))
}

// subscribe does not wait. The devices take turns with QoS 0, 1 and 2.
func (f *imageFleet) subscribe(i int, filter string) {
	f.devices[i].Write(&packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: filter, QoS: packet.QoS(i / 3 % 3)}}})
}

// download expects each retained value once, and returns the last of them.
func (f *imageFleet) download(i int) (last *packet.Publish) {
	f.t.Helper()
	got := map[string]bool{}
	for open := 1; open > 0 || len(got) < len(f.values); { // SUBACK and PUBRELs
		switch p := f.devices[i].Next().(type) {
		case *packet.Publish:
			name := string(p.Topic)
			if got[name] || !p.Retain || int(p.QoS) != i/3%3 || !bytes.Equal(p.Payload, f.values[name]) {
				f.t.Fatalf("device %d gets %s with %d bytes, QoS %d, RETAIN %t", i, name, len(p.Payload), p.QoS, p.Retain)
			}
			got[name], last, open = true, p, open+int(p.QoS/2)
		default:
			open--
		}
	}
	return last
}

// crowd lets all devices connect and subscribe at once.
func (f *imageFleet) crowd(filter string) {
	f.t.Helper()
	for i := range f.devices {
		f.connect(i)
	}
	for i := range f.devices {
		f.subscribe(i, filter)
	}
	f.expectStored()
	for i := range f.devices {
		f.download(i)
	}
	time.Sleep(time.Second) // for the acknowledgements
}

// sumOf adds up the series of a metric that have a label.
func sumOf(p *node, name, label string) (sum int) {
	_, text := p.Get("/metrics")
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, name+"{") && strings.Contains(line, label) {
			value, err := strconv.ParseFloat(strings.Fields(line)[1], 64)
			must(err)
			sum += int(value)
		}
	}
	return sum
}

// logBytes returns about how many bytes of log entries the nodes have made: each goes to two followers.
func (f *imageFleet) logBytes() (bytes int) {
	for _, p := range f.nodes {
		bytes += sumOf(p, "shoal_cluster_sent_bytes_total", `kind="entries"`)
	}
	return bytes / 2
}

func (f *imageFleet) valueBytes() (bytes int) {
	for _, v := range f.values {
		bytes += len(v)
	}
	return bytes
}

// expectLogged fails if the logs have got more than so many copies of the values since the last call.
func (f *imageFleet) expectLogged(what string, copies int) {
	f.t.Helper()
	const bytesOfDevice = 1500 // its other commands
	was := f.logged
	f.logged = f.logBytes()
	f.t.Logf("%s: %d bytes of log entries", what, f.logged-was)
	if most := copies*f.valueBytes() + len(f.devices)*bytesOfDevice; f.logged-was > most {
		f.t.Errorf("%s: the logs have got %d bytes, want at most %d", what, f.logged-was, most)
	}
}

// expectStored fails unless each shard has the values at most once beside their registers, when all pages are queued.
func (f *imageFleet) expectStored() {
	f.t.Helper()
	time.Sleep(3 * time.Second)
	if got, most := sumOf(f.nodes[0], "shoal_shard_body_bytes", `where="all"`), (imageShards+2)*(f.valueBytes()+f.deleted); got > most || got == 0 {
		f.t.Errorf("a node stores %d bytes of messages, want at most %d", got, most)
	}
}

// TestRetainedImageIsLoggedOnceForEachShard: 400 devices subscribe to it, again after a reconnect, and after a node has died.
func TestRetainedImageIsLoggedOnceForEachShard(t *testing.T) {
	skipIfShort(t)
	for _, size := range []int{500_000, 20_000} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				f := newImageFleet(t, 400)
				f.retain("fw/image", randomImage(1, size), 0)
				f.logged = f.logBytes()
				f.crowd("fw/image")
				f.expectLogged("crowd", imageShards)
				f.crowd("fw/image")
				f.expectLogged("reconnect", 0)
				f.c.Machine(2).PowerOff()
				time.Sleep(30 * time.Second)
				f.nodes = f.nodes[:2]
				f.logged = f.logBytes()
				f.crowd("fw/image")
				f.expectLogged("failover", 0)
			})
		})
	}
}

// TestRetainedImageForDevicesOneByOne: each has finished before the next one comes. The image has left memory meanwhile, and
// each gets what is left of its Message Expiry Interval.
func TestRetainedImageForDevicesOneByOne(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		f := newImageFleet(t, 60, "--queue-memory=1MiB")
		for _, expiry := range []uint32{3600, 500} { // the same payload again
			f.retain("fw/image", randomImage(1, 500_000), expiry)
			f.logged = f.logBytes()
			published := time.Now()
			for i := range f.devices {
				time.Sleep(time.Second)
				f.connect(i)
				f.subscribe(i, "fw/image")
				got, want := f.download(i).MessageExpiry, float64(expiry)-time.Since(published).Seconds()
				if float64(got) < want-1.5 || float64(got) > want+1.5 {
					t.Fatalf("device %d gets an interval of %d s, want %.1f", i, got, want)
				}
				f.devices[i].Unsubscribe("fw/image")
			}
			f.expectLogged("one by one", imageShards+1)
		}
	})
}

// TestRetainedImagesBesideSmallValues: one filter matches them all. An image is replaced by one of the same size, and another is
// deleted, while no shard has a subscriber that would tell it.
func TestRetainedImagesBesideSmallValues(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		f := newImageFleet(t, 60)
		for i, name := range []string{"a", "b", "c"} {
			f.retain("fw/"+name, randomImage(byte(i), 200_000), 0)
			f.retain("fw/"+name+"/version", []byte(name), 0)
		}
		f.logged = f.logBytes()
		f.crowd("fw/#")
		f.expectLogged("crowd", imageShards+1)
		for _, d := range f.devices {
			d.Unsubscribe("fw/#")
		}
		f.retain("fw/a", randomImage(9, 200_000), 0)
		f.retain("fw/b", nil, 0)
		f.logged = f.logBytes()
		f.crowd("fw/#")
		f.expectLogged("after the changes", imageShards/2+1)
	})
}

// TestRetainedImageIsReplacedDuringCrowd: every device ends with the new one.
func TestRetainedImageIsReplacedDuringCrowd(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		f := newImageFleet(t, 120)
		former, latest := randomImage(1, 100_000), randomImage(2, 100_000)
		f.retain("fw/image", former, 0)
		for i := range f.devices {
			f.connect(i)
		}
		f.logged = f.logBytes()
		for i := range f.devices {
			if f.subscribe(i, "fw/image"); i == len(f.devices)*2/3 {
				f.retain("fw/image", latest, 0)
			}
			time.Sleep(time.Millisecond)
		}
		time.Sleep(5 * time.Second)
		for i, d := range f.devices {
			var last []byte
			for _, p := range d.Ping() {
				if m, ok := p.(*packet.Publish); ok {
					last = m.Payload
				}
			}
			if !bytes.Equal(last, latest) {
				t.Errorf("device %d ends with %d bytes; the former image: %t", i, len(last), bytes.Equal(last, former))
			}
		}
		f.expectLogged("crowd", 5*imageShards) // both images, and the live message with its outbox
	})
}

// TestBackupHasRetainedImageOnceForEachShard: the devices have not acknowledged it, and get it from the restored cluster.
func TestBackupHasRetainedImageOnceForEachShard(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		f, image := newImageFleet(t, 60), randomImage(1, 100_000)
		f.retain("fw/image", image, 0)
		for i := range f.devices {
			f.connect(i)
			f.devices[i].AutoAck = false
			f.devices[i].Subscribe("fw/image", 1)
			mqtttest.Expect[*packet.Publish](f.devices[i])
			f.devices[i].Disconnect()
		}
		file := filepath.Join(t.TempDir(), "backup")
		expectOutput(t, f.nodes[0], "", "backup", file)
		if info, err := os.Stat(file); err != nil || info.Size() > int64((imageShards+2)*len(image)) {
			t.Fatalf("%+v, %v", info, err)
		}
		f.nodes = []*node{restoreTiny(t, file)}
		for i := range f.devices {
			f.connect(i)
			if p := mqtttest.Expect[*packet.Publish](f.devices[i]); !bytes.Equal(p.Payload, image) {
				t.Fatalf("device %d gets %d bytes", i, len(p.Payload))
			}
		}
	})
}
