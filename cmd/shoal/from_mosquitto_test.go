package main

import (
	"crypto/tls"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/mqtttest"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/servertest"
)

// TestFromMosquitto gives the same file to Debian's Mosquitto and, converted, to Shoal: both let
// the same clients in at each listener, and these may do the same.
func TestFromMosquitto(t *testing.T) {
	t.Parallel()
	server, passwd := mosquittoPrograms(t)
	dir := t.TempDir()
	passwords, rules := filepath.Join(dir, "passwords"), filepath.Join(dir, "rules")
	if out, err := exec.Command(passwd, "-c", "-b", passwords, "ann", "secret").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if err := os.WriteFile(rules, []byte("user ann\ntopic readwrite #\npattern write line/%u/state\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	cert, key := servertest.KeyPair(t, dir)
	web, secure := unusedAddr(t), unusedAddr(t)
	plain := startMosquitto(t, server, dir, "password_file "+passwords, "acl_file "+rules,
		"listener "+portOf(web)+" 127.0.0.1", "protocol websockets",
		"listener "+portOf(secure)+" 127.0.0.1", "certfile "+cert, "keyfile "+key, "cafile "+cert, "require_certificate true", "use_identity_as_username true")
	theirs := []string{plain, web, secure}

	text := string(read(t, filepath.Join(dir, "mosquitto.conf")))
	var ours []string
	for _, addr := range theirs {
		ours = append(ours, unusedAddr(t))
		text = strings.Replace(text, "listener "+portOf(addr)+" ", "listener "+portOf(ours[len(ours)-1])+" ", 1)
	}
	out := startConverted(t, dir, text)
	device, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	known := &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{device}}
	letIn := 0
	for i, name := range []string{"plain", "WebSocket", "TLS", "TLS without a certificate"} {
		dial := func(addrs []string) (*mqtttest.Conn, error) {
			switch i {
			case 0:
				return mqtttest.Dial(addrs[0], packet.V311, deadline)
			case 1:
				return mqtttest.DialWebSocket("ws://"+addrs[1]+"/mqtt", nil, packet.V311, deadline)
			case 2:
				return mqtttest.DialTLS(addrs[2], known, packet.V311, deadline)
			}
			return mqtttest.DialTLS(addrs[2], nil, packet.V311, deadline)
		}
		for _, login := range []string{"ann secret", "ann wrong", "bob secret", ""} {
			their, our := enters(dial, theirs, login), enters(dial, ours, login)
			if their != our {
				t.Errorf("%s, %q: Mosquitto lets in: %t, Shoal: %t\n%s", name, login, their, our, out)
			}
			if our {
				letIn++
			}
		}
	}
	if letIn != 6 { // ann with her password, and the device whatever it says
		t.Errorf("%d logins succeeded, want 6", letIn)
	}

	for _, addrs := range [][]string{theirs, ours} {
		reader := mqtttest.DialTest(t, addrs[0], packet.V311)
		reader.Connect(mqtttest.ID("reader"), func(p *packet.Connect) {
			p.HasUsername, p.Username, p.HasPassword, p.Password = true, "ann", true, []byte("secret")
		})
		reader.Subscribe("#", packet.QoS0)
		writer := mqtttest.TLS(t, addrs[2], known, packet.V311)
		writer.Connect(mqtttest.ID("writer"))
		writer.Publish("line/other/state", "forbidden", packet.QoS1)
		writer.Publish("line/device/state", "allowed", packet.QoS1)
		reader.ExpectPublish("line/device/state", "allowed")
	}
}

// startConverted starts Shoal with a file of Mosquitto, and returns what that was converted to.
func startConverted(t *testing.T, dir, text string) string {
	t.Helper()
	old, converted := filepath.Join(dir, "old.conf"), filepath.Join(dir, "shoal.yaml")
	if err := os.WriteFile(old, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := shoal(testContext(t), nil, "config", "from-mosquitto", old)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(converted, []byte(out), 0o600); err != nil {
		t.Fatal(err)
	}
	startListening(t, filepath.Join(dir, "data"), "--config="+converted)
	return out
}

func portOf(addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return port
}

// enters reports whether a client gets in with this user name and password.
func enters(dial func([]string) (*mqtttest.Conn, error), addrs []string, login string) bool {
	c, err := dial(addrs)
	if err != nil {
		return false
	}
	defer c.Close()
	p := packet.Connect{ClientID: "compare", CleanStart: true}
	if user, password, ok := strings.Cut(login, " "); ok {
		p.HasUsername, p.Username, p.HasPassword, p.Password = true, user, true, []byte(password)
	}
	ack, err := c.Connect(p, deadline)
	return err == nil && ack.Code == packet.CodeSuccess
}
