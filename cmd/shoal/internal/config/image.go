package config

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/storage"
)

// The container image sets these variables. Unlike SHOAL_CONFIG and SHOAL_DATA_DIR, they give way
// to whatever the user mounts.
const (
	envDefaultConfig  = "SHOAL_DEFAULT_CONFIG"
	envDefaultDataDir = "SHOAL_DEFAULT_DATA_DIR"
)

// hostname is replaced by tests.
var hostname = os.Hostname

// generatedHostName matches the name that Docker and Podman give a container without --hostname.
var generatedHostName = lazyregexp.New(`^[0-9a-f]{12}$`)

// defaultFile returns the image's configuration file, or "" if there is none: a directory that is
// mounted for certificates may hide it.
func defaultFile(environ []string) string {
	path := lookupEnv(environ, envDefaultConfig)
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	return path
}

// deriveDataDir keeps a container from starting as an empty node beside a volume that holds one.
func (c *draft) deriveDataDir() error {
	from := c.origin["data-dir"]
	if c.imageDataDir == "" || from.kind > fromFile || holdsNode(c.DataDir) {
		return nil
	}
	if from.kind == fromDefault {
		c.DataDir = c.imageDataDir
		c.origin["data-dir"] = source{fromEnv, envDefaultDataDir, c.imageDataDir}
	} else if holdsNode(c.imageDataDir) {
		return fmt.Errorf("%s: %q is empty, but %s holds a node's data; remove data-dir from the file, or set %s to the intended directory", from.where, c.DataDir, c.imageDataDir, EnvName("data-dir"))
	}
	return nil
}

// holdsNode reports whether a node has used the directory, even if it is damaged now.
func holdsNode(dir string) bool {
	_, err := storage.ReadIdentity(dir)
	return !errors.Is(err, fs.ErrNotExist)
}

// takesDefaultNodeID reports whether a new node on this host is named default-node-id. All
// containers of an image share that name, so nodes of a cluster take their host names. Only its
// first node, which joins nobody, keeps the default rather than a generated name.
func (c *draft) takesDefaultNodeID(host string) bool {
	return c.defaultNodeID != "" && len(c.Join) == 0 && (Loopback(c.RPCAddr) || generatedHostName.MatchString(host))
}
