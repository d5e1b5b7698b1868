package conformance

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	"github.com/shoalmq/shoal/storage"
)

// usedMachine returns the machine of a single node that has been in use, and has stopped.
func usedMachine(t *testing.T) (*servertest.Cluster, *servertest.Machine) {
	c := servertest.Start(t, 1, "--shards=2")
	fill(c.Process(0), 100)
	if err := c.Machine(0).Stop(); err != nil {
		t.Fatal(err)
	}
	return c, c.Machine(0)
}

// fill leaves a durable session with messages.
func fill(n *node, count int) {
	sub, pub := n.Dial(packet.V5), n.Dial(packet.V5)
	sub.Connect(mqtttest.ID("s"), mqtttest.Expiry(3600))
	sub.Subscribe("a", 1)
	sub.Disconnect()
	pub.Connect(mqtttest.ID("p"))
	for i := range count {
		pub.Publish("a", strings.Repeat(fmt.Sprint(i), 100), 1)
	}
	pub.Disconnect()
}

// image is what the files of a directory hold.
func image(dir string) (map[string][]byte, error) {
	files := map[string][]byte{}
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		name, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		files[name], err = os.ReadFile(path)
		return err
	})
	return files, err
}

// fingerprint is a directory in few words, without the lock's, which name the
// last process.
func fingerprint(t *testing.T, dir string, except ...string) string {
	t.Helper()
	files, err := image(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range append(except, "lock") {
		delete(files, name)
	}
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(files)) {
		fmt.Fprintf(&b, "%s %d %x\n", name, len(files[name]), sha256.Sum256(files[name]))
	}
	return b.String()
}

// change writes a file as edit makes it.
func change(t *testing.T, path string, edit func([]byte) []byte) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(path, edit(b), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// rewrite changes one value of the identity and makes its sum right.
func rewrite(t *testing.T, dir, key string, value any) {
	t.Helper()
	change(t, filepath.Join(dir, "identity"), func(b []byte) []byte {
		line, _, _ := bytes.Cut(b, []byte("\n"))
		var all map[string]any
		if err := json.Unmarshal(line, &all); err != nil {
			t.Fatal(err)
		}
		if _, known := all[key]; !known {
			t.Fatalf("no %s in %s", key, line)
		}
		all[key] = value
		line, err := json.Marshal(all)
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Appendf(line, "\ncrc32c %08x\n", crc32.Checksum(line, crc32.MakeTable(crc32.Castagnoli)))
	})
}

// flip changes one bit of what a file stores: the middle one of those that
// matter, for parts of the file are unused.
func flip(t *testing.T, dir, name string) {
	t.Helper()
	path := filepath.Join(dir, name)
	good, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	used := len(bytes.TrimRight(good, "\x00"))
	for i := range 200 {
		b := bytes.Clone(good)
		b[(used/2+i*1031)%used] ^= 0x10
		if err := os.WriteFile(path, b, 0o600); err != nil {
			t.Fatal(err)
		}
		found := false
		if err := storage.Verify(dir, func(string, string) { found = true }); err != nil {
			t.Fatal(err)
		}
		if found {
			return
		}
	}
	t.Fatalf("no bit of %s matters", name)
}
