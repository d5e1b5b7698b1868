package listener_test

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"encoding/hex"
	"net"
	"strings"
	"testing"

	"golang.org/x/crypto/chacha20poly1305"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// updatingClient is a client of TLS 1.3 that asks for new keys before each write. crypto/tls cannot ask, so
// updatingClient writes the records itself, and lets crypto/tls read.
type updatingClient struct {
	*tls.Conn
	t        *testing.T
	secret   []byte
	sequence uint64
}

// expand is HKDF-Expand-Label (RFC 8446 §7.1).
func (c *updatingClient) expand(label string, size int) []byte {
	label = "tls13 " + label
	b, err := hkdf.Expand(sha256.New, c.secret, string([]byte{0, byte(size), byte(len(label))})+label+"\x00", size)
	if err != nil {
		c.t.Fatal(err)
	}
	return b
}

// record returns the next record (RFC 8446 §5.2).
func (c *updatingClient) record(contentType byte, content []byte) []byte {
	aead, _ := chacha20poly1305.New(c.expand("key", 32))
	if c.ConnectionState().CipherSuite == tls.TLS_AES_128_GCM_SHA256 {
		block, _ := aes.NewCipher(c.expand("key", 16))
		aead, _ = cipher.NewGCM(block)
	}
	nonce := c.expand("iv", 12)
	binary.BigEndian.PutUint64(nonce[4:], binary.BigEndian.Uint64(nonce[4:])^c.sequence)
	c.sequence++
	header := binary.BigEndian.AppendUint16([]byte{23, 3, 3}, uint16(len(content)+1+aead.Overhead()))
	return aead.Seal(bytes.Clone(header), nonce, append(bytes.Clone(content), contentType), header)
}

// Write sends a KeyUpdate in two records, and then b.
func (c *updatingClient) Write(b []byte) (int, error) {
	const handshake, applicationData = 22, 23
	records := net.Buffers{c.record(handshake, []byte{24, 0}), c.record(handshake, []byte{0, 1, 1})}
	c.secret, c.sequence = c.expand("traffic upd", sha256.Size), 0
	for _, r := range append(records, c.record(applicationData, b)) {
		if _, err := c.NetConn().Write(r); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

// TestKeyUpdates: a client may change the keys of both directions at any time.
func TestKeyUpdates(t *testing.T) {
	d := startTLS(t)
	var secrets strings.Builder
	config := d.client()
	config.KeyLogWriter = &secrets
	client := &updatingClient{Conn: tls.Client(dial(t, "tcp", d.addr), config), t: t}
	if err := client.Handshake(); err != nil {
		t.Fatal(err)
	}
	_, line, _ := strings.Cut(secrets.String(), "CLIENT_TRAFFIC_SECRET_0")
	client.secret, _ = hex.DecodeString(strings.Fields(line)[1])
	c := mqtttest.Over(t, client, packet.V5)
	c.Connect(mqtttest.ID("c"))
	c.Subscribe("t", 0)
	for range 50 {
		c.Publish("t", "x", 0)
		c.ExpectPublish("t", "x")
	}
}
