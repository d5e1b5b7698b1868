package config

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/storage"
)

// storeNode makes dir the data directory of a node.
func storeNode(t *testing.T, dir, name string) {
	t.Helper()
	d, err := storage.Open(dir, storage.Options{NodeID: name})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(d.SetBirth("cluster", 1), d.Close()); err != nil {
		t.Fatal(err)
	}
}

// TestDefaultNodeID: a stored name counts first, and the nodes of a cluster do not share the default.
func TestDefaultNodeID(t *testing.T) {
	defer func() { hostname = os.Hostname }()
	const generated, open = "3f2a9c0d71be", "--insecure-cluster --rpc-addr=:1"
	for _, tc := range []struct{ stored, host, args, id, advertise string }{
		{"", generated, "", "shoal", "127.0.0.1"},
		{"", "chosen", "", "shoal", "127.0.0.1"},
		{"", generated, open, "shoal", "shoal"},
		{"", "chosen", open, "chosen", "chosen"},
		{"", generated, open + " --join=b", generated, generated},
		{"former-host", generated, "", "former-host", "127.0.0.1"},
		{"former-host", generated, open, "former-host", generated},
		{"shoal", generated, open + " --join=b", "shoal", "shoal"},
		{"former-host", generated, open + " --node-id=given", "given", "given"},
	} {
		dir := t.TempDir()
		if tc.stored != "" {
			storeNode(t, dir, tc.stored)
		}
		hostname = func() (string, error) { return tc.host, nil }
		c, err := load(t, nil, append(strings.Fields(tc.args), "--default-node-id=shoal", "--data-dir="+dir)...)
		if err != nil {
			t.Errorf("%+v: %v", tc, err)
		} else if c.NodeID != tc.id || c.AdvertiseHost != tc.advertise {
			t.Errorf("%+v: node %s at %s", tc, c.NodeID, c.AdvertiseHost)
		}
	}
}

// TestDefaultDataDir: whatever file the user mounts, a node finds its data or does not start.
func TestDefaultDataDir(t *testing.T) {
	for _, tc := range []struct{ stored, file, env, want string }{
		{"", "{}", "", "volume"},
		{"volume", "{}", "", "volume"},
		{"data", "{}", "", "./data"},
		{"", "data-dir: other", "", "other"},
		{"other", "data-dir: other", "", "other"},
		{"volume", "data-dir: volume", "", "volume"},
		{"volume", "data-dir: other", "", `c.yaml:1: data-dir: "other" is empty, but volume holds a node's data`},
		{"volume", "data-dir: other", "other", "other"},
	} {
		t.Chdir(t.TempDir())
		if tc.stored != "" {
			storeNode(t, tc.stored, "a")
		}
		write(t, "c.yaml", tc.file)
		c, err := load(t, []string{envDefaultConfig + "=c.yaml", envDefaultDataDir + "=volume", "SHOAL_DATA_DIR=" + tc.env}, "--node-id=a")
		if err != nil && !strings.HasPrefix(err.Error(), tc.want+";") || err == nil && c.DataDir != tc.want {
			t.Errorf("%+v: %s, %v", tc, c.DataDir, err)
		}
	}
}

// TestDefaultConfig: the default file may be absent at the start, but not vanish before a reload.
func TestDefaultConfig(t *testing.T) {
	t.Chdir(t.TempDir())
	environ := []string{envDefaultConfig + "=c.yaml", "SHOAL_NODE_ID=a"}
	if _, err := load(t, environ); err != nil {
		t.Errorf("without the file: %v", err)
	}
	write(t, "c.yaml", "shards: 2")
	write(t, "own.yaml", "shards: 3")
	if c, err := load(t, append(environ, "SHOAL_CONFIG=own.yaml")); err != nil || c.Shards != 3 {
		t.Errorf("the user's file does not count: %v", err)
	}
	c, err := load(t, environ)
	if err != nil || c.Shards != 2 {
		t.Fatalf("the default file does not count: %v", err)
	}
	if err := os.Remove("c.yaml"); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Again(); err == nil {
		t.Error("a reload without the file gave all keys their defaults")
	}
}
