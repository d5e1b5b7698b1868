package sim_test

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cluster/trust"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

func hostIP(h worldtest.Host) string { return strings.TrimSuffix(h.Addr(0), ":0") }

// secrets makes those of a cluster of up to four machines, and returns their directory.
func (s site) secrets() string {
	dir := s.t.TempDir()
	_, err := trust.Create(dir, []trust.Wanted{{Name: "nodes", Hosts: []string{hostIP(1), hostIP(2), hostIP(3), hostIP(4)}}}, 90*24*time.Hour)
	s.must(err)
	return dir
}

// secretFlags are those of a node at a stage; none before the first.
func secretFlags(dir, stage string) []string {
	if stage == "" {
		return nil
	}
	at := func(name string) string { return filepath.Join(dir, name) }
	return []string{"--cluster-ca=" + at("ca.crt"), "--cluster-cert=" + at("nodes.crt"), "--cluster-key=" + at("nodes.key"),
		"--gossip-key-file=" + at("gossip.key"), "--cluster-security=" + stage}
}

func (s site) restart(m *servertest.Machine, flags []string) {
	s.t.Helper()
	s.must(m.Stop())
	m.Flags = flags
	s.Start()
}

// TestBecomesSecure: an open cluster becomes a secure one and an open one again, by restarts of one node after
// the other under load.
func TestBecomesSecure(t *testing.T) {
	onSite(t, 3, "--shards=1", func(s site) {
		dir := s.secrets()
		progress, finish := s.startLoad()
		for _, stage := range []string{"accept", "speak", "require", "speak", "accept", ""} {
			for _, m := range s.Machines() {
				s.restart(m, secretFlags(dir, stage))
			}
			progress()
		}
		finish()
	})
}

// TestStrangersDoNotJoin: nobody who lacks one of the secrets becomes a node.
func TestStrangersDoNotJoin(t *testing.T) {
	onSite(t, 1, "--shards=1", func(s site) {
		dir := s.secrets()
		s.restart(s.Machine(0), secretFlags(dir, "require"))
		for why, flags := range map[string][]string{
			"encryption is configured but remote state is not encrypted":  nil,
			"its certificate is not signed by an authority in cluster-ca": secretFlags(s.stolenKey(dir), "require"),
		} {
			m := s.AddMachine()
			m.Flags = flags
			stranger, err := m.Start()
			s.must(err)
			time.Sleep(10 * time.Second)
			if stranger.Ready() == nil || len(s.Process(0).Node().Status().Nodes) != 1 {
				s.t.Errorf("a stranger has joined, although %s", why)
			}
			m.Kill()
			s.awaitLog(why)
		}
	})
}

// stolenKey makes the secrets of somebody who has the gossip key of a cluster, and an
// authority of its own.
func (s site) stolenKey(dir string) string {
	s.t.Helper()
	own := s.secrets()
	key, err := os.ReadFile(filepath.Join(dir, "gossip.key"))
	s.must(err)
	s.must(os.WriteFile(filepath.Join(own, "gossip.key"), key, 0o600))
	var both []byte
	for _, d := range []string{own, dir} { // it trusts the nodes, so that they have to refuse it
		ca, err := os.ReadFile(filepath.Join(d, "ca.crt"))
		s.must(err)
		both = append(both, ca...)
	}
	s.must(os.WriteFile(filepath.Join(own, "ca.crt"), both, 0o644))
	return own
}

// TestStrangersAreNotAnswered: whoever reaches the port for nodes and is none gets no
// answer to any call, also not with a device's certificate of the nodes' authority. The
// log says why.
func TestStrangersAreNotAnswered(t *testing.T) {
	onSite(t, 1, "--shards=1", func(s site) {
		dir, other := s.secrets(), s.secrets()
		_, err := trust.Certify(dir, trust.EachOne([]string{"device-17"}), time.Hour)
		s.must(err)
		s.restart(s.Machine(0), secretFlags(dir, "require"))
		pair := func(dir, name string) tls.Certificate {
			cert, err := tls.LoadX509KeyPair(filepath.Join(dir, name+".crt"), filepath.Join(dir, name+".key"))
			s.must(err)
			return cert
		}
		// Go's client would hold back a certificate whose CA the server has not named.
		show := func(cert tls.Certificate) credentials.TransportCredentials {
			return credentials.NewTLS(&tls.Config{InsecureSkipVerify: true, GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }})
		}
		ca := pair(dir, "ca")
		sensor, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{ // a device's, though it names a node
			SerialNumber: big.NewInt(17), NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.ParseIP(hostIP(1))},
			ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		}, ca.Leaf, ca.Leaf.PublicKey, ca.PrivateKey)
		s.must(err)
		for why, creds := range map[string]credentials.TransportCredentials{
			"it speaks without TLS, which this node requires":                    insecure.NewCredentials(),
			"client didn't provide a certificate":                                show(tls.Certificate{}),
			"its certificate is not signed by an authority in cluster-ca":        show(pair(other, "nodes")),
			"it is not made for a node: its extended key usage must have":        show(tls.Certificate{Certificate: [][]byte{sensor}, PrivateKey: ca.PrivateKey}),
			"its certificate names device-17, and no node is known by that name": show(pair(dir, "device-17")),
		} {
			s.callAll(why, creds)
			s.awaitLog(why)
		}
		s.awaitLog(`level=WARN msg="a connection to the port for nodes was refused"`)
	})
}

// callAll calls everything that nodes call each other for, and expects no answer.
func (s site) callAll(who string, creds credentials.TransportCredentials) {
	s.t.Helper()
	cc, err := grpc.NewClient("passthrough:"+s.Machine(0).Host.Addr(servertest.RPCPort), grpc.WithContextDialer(s.Clients.Dial),
		grpc.WithTransportCredentials(creds))
	s.must(err)
	defer cc.Close()
	peer := peerpb.Peer_ServiceDesc
	methods := []string{"shoal.v1.Raft/Calls", "shoal.v1.Raft/Snapshot"}
	for _, m := range peer.Methods {
		methods = append(methods, peer.ServiceName+"/"+m.MethodName)
	}
	for _, m := range peer.Streams {
		methods = append(methods, peer.ServiceName+"/"+m.StreamName)
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	var calls sync.WaitGroup
	defer calls.Wait()
	for _, m := range methods {
		calls.Go(func() {
			err := clustertest.CallEmpty(ctx, cc, "/"+m)
			if grpcstatus.Code(err) != codes.Unavailable { // which gRPC says when there is no connection
				s.t.Errorf("%s: %s is answered: %v", who, m, err)
			}
		})
	}
}
