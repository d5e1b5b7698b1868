package trust

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/filewatch"
)

// Stage is a step of the change from open ports to ports with TLS. Nodes that are one stage
// apart can connect to each other. So a cluster can make the change, in either direction,
// by restarting each node twice.
type Stage string

const (
	// Require accepts and makes only connections with TLS.
	Require Stage = "require"
	// Speak makes connections with TLS, and also accepts those without.
	Speak Stage = "speak"
	// Accept makes connections without TLS, and also accepts those with it.
	Accept Stage = "accept"
)

// Config says where the secrets are and how they are used.
type Config struct {
	// CAFile, CertFile, KeyFile and GossipKeyFile must be set all or none. Without them the
	// ports are open.
	CAFile, CertFile, KeyFile, GossipKeyFile string
	// Stage is how far the change to TLS is; empty means Require.
	Stage Stage
	// Wildcards accepts wildcard names in the nodes' certificates, such as *.example.org.
	Wildcards bool
	// Host is the name at which other nodes dial this one.
	Host string
	// Nodes returns the hosts of all nodes that this node knows.
	Nodes func() []string `json:"-"`
	// Names are patterns for the hosts of new nodes, in which * stands for any characters. Empty allows all.
	// Members returns the hosts of the nodes that the cluster has accepted already; it may be nil.
	Names   []string        `json:"-"`
	Members func() []string `json:"-"`
	// SignsClients says that a CA of CAFile also signs the certificates of clients: see DefaultNames.
	SignsClients bool `json:"-"`
	// Watch, if not nil, reads the files again when they change. Changed then gets the new
	// gossip keys.
	Watch   *filewatch.Watcher              `json:"-"`
	Changed func(gossipKeys [][]byte) error `json:"-"`
	Log     *slog.Logger                    `json:"-"`
}

// Files returns the settings that another process on this machine needs to call nodes with this
// node's identity.
func (c Config) Files() Config {
	return Config{CAFile: c.CAFile, CertFile: c.CertFile, KeyFile: c.KeyFile, GossipKeyFile: c.GossipKeyFile, Stage: c.Stage, Wildcards: c.Wildcards}
}

// Trust decides which peers are nodes, by the secrets in the files.
type Trust struct {
	c       Config
	current atomic.Pointer[secrets]
	mu      sync.Mutex
	warned  map[string]time.Time // when each refusal was last logged
}

// secrets are the contents of the files.
type secrets struct {
	cert       tls.Certificate
	pool       *x509.CertPool
	gossipKeys [][]byte
}

// Open reads the files and returns a Trust.
func Open(c Config) (*Trust, error) {
	t := &Trust{c: c, warned: make(map[string]time.Time)}
	files := []string{c.CAFile, c.CertFile, c.KeyFile, c.GossipKeyFile}
	given := slices.DeleteFunc(slices.Clone(files), func(f string) bool { return f == "" })
	switch {
	case len(given) == 0:
		return t, nil
	case len(given) < len(files):
		return nil, errors.New("cluster-ca, cluster-cert, cluster-key and gossip-key-file belong together: give all four or none")
	}
	if c.Stage != Require && c.Stage != "" {
		c.Log.Warn("this node still accepts connections without TLS from other nodes: finish the change with cluster-security: require", "cluster-security", c.Stage)
	}
	if c.Watch != nil {
		return t, c.Watch.Add("secrets between nodes", files, t.read)
	}
	return t, t.read()
}

// Guarded reports whether the configuration has secrets.
func (t *Trust) Guarded() bool { return t.current.Load() != nil }

// read reads the files and puts their contents in force, all or nothing.
func (t *Trust) read() error {
	s := &secrets{pool: x509.NewCertPool()}
	var keysErr error
	if s.gossipKeys, keysErr = readKeys(t.c.GossipKeyFile); keysErr != nil {
		keysErr = fmt.Errorf("read gossip-key-file: %w", keysErr)
	}
	if err := errors.Join(t.readCertificates(s), keysErr); err != nil {
		return err
	}
	if again := t.current.Swap(s) != nil; again && t.c.Changed != nil {
		return t.c.Changed(s.gossipKeys)
	}
	return nil
}

func (t *Trust) readCertificates(s *secrets) error {
	pem, caErr := filewatch.ReadPEM(t.c.CAFile)
	if caErr != nil {
		caErr = fmt.Errorf("read cluster-ca: %w", caErr)
	} else if !s.pool.AppendCertsFromPEM(pem) {
		caErr = fmt.Errorf("read cluster-ca: no PEM certificate in %s", t.c.CAFile)
	}
	var pairErr error
	if s.cert, pairErr = loadPair(t.c); caErr != nil || pairErr != nil {
		return errors.Join(caErr, pairErr)
	}
	if err := t.checkOwnCert(s); err != nil {
		return fmt.Errorf("cluster-cert %s: %w", t.c.CertFile, err)
	}
	return nil
}

func loadPair(c Config) (tls.Certificate, error) {
	cert, err := filewatch.ReadKeyPair(c.CertFile, c.KeyFile)
	if err != nil {
		return cert, fmt.Errorf("read cluster-cert and cluster-key: %w", err)
	}
	return cert, nil
}

// checkOwnCert returns an error if other nodes would refuse this node's certificate. So the
// problem shows here, not only in their logs.
func (t *Trust) checkOwnCert(s *secrets) error {
	leaf := s.cert.Leaf
	others := x509.NewCertPool()
	for _, der := range s.cert.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil {
			others.AddCert(c)
		}
	}
	if err := checkNodeCert(leaf); err != nil {
		return err
	}
	if t.c.Host != "" && !t.certNamesHost(leaf, t.c.Host) {
		return fmt.Errorf("it names %s, and others dial this node as %s (advertise-host)%s", namesOf(leaf), t.c.Host, t.wildcardHint(leaf))
	}
	if t.c.Host != "" && !t.c.matches(t.c.Host) {
		return fmt.Errorf("advertise-host %s does not match cluster-names (%s)", t.c.Host, strings.Join(t.c.Names, ","))
	}
	if _, err := leaf.Verify(x509.VerifyOptions{Roots: s.pool, Intermediates: others, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}); err != nil {
		return fmt.Errorf("it cannot be verified with cluster-ca %s: %w", t.c.CAFile, err)
	}
	const soon = 30 * 24 * time.Hour
	if left := time.Until(leaf.NotAfter); left < soon {
		t.c.Log.Warn("this node's certificate expires soon: then other nodes will refuse it", "ends", leaf.NotAfter, "file", t.c.CertFile)
	}
	return nil
}

// GossipKeys returns the gossip keys. The first one encrypts, all of them decrypt.
func (t *Trust) GossipKeys() [][]byte {
	if s := t.current.Load(); s != nil {
		return s.gossipKeys
	}
	return nil
}

// Takes and Makes report whether this node accepts and makes connections without TLS.
func (t *Trust) Takes() bool { return !t.Guarded() || t.c.Stage == Accept || t.c.Stage == Speak }
func (t *Trust) Makes() bool { return !t.Guarded() || t.c.Stage == Accept }
