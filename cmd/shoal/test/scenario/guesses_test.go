package scenario_test

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/xdg-go/scram"

	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

const guessesConfig = `authentication: [{scram: {file: DIR/scram}}, {cluster: {certificate: cn}}]
listeners:
- {name: fleet, addr: '127.0.0.1:2000', tls: {cert: DIR/cert.pem, key: DIR/key.pem, client-ca: DIR/clients.pem, client-cert: request}}
- {name: file, addr: '127.0.0.1:2001', password-file: DIR/scram}
- {name: proxied, addr: '127.0.0.1:2002', proxy-protocol-from: [127.0.0.0/8, 10.0.0.0/8]}
`

// startWithPassword starts a node at which ann has chosenPassword everywhere, and also a generated secret.
func startWithPassword(t *testing.T) (*credentials, *usersNode) {
	k := newCredentials(t)
	n := k.start(1, guessesConfig)[0]
	addWithPassword(k, n)
	return k, n
}

func addWithPassword(k *credentials, n *usersNode) {
	k.add(n, "ann", `"role": "admin"`)
	sum := sha256.Sum256([]byte(chosenPassword))
	n.post("user/secret", fmt.Sprintf(`{"name": "ann", "keep": true, "hash": %q}`, auth.SaltedHash("sha256", false, nil, sum[:])))
}

func tryPassword(c *mqtttest.Client, user, password string) *packet.Connack {
	defer c.Close()
	c.Write(&packet.Connect{ClientID: "c", CleanStart: true, HasUsername: true, Username: user, HasPassword: true, Password: []byte(password)})
	return mqtttest.Expect[*packet.Connack](c)
}

// TestGuessesAreLimitedAtAllDoors: wrong passwords at one close all, except for generated secrets and certificates.
func TestGuessesAreLimitedAtAllDoors(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		k, n := startWithPassword(t)
		api := describe(t, n.d)
		overMQTT := func(port uint16) func(string) bool {
			return func(password string) bool {
				return tryPassword(dialOver(t, n.d, overTCP, port, packet.V5), "ann", password).Code == 0
			}
		}
		doors := map[string]func(password string) bool{
			"cluster": overMQTT(mainEntrance.port), "password file": overMQTT(2001),
			"SCRAM": func(password string) bool {
				k.scram["ann"], _ = scram.SHA256.NewClient("ann", password, "")
				_, code := k.connect(n, mainEntrance, "SCRAM file", "ann", "c")
				return code == 0
			},
			"API": func(password string) bool {
				resp, _ := api.send("POST", "/api/v1/login", fmt.Sprintf(`{"user": "ann", "password": %q}`, password))
				return resp.StatusCode == 200
			},
		}
		for guessedAt, guess := range doors {
			expectAll := func(want bool) {
				for name, logsIn := range doors {
					if logsIn(chosenPassword) != want {
						t.Errorf("guesses at %s: the right password works at %s: %t", guessedAt, name, !want)
					}
				}
			}
			for i := range 10 {
				guess(fmt.Sprint(guessedAt, i))
			}
			expectAll(false)
			k.expect(0, n, mainEntrance, "cluster", "ann", "c")
			k.expect(0, n, certificateEntrance, "certificate", "ann", "c")
			api.logIn(200, "ann", k.secret, false)
			time.Sleep(30 * time.Second)
			expectAll(true)
			time.Sleep(5 * time.Minute)
		}
	})
}

// TestGuessesFromManyAddresses: a known address gets in, and a new one is not taken for a guesser. The answers do not tell which
// users exist.
func TestGuessesFromManyAddresses(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		k, n := startWithPassword(t)
		k.add(n, "device")
		try := func(host int, user, password string) *packet.Connack {
			c := dialOver(t, n.d, overTCP, 2002, packet.V5)
			c.WriteRaw(fmt.Appendf(nil, "PROXY TCP4 192.0.2.%d 127.0.0.1 5000 2002\r\n", host)...)
			return tryPassword(c, user, password)
		}
		try(100, "ann", chosenPassword)
		for i := range 45 {
			want := try(i/15, "ann", fmt.Sprint(i))
			for _, user := range []string{"nobody", "device"} {
				if got := try(i/15, user, fmt.Sprint(i)); fmt.Sprint(got) != fmt.Sprint(want) {
					t.Fatalf("guess %d: %s gets %+v, and ann %+v", i, user, got, want)
				}
			}
		}
		if known, other := try(100, "ann", chosenPassword), try(101, "ann", "pencil"); known.Code != 0 || other.Code != packet.CodeServerBusy {
			t.Errorf("the known address gets %+v, and a new one %+v", known, other)
		}
		for line := range strings.Lines(n.d.Log.String()) {
			if strings.Contains(line, "login refused") && strings.Contains(line, "192.0.2.101") {
				t.Errorf("fail2ban would find %s", line)
			}
		}
	})
}

// TestBannedAddressCannotGuessAtAPI: its passwords are neither judged nor counted, and its other requests work.
func TestBannedAddressCannotGuessAtAPI(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, n := startWithPassword(t)
		api := describe(t, n.d)
		changeBans := func(verb string) {
			n.says("ban " + verb + " --address 10.0.0.0/8")
			n.says("ban " + verb + " --address 127.0.0.0/8")
			time.Sleep(time.Second)
		}
		changeBans("add")
		for i := range 25 {
			api.logIn(403, "ann", fmt.Sprint(i), false)
		}
		api.logIn(403, "ann", chosenPassword, false)
		changeBans("remove")
		api.logIn(200, "ann", chosenPassword, false)
	})
}

// tryFrom logs in as ann from 192.0.2.host.
func tryFrom(n *usersNode, host int, password string) packet.Code {
	c := dialOver(n.t, n.d, overTCP, 2002, packet.V5)
	c.WriteRaw(fmt.Appendf(nil, "PROXY TCP4 192.0.2.%d 127.0.0.1 5000 2002\r\n", host)...)
	return tryPassword(c, "ann", password).Code
}

// TestDeviceKeepsItsAllowanceAtAllNodes, also after a restart. Health tells of the guesses, and of a device that they keep out.
func TestDeviceKeepsItsAllowanceAtAllNodes(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		k := newCredentials(t)
		nodes := k.start(2, guessesConfig)
		n := nodes[0]
		addWithPassword(k, n)
		tryFrom(nodes[1], 100, chosenPassword)
		time.Sleep(40 * time.Second)
		for _, when := range []string{"at another node", "after a restart"} {
			if when == "after a restart" {
				n.d = restart(t, n.d)
			}
			for i := range 20 {
				tryFrom(n, i, fmt.Sprint(i))
			}
			if code := tryFrom(n, 100, chosenPassword); code != 0 {
				t.Errorf("%s, the device gets %v", when, code)
			}
		}
		time.Sleep(time.Second)
		for range 3 {
			if code := tryFrom(n, 101, chosenPassword); code != packet.CodeServerBusy {
				t.Errorf("a new address gets %v", code)
			}
		}
		time.Sleep(15 * time.Second)
		out, err := shoal(nodes[1].d, "health")
		if err == nil || !strings.Contains(out, `3 logins of client "c" refused: others`) || !strings.Contains(out, "were sent for user ann") {
			t.Errorf("%v\n%s", err, out)
		}
	})
}

// TestOldPasswordsBehindOneAddress: devices that share a user and an address repeat their old passwords. A few keep nobody
// out. If there are too many, health names the address and the cure.
func TestOldPasswordsBehindOneAddress(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, n := startWithPassword(t)
		refusedBeside := func(devices int) (refused int) {
			for range 30 {
				for i := range devices {
					tryFrom(n, 7, fmt.Sprint("old", i))
				}
				if tryFrom(n, 7, chosenPassword) != 0 {
					refused++
				}
				time.Sleep(time.Second)
			}
			return refused
		}
		for _, devices := range []int{6, 9} {
			if refused := refusedBeside(devices); refused > 0 {
				t.Errorf("beside %d old passwords, %d of 30 logins are refused", devices, refused)
			}
		}
		if out, _ := shoal(n.d, "health"); strings.Contains(out, "192.0.2.7") {
			t.Errorf("nobody is locked out, but:\n%s", out)
		}
		if refusedBeside(20) == 0 {
			t.Error("the allowance has grown")
		}
		out, err := shoal(n.d, "health")
		if err == nil || !strings.Contains(out, "192.0.2.7") || !strings.Contains(out, "for user ann.") || !strings.Contains(out, "proxy-protocol-from") {
			t.Errorf("%v\n%s", err, out)
		}
	})
}
