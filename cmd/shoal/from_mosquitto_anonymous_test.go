package main

import (
	"crypto/tls"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/mqtttest"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/servertest"
)

// TestFromMosquittoAnonymousDevices: a listener asks for certificates, but not for their names, and
// anonymous clients may come. Mosquitto lets a device in that has a certificate and no user name.
func TestFromMosquittoAnonymousDevices(t *testing.T) {
	t.Parallel()
	server, passwd := mosquittoPrograms(t)
	dir := t.TempDir()
	passwords := filepath.Join(dir, "passwords")
	if out, err := exec.Command(passwd, "-c", "-b", passwords, "ann", "secret").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	cert, key := servertest.KeyPair(t, dir)
	secure := unusedAddr(t)
	startMosquitto(t, server, dir, "password_file "+passwords, "allow_anonymous true",
		"listener "+portOf(secure)+" 127.0.0.1", "certfile "+cert, "keyfile "+key, "cafile "+cert, "require_certificate true")
	text := string(read(t, filepath.Join(dir, "mosquitto.conf")))
	ours := unusedAddr(t)
	text = strings.Replace(text, "listener "+portOf(secure)+" ", "listener "+portOf(ours)+" ", 1)
	first := strings.Fields(text[strings.Index(text, "listener "):])[1]
	text = strings.Replace(text, "listener "+first+" ", "listener "+portOf(unusedAddr(t))+" ", 1)
	out := startConverted(t, dir, text)
	device, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	known := &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{device}}
	dial := func(addrs []string) (*mqtttest.Conn, error) {
		return mqtttest.DialTLS(addrs[0], known, packet.V311, deadline)
	}
	for _, login := range []string{"", "ann secret", "ann wrong"} {
		their, our := enters(dial, []string{secure}, login), enters(dial, []string{ours}, login)
		if their != our {
			t.Errorf("%q: Mosquitto lets in: %t, Shoal: %t\n%s", login, their, our, out)
		}
	}
}
