package e2e

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	peerpb "github.com/shoalmq/shoal/proto/peer"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/shoalmq/shoal/cluster/raftnet"
	"github.com/shoalmq/shoal/cluster/trust"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// secrets makes those of a cluster on loopback, and returns their directory.
func secrets(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if _, err := trust.Create(dir, trust.EachOne([]string{"127.0.0.1"}), 90*24*time.Hour); err != nil {
		t.Fatal(err)
	}
	return dir
}

// secretFlags are those of a node at a stage; none before the first.
func secretFlags(dir, stage string) []string {
	if stage == "" {
		return nil
	}
	at := func(name string) string { return filepath.Join(dir, name) }
	return []string{"--cluster-ca=" + at("ca.crt"), "--cluster-cert=" + at("127.0.0.1.crt"), "--cluster-key=" + at("127.0.0.1.key"),
		"--gossip-key-file=" + at("gossip.key"), "--cluster-security=" + stage}
}

// TestBecomesSecure: an open cluster becomes a secure one, by restarts of one node after
// the other under load. Then nobody who lacks one of the secrets becomes a node.
// A long run goes back, too.
func TestBecomesSecure(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	dir := secrets(t)
	c := newCluster(t, 3, 3).serve()
	l := startLoad(t, c, chaosConfig(t, 0, 0).load())
	awaitAcked(l, 200)
	plain := slices.Clone(c.nodes[0].flags)
	stages := []string{"accept", "speak", "require"}
	if isLong() {
		stages = append(stages, "speak", "accept", "", "accept", "speak", "require")
	}
	for _, stage := range stages {
		for _, n := range c.nodes {
			n.flags = slices.Concat(plain, secretFlags(dir, stage))
			n.restart("")
			c.awaitReady()
		}
		awaitAcked(l, l.ackedNow()+200)
	}
	l.finish()
	c.awaitEqual()

	for why, flags := range map[string][]string{
		"encryption is configured but remote state is not encrypted":  plain,
		"its certificate is not signed by an authority in cluster-ca": slices.Concat(plain, secretFlags(stolenKey(t, dir), "require")),
	} {
		members := c.nodes
		c.nodes[0].flags = flags // which grow takes
		x := c.grow("stranger")
		eventually(t, "in a log: "+why, func() error {
			if !slices.ContainsFunc(members, func(n *node) bool { return strings.Contains(n.tail(64<<10), why) }) {
				return errors.New("it is in none")
			}
			return nil
		})
		if x.ready() == nil {
			t.Errorf("the stranger is ready: %s", why)
		}
		if s, err := members[0].status(); err != nil || len(s.Nodes) != len(members) {
			t.Errorf("%d nodes, %v", len(s.Nodes), err)
		}
		x.kill()
		c.shrink(x)
		must(t, os.RemoveAll(x.dir)) // the next one is another stranger
	}
}

// stolenKey makes the secrets of somebody who has the gossip key of a cluster, and an
// authority of its own.
func stolenKey(t *testing.T, dir string) string {
	t.Helper()
	own := secrets(t)
	key, err := os.ReadFile(filepath.Join(dir, "gossip.key"))
	must(t, err)
	must(t, os.WriteFile(filepath.Join(own, "gossip.key"), key, 0o600))
	var both []byte
	for _, d := range []string{own, dir} { // it trusts the nodes, so that they have to refuse it
		ca, err := os.ReadFile(filepath.Join(d, "ca.crt"))
		must(t, err)
		both = append(both, ca...)
	}
	must(t, os.WriteFile(filepath.Join(own, "ca.crt"), both, 0o644))
	return own
}

// TestStrangersAreNotAnswered: whoever reaches the port for nodes and is none gets no
// answer to any call, also not with a device's certificate of the nodes' authority. The
// log says why.
func TestStrangersAreNotAnswered(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	dir, other := secrets(t), secrets(t)
	_, err := trust.Certify(dir, trust.EachOne([]string{"device-17"}), time.Hour)
	must(t, err)
	c := newCluster(t, 1, 1)
	n := c.nodes[0]
	n.flags = append(n.flags, secretFlags(dir, "require")...)
	c.serve()
	pair := func(dir, name string) tls.Certificate {
		cert, err := tls.LoadX509KeyPair(filepath.Join(dir, name+".crt"), filepath.Join(dir, name+".key"))
		must(t, err)
		return cert
	}
	show := func(certs ...tls.Certificate) credentials.TransportCredentials {
		return credentials.NewTLS(&tls.Config{InsecureSkipVerify: true, Certificates: certs})
	}
	ca := pair(dir, "ca")
	sensor, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{ // a device's, though it names a node
		SerialNumber: big.NewInt(17), NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, ca.Leaf, ca.Leaf.PublicKey, ca.PrivateKey)
	must(t, err)
	for why, creds := range map[string]credentials.TransportCredentials{
		"it speaks without TLS, which this node requires":                    insecure.NewCredentials(),
		"client didn't provide a certificate":                                show(),
		"its certificate is not signed by an authority in cluster-ca":        show(pair(other, "127.0.0.1")),
		"it is not made for a node: its extended key usage must have":        show(tls.Certificate{Certificate: [][]byte{sensor}, PrivateKey: ca.PrivateKey}),
		"its certificate names device-17, and no node is known by that name": show(pair(dir, "device-17")),
	} {
		callAll(t, n.rpc, why, creds)
		eventually(t, "in the log: "+why, func() error {
			if log := n.tail(64 << 10); !strings.Contains(log, `level=WARN msg="a connection to the port for nodes was refused"`) || !strings.Contains(log, why) {
				return errors.New("it is not there")
			}
			return nil
		})
	}
}

// callAll calls everything that nodes call each other for, and expects no answer.
func callAll(t *testing.T, addr, who string, creds credentials.TransportCredentials) {
	t.Helper()
	cc, err := grpc.NewClient(addr, grpc.WithTransportCredentials(creds), grpc.WithDefaultCallOptions(grpc.ForceCodecV2(raftnet.Codec)))
	must(t, err)
	defer cc.Close()
	peer := peerpb.Peer_ServiceDesc
	methods := []string{"shoal.v1.Raft/Calls", "shoal.v1.Raft/Snapshot"}
	for _, m := range peer.Methods {
		methods = append(methods, peer.ServiceName+"/"+m.MethodName)
	}
	for _, m := range peer.Streams {
		methods = append(methods, peer.ServiceName+"/"+m.StreamName)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var calls sync.WaitGroup
	defer calls.Wait()
	for _, m := range methods {
		calls.Go(func() {
			s, err := cc.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/"+m)
			if err == nil {
				s.SendMsg(&shoalpb.HelloRequest{}) // empty, as any message may be; RecvMsg has its error
				s.CloseSend()
				err = s.RecvMsg(new(raftnet.Raw))
			}
			if grpcstatus.Code(err) != codes.Unavailable { // which gRPC says when there is no connection
				t.Errorf("%s: %s is answered: %v", who, m, err)
			}
		})
	}
}
