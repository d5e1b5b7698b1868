//test:package slow

package bridge

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/credential"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/mqttclient"
)

var (
	outRules = []section.Rule{{Topic: "up/#", QoS: new(2), RemotePrefix: "site/"}}
	inRules  = []section.Rule{{Topic: "#", QoS: new(2), LocalPrefix: "local/", RemotePrefix: "down/"}}
	present  = packet.Connack{SessionPresent: true}
)

// TestNextOwnerGoesOn: the Packet Identifiers and the progress of QoS 2 outlive the owner, in both directions.
//
//test:short
func TestNextOwnerGoesOn(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r, c := startRig(t), Config{Out: outRules, In: inRules}
		r.define(1, c)
		first := r.accept(packet.Connack{})
		r.publish(localMessage("up/a", "one", 2))
		r.publish(localMessage("up/a", "two", 2))
		first.expect("site/up/a one q2 #1", "site/up/a two q2 #2")
		first.send(ack(packet.TypePubrec, 1))
		first.expect("PUBREL 1")
		first.send(remoteMessage("down/a", "order", 2, 7))
		first.expect("PUBREC 7")

		r.define(2, c)
		first.expect("*packet.Disconnect")
		p := r.accept(present)
		if p.connect.ClientID != first.connect.ClientID || p.connect.CleanStart || !first.filters[0].NoLocal {
			t.Errorf("it connects with %+v and subscribes to %+v", p.connect, first.filters)
		}
		p.expect("PUBREL 1", "site/up/a two q2 #2 dup")
		repeat := remoteMessage("down/a", "order", 2, 7)
		repeat.Dup = true
		p.send(repeat)
		p.expect("PUBREC 7")
		p.send(ack(packet.TypePubrel, 7), remoteMessage("down/a", "next", 2, 8))
		p.expect("PUBCOMP 7", "PUBREC 8")
		r.expectLocal("local/a order", "local/a next")
	})
}

// TestMessagesBeyondTheWindowWait: the other broker sends more messages than its window holds, and repeats some. It gets no
// PUBREC for one whose progress it would forget in a restart.
func TestMessagesBeyondTheWindowWait(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t)
		r.define(1, Config{In: inRules})
		p := r.accept(packet.Connack{ReceiveMaximum: 2})
		third := remoteMessage("down/a", "3", 2, 3)
		p.send(remoteMessage("down/a", "1", 2, 1), remoteMessage("down/a", "2", 2, 2), third,
			remoteMessage("down/a", "4", 2, 4), third, remoteMessage("down/a", "5", 1, 5))
		p.expect("PUBREC 1", "PUBREC 2")
		p.send(ack(packet.TypePubrel, 1))
		p.expect("PUBCOMP 1", "PUBREC 3")
		p.send(ack(packet.TypePubrel, 3))
		p.expect("PUBCOMP 3", "PUBREC 4", "PUBACK 5")
		r.expectLocal("local/a 1", "local/a 2", "local/a 3", "local/a 4", "local/a 5")
	})
}

// TestFloodComesInOrder: the other broker sends more at once than can wait. The rest comes on the next connection, and no
// later message overtakes it.
func TestFloodComesInOrder(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t)
		r.define(1, Config{In: inRules})
		p := r.accept(packet.Connack{ReceiveMaximum: 1})
		const size, fitting = maxWaitingBytes / 64, 1 + 64
		for id := range uint16(fitting + 1) {
			p.send(remoteMessage("down/a", strings.Repeat("x", size), 2, id+1))
		}
		for id := uint16(1); id < fitting; id++ {
			p.expect(fmt.Sprint("PUBREC ", id))
			<-r.local
			p.send(ack(packet.TypePubrel, id), remoteMessage("down/a", "too early", 1, 1000+id))
			p.expect(fmt.Sprint("PUBCOMP ", id))
		}
		<-r.local // the connection may end before the last PUBREC
		p = r.accept(present)
		p.send(remoteMessage("down/a", "repeated", 2, fitting+1))
		r.expectLocal("local/a repeated")
	})
}

// TestOtherBrokerLosesItsSession: the bridge subscribes again, repeats what is unfinished, and takes no new message
// for a repeat.
func TestOtherBrokerLosesItsSession(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t)
		r.define(1, Config{Version: "3.1.1", Out: outRules, In: inRules})
		p := r.accept(packet.Connack{})
		r.publish(localMessage("up/a", "one", 2))
		p.expect("site/up/a one q2 #1")
		p.send(ack(packet.TypePubrec, 1))
		p.expect("PUBREL 1")
		p.send(remoteMessage("down/a", "on", 2, 1))
		p.expect("PUBREC 1")
		p.Close()
		if p = r.accept(present); len(p.filters) > 0 || !p.connect.Bridge {
			t.Errorf("it connects with %+v and subscribes to %+v", p.connect, p.filters)
		}
		p.expect("PUBREL 1")
		p.Close()
		if p = r.accept(packet.Connack{}); len(p.filters) != 1 {
			t.Errorf("it subscribes to %+v", p.filters)
		}
		p.expect("site/up/a one q2 #1 dup")
		p.send(remoteMessage("down/a", "on", 2, 1), remoteMessage("down/a", "last", 2, 2))
		r.expectLocal("local/a on", "local/a on", "local/a last")
	})
}

// TestOwnerEndsAfterSessionPresent0: the next owner finds a session, and still sends what that session lacks.
func TestOwnerEndsAfterSessionPresent0(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r, c := startRig(t), Config{Out: outRules, NoRetain: true}
		old := localMessage("up/r", "old", 1)
		old.Retain = true
		r.publish(old)
		r.define(1, c)
		p := r.accept(packet.Connack{})
		r.publish(localMessage("up/a", "one", 2))
		p.expect("site/up/a one q2 #1")
		p.send(ack(packet.TypePubrec, 1))
		p.expect("PUBREL 1")

		c.NoRetain = false
		r.define(2, c)
		p = r.listen()
		p.send(&packet.Connack{})
		_ = p.next().(*packet.Pingreq)
		r.awaitStatus("the retained message is queued", func(s connector.Status) bool { return s.Queued == 2 })
		r.define(3, c)
		r.accept(present).expect("site/up/a one q2 #1 dup", "site/up/r old q1 #2 dup retain")
	})
}

// TestLostConnack: it may have had Session Present 0, so the bridge subscribes again.
func TestLostConnack(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t)
		r.define(1, Config{In: inRules})
		p := r.accept(packet.Connack{})
		r.awaitStatus("it runs", func(s connector.Status) bool { return s.State == connector.Running })
		p.Close()
		r.listen().Close()
		if p = r.accept(present); len(p.filters) != 1 {
			t.Errorf("it subscribes to %+v", p.filters)
		}
	})
}

// TestSessionOfAnotherIncarnation: a new bridge that finds a session releases all Packet Identifiers, and only once.
func TestSessionOfAnotherIncarnation(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r, c := startRig(t), Config{Out: outRules}
		r.define(1, c)
		r.publish(localMessage("up/a", "one", 2))
		p := r.accept(present)
		if p.expect("site/up/a one q2 #1"); len(p.released) != 65535 || p.released[0] {
			t.Errorf("it has released %d identifiers", len(p.released))
		}
		r.define(2, c)
		p = r.accept(present)
		if p.expect("site/up/a one q2 #1 dup"); len(p.released) > 0 {
			t.Errorf("the next owner has released %d identifiers", len(p.released))
		}
	})
}

// TestChangedRules: a rule that another one covers has no subscription, and that of a former rule ends.
func TestChangedRules(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t)
		r.define(1, Config{In: []section.Rule{{Topic: "a/b", QoS: new(2)}, {Topic: "a/#"}, {Topic: "a/c"}, {Topic: "b"}}})
		if f := r.accept(packet.Connack{}).filters; len(f) != 2 || f[0].Filter != "a/#" || f[0].QoS != 2 || f[1].Filter != "b" || f[1].QoS != 1 {
			t.Errorf("it subscribes to %+v", f)
		}
		for i, want := range [][]string{{"a/#"}, nil} {
			r.define(uint64(2+i), Config{In: []section.Rule{{Topic: "b"}}})
			targettest.WantEqual(t, r.accept(present).unsubscribed, want)
			r.awaitStatus("it runs", func(s connector.Status) bool { return s.State == connector.Running })
		}
	})
}

// TestFallbackURLs: the bridge goes on at the next address. It stays with one that works, and leaves one that is silent.
func TestFallbackURLs(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r, dead := startRig(t), otherHost.Addr(1)
		first := r.listener
		second, err := r.far.Listen(":0")
		targettest.Must(t, err)
		defer second.Close()
		c := Config{URL: "mqtt://" + dead, FallbackURLs: []string{"mqtt://" + first.Addr().String(), "mqtt://" + second.Addr().String()}, KeepAliveSeconds: 2, Out: outRules, In: inRules}
		r.define(1, c)
		r.publish(localMessage("up/a", "one", 2))
		p := r.accept(packet.Connack{})
		p.expect("site/up/a one q2 #1")
		p.Close()
		r.accept(present).expect("site/up/a one q2 #1 dup")
		r.listener = second
		p = r.accept(present)
		if p.expect("site/up/a one q2 #1 dup"); len(p.filters) != 1 {
			t.Errorf("at another address it subscribes to %+v", p.filters)
		}
		first.Close()
		second.Close()
		kind := r.newBridge(c)
		for _, addr := range []string{dead, first.Addr().String(), second.Addr().String()} {
			targettest.WantError(t, kind.Check(t.Context()), "connect to "+addr)
		}
	})
}

func TestALPN(t *testing.T) {
	files, config := targettest.Certificates(t)
	config.NextProtos = []string{"other", "mqtt"}
	l, err := tls.Listen("tcp", "127.0.0.1:0", config)
	targettest.Must(t, err)
	defer l.Close()
	kind, err := New(Config{URL: "mqtts://" + l.Addr().String(), TLS: files, ALPN: "mqtt", Out: outRules})
	targettest.Must(t, err)
	checked := make(chan error)
	go func() { checked <- kind.Check(t.Context()) }()
	nc, err := l.Accept()
	targettest.Must(t, err)
	defer nc.Close()
	_, err = nc.Write((&packet.Connack{}).Append(nil, packet.V5))
	targettest.Must(t, errors.Join(err, <-checked))
	if got := nc.(*tls.Conn).ConnectionState().NegotiatedProtocol; got != "mqtt" {
		t.Errorf("the protocol is %q", got)
	}
}

// TestExpiry: the wait in the queue counts, also while the bridge is not connected.
func TestExpiry(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t)
		r.define(1, Config{Out: outRules, In: inRules})
		p := r.accept(packet.Connack{})
		r.awaitStatus("it runs", func(s connector.Status) bool { return s.State == connector.Running })
		p.Close()
		r.awaitStatus("it is not connected", func(s connector.Status) bool { return s.State == connector.Retrying })
		for _, seconds := range []uint32{1, 1000} {
			m := localMessage("up/a", fmt.Sprint(seconds), 2)
			m.ExpiryMs = message.ExpiryMillis(seconds)
			r.publish(m)
		}
		time.Sleep(time.Second) // what is left is rounded up, and the second may be much younger than the first
		r.awaitStatus("the first has expired", func(s connector.Status) bool { return s.OldestSeconds >= 2 })
		p = r.accept(present)
		if got := p.expect("site/up/a 1000 q2 #2"); !got.HasExpiry || got.MessageExpiry > 999 || got.MessageExpiry < 995 {
			t.Errorf("%d s are left", got.MessageExpiry)
		}
		r.awaitStatus("the first is dropped", func(s connector.Status) bool { return s.Queued == 1 && s.SetAside == 0 })
	})
}

// TestMaxRate: a backlog takes as long as max-rate demands.
func TestMaxRate(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		const rate, count = 20, 11
		r := startRig(t)
		r.define(1, Config{Out: outRules, MaxRate: rate})
		for range count {
			r.publish(localMessage("up/a", "m", 1))
		}
		began := time.Now()
		p := r.accept(packet.Connack{})
		for i := range count {
			p.expect(fmt.Sprint("site/up/a m q1 #", i+1))
		}
		if took := time.Since(began); took < (count-1)*time.Second/rate-rateBurst || took > count*time.Second/rate {
			t.Errorf("%d messages took %v", count, took)
		}
	})
}

// TestQuotaOfTheOtherBroker: while it refuses all messages, none is set aside and the other direction works. A message
// that it refuses while it accepts others is set aside.
func TestQuotaOfTheOtherBroker(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t)
		r.define(1, Config{Out: outRules, In: inRules})
		r.publish(localMessage("up/a", "large", 1))
		refusal := &packet.Ack{Type: packet.TypePuback, PacketID: 1, Code: packet.CodeQuotaExceeded}
		p := r.accept(packet.Connack{})
		p.expect("site/up/a large q1 #1")
		for range lossesUntilAlone + maxStrikes {
			p.send(refusal)
			p = r.accept(present)
			p.expect("site/up/a large q1 #1 dup")
		}
		for i := range uint16(maxStrikes) {
			r.publish(localMessage("up/a", "small", 1))
			p.expect(fmt.Sprint("site/up/a small q1 #", i+2))
			if p.send(refusal, ack(packet.TypePuback, i+2)); i == 0 {
				p.send(remoteMessage("down/a", "in", 0, 0))
				r.expectLocal("local/a in")
			}
			if p = r.accept(present); i < maxStrikes-1 {
				p.expect("site/up/a large q1 #1 dup")
			}
		}
		r.expectSetAside("up/a: 0x97")
	})
}

// TestLimitsOfConnack: what the other broker cannot take is changed or set aside, and the rest flows.
func TestLimitsOfConnack(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t)
		r.define(1, Config{Out: outRules, In: inRules})
		p := r.accept(packet.Connack{HasMaximumQoS: true, MaximumQoS: 1, RetainUnavailable: true, MaximumPacketSize: 200, ReceiveMaximum: 1})
		retained := localMessage("up/a", "retained", 2)
		retained.Retain = true
		r.publish(retained)
		r.publish(localMessage("up/a", strings.Repeat("x", 200), 2))
		r.publish(localMessage("up/a", "forbidden", 2))
		r.publish(localMessage("up/a", "zero", 0))
		p.expect("site/up/a retained q1 #1")
		p.send(remoteMessage("down/a", "", 1, 9))
		p.expect("PUBACK 9") // and no second message
		p.send(ack(packet.TypePuback, 1))
		p.expect("site/up/a forbidden q1 #3")
		p.send(&packet.Ack{Type: packet.TypePuback, PacketID: 3, Code: packet.CodeNotAuthorized})
		p.expect("site/up/a zero q1 #4")
		_, err := p.Write([]byte{0x40, 3, 0, 4, 0x95}) // Mosquitto's PUBACK for a payload above its message_size_limit
		targettest.Must(t, err)
		r.expectSetAside("up/a: accepts 200", "up/a: 0x87", "up/a: 0x95")
	})
}

// TestWhatDoesNotComeIn: a message that is outside the rules, invalid or huge is set aside before it is acknowledged, and
// the rest flows. After a retry it is published here if a rule allows that, and never sent to the other broker.
func TestWhatDoesNotComeIn(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r, out := startRig(t), []section.Rule{{Topic: "#"}}
		r.define(1, Config{Out: out, In: inRules})
		p := r.accept(packet.Connack{})
		invalid := remoteMessage("down/invalid", "text", 1, 3)
		invalid.Forward = []byte{8, 0, 1, '#'} // a Response Topic
		p.send(remoteMessage("down/a", "first", 1, 1), remoteMessage("other/a", "foreign", 2, 2), invalid, remoteMessage("down/+", "", 0, 0),
			remoteMessage("down/huge", strings.Repeat("x", maxReceivedBytes), 1, 4), remoteMessage("down/a", "last", 1, 5))
		p.expect("PUBACK 1", "PUBREC 2", "PUBACK 3", "PUBACK 4", "PUBACK 5")
		if s, err := r.manager.Status(t.Context(), "b"); err != nil || s.SetAside != 4 {
			t.Fatalf("the status is %+v: %v", s, err)
		}
		list := r.expectSetAside("other/a: no rule", "down/invalid: response topic", `invalid: "down/+"`, "down/huge: only its beginning")
		if list[0].Payload != "foreign" || !strings.HasSuffix(list[1].Payload, "text") || time.Since(list[0].ReceivedAt) > time.Hour {
			t.Errorf("%+v", list[:2])
		}
		r.expectLocal("local/a first", "local/a last")

		r.define(2, Config{Out: out, In: []section.Rule{{Topic: "#", LocalPrefix: "local/"}}})
		p = r.accept(present)
		_, err := r.manager.Retry(t.Context(), connector.Selection{Name: "b", All: true})
		targettest.Must(t, err)
		r.expectLocal("local/other/a foreign")
		r.expectSetAside("down/invalid: cannot be published", "invalid: cannot be published", "down/huge: cannot be published")
		r.publish(localMessage("up", "next", 1))
		p.expect("up next q1 #5")
	})
}

// TestLoops: a message stops before a topic of a broker where it has been. Nothing else stops, until maxHops.
func TestLoops(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r, both := startRig(t), []section.Rule{{Topic: "local/#"}}
		r.define(1, Config{Out: both, In: both})
		p := r.accept(packet.Connack{UserProperties: []packet.UserProperty{{Key: session.ClusterProperty, Value: "there"}}})
		r.publish(localMessage("local/a", "on", 1))
		marks := p.expect("local/a on q1 #1").Forward
		for i, m := range [][2]string{{"local/a", "on"}, {"local/a", "off"}, {"local/b", "on"}} {
			back := remoteMessage(m[0], m[1], 1, uint16(i+1))
			back.Forward = marks
			p.send(back)
		}
		p.expect("PUBACK 1", "PUBACK 2", "PUBACK 3")
		r.expectLocal("local/a on", "local/a off", "local/b on")

		visited, far := localMessage("local/a", "visited", 1), localMessage("local/far", "", 1)
		visited.Properties, _ = addHop(visited, place{"there", "local/a"}, place{})
		for i := range maxHops {
			far.Properties, _ = addHop(far, place{"third", fmt.Sprint(i)}, place{})
		}
		r.publish(visited)
		r.publish(far)
		r.publish(localMessage("local/a", "new", 1))
		p.expect("local/a new q1 #4")
		r.expectSetAside("local/far: 16 bridges")
	})
}

// TestRetainedPauseAndState: a broker without a session gets the retained messages. A pause ends the connection.
func TestRetainedPauseAndState(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t)
		old := localMessage("up/a", "old", 1)
		old.Retain = true
		r.publish(old)
		r.define(1, Config{Out: outRules, StateTopic: "local/state", RemoteStateTopic: "site/state", MaxRate: 1000})
		p := r.accept(packet.Connack{})
		if will := p.connect.Will; will == nil || will.Topic != "site/state" || string(will.Payload) != "0" || !will.Retain {
			t.Errorf("its Will is %+v", will)
		}
		p.expect("site/up/a old q1 #1 retain")
		_, err := r.manager.Pause(t.Context(), "b")
		targettest.Must(t, err)
		p.expect("site/state 0 q0 #0 retain", "*packet.Disconnect")
		for m := range r.local { // the recorder may have subscribed after the first 0
			if string(m.Payload) == "1" {
				break
			}
		}
		r.expectLocal("local/state 0")
		_, err = r.manager.Resume(t.Context(), "b")
		targettest.Must(t, err)
		r.accept(present).expect("site/up/a old q1 #1 dup retain")
	})
}

func TestSilentBrokerIsLeft(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t)
		r.define(1, Config{Out: outRules, KeepAliveSeconds: 1})
		r.accept(present)
		r.awaitStatus("it gives up", func(s connector.Status) bool { return s.LastError == errSilent.Error() })
	})
}

// TestTransportsWithMosquitto: a retained message comes in over each transport. Check names a wrong password.
func TestTransportsWithMosquitto(t *testing.T) {
	dir, program := t.TempDir(), targettest.Mosquitto(t)
	files, _ := targettest.Certificates(t)
	passwords := targettest.File(t, "")
	targettest.Must(t, exec.Command("mosquitto_passwd", "-b", passwords, "edge", "secret").Run())
	text, urls := "user root\npassword_file "+passwords+"\n", []string{}
	var addr string
	for _, scheme := range []string{"mqtt", "mqtts", "ws", "wss"} {
		addr = targettest.UnusedAddr(t)
		urls = append(urls, scheme+"://"+addr)
		text += "listener " + addr[strings.Index(addr, ":")+1:] + " 127.0.0.1\n"
		if scheme[0] == 'w' {
			text += "protocol websockets\nsocket_domain ipv4\n"
		}
		if scheme == "mqtts" || scheme == "wss" {
			text += fmt.Sprintf("cafile %s\ncertfile %s\nkeyfile %s\nrequire_certificate true\n", files.CA, files.Cert, files.Key)
		}
	}
	process := targettest.StartProcess(t, exec.Command(program, "-c", targettest.File(t, text)), filepath.Join(dir, "log"), targettest.Listens(addr))
	defer process.Stop(os.Kill)
	for i, url := range urls {
		c := Config{URL: url, Version: []string{"5", "3.1.1"}[i%2], ClientID: fmt.Sprint("c", i), Username: "edge", PasswordFile: targettest.File(t, "wrong\n"), In: inRules}
		if i%2 == 1 {
			c.TLS = files
		}
		kind, err := New(c)
		targettest.Must(t, err)
		targettest.WantError(t, kind.Check(t.Context()), "refused with")
		targettest.Must(t, os.WriteFile(c.PasswordFile, []byte("secret\n"), 0o600))
		targettest.Must(t, kind.Check(t.Context()))
		name := fmt.Sprint("down/", i)
		targettest.Must(t, exec.Command("mosquitto_pub", "-L", strings.Replace(urls[0], "//", "//edge:secret@", 1)+"/"+name, "-q", "1", "-r", "-m", url).Run())
		if got := firstMessage(t, kind.(*bridge), name); got != url {
			t.Errorf("%s: got %q", url, got)
		}
	}
}

// firstMessage subscribes over a bridge's socket. It uses no node, because virtual time cannot wait for Mosquitto.
func firstMessage(t *testing.T, b *bridge, filter string) string {
	always := func() error { return nil }
	nc, _, err := b.login(t.Context(), b.servers[0], &packet.Connect{ClientID: b.config.ClientID}, always)
	targettest.Must(t, err)
	nc.SetReadDeadline(time.Now().Add(patience))
	s := startSocket(nc, b.firstVersion, patience, always)
	defer s.close(nil)
	s.toWrite <- (&packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: filter}}}).Append(nil, b.firstVersion)
	for batch := range s.received {
		for _, p := range batch {
			if m, ok := p.(*packet.Publish); ok {
				return string(m.Payload)
			}
		}
	}
	return s.readErr.Error()
}

func TestHintsForRefusals(t *testing.T) {
	for code, want := range map[packet.Code]string{
		packet.CodeNotAuthorized:              "; check username and password-file",
		packet.CodeUnsupportedProtocolVersion: "; try another version",
		packet.CodeClientIdentifierNotValid:   " (some brokers need clean-session: true, or another client-id)",
		packet.CodeServerBusy:                 "",
	} {
		if got := hintFor(&packet.Connect{}, &mqttclient.Refusal{Code: code}); got != want {
			t.Errorf("%v: got %q, want %q", code, got, want)
		}
	}
}

func TestMistakesInTheConfiguration(t *testing.T) {
	for want, change := range map[string]func(*Config){
		"url: want mqtt://":                 func(c *Config) { c.URL = "host:1883" },
		"url: has a user":                   func(c *Config) { c.URL = "mqtt://ann:hidden@host" },
		"url: want a port":                  func(c *Config) { c.URL = "mqtt://host:88830" },
		"url: has a path":                   func(c *Config) { c.URL = "mqtt://host/path" },
		"want mqtts":                        func(c *Config) { c.TLS = credential.TLS{CA: "ca.pem"} },
		"fallback-urls: part 1: has a user": func(c *Config) { c.FallbackURLs = []string{"mqtt://ann:hidden@host"} },
		"alpn have no effect":               func(c *Config) { c.ALPN = "mqtt" },
		"want 5 or 3.1.1":                   func(c *Config) { c.Version = "3" },
		"want out, in or both":              func(c *Config) { c.Out = nil },
		"out: part 1: qos":                  func(c *Config) { c.Out = []section.Rule{{Topic: "a", QoS: new(3)}} },
		"in: part 1: topic: is":             func(c *Config) { c.In = []section.Rule{{}} },
		"in: part 1: topic: \"a#":           func(c *Config) { c.In = []section.Rule{{Topic: "#", LocalPrefix: "a"}} },
		"add a local-prefix":                func(c *Config) { c.In = []section.Rule{{Topic: "$SYS/#"}} },
		"cannot have wildcards":             func(c *Config) { c.In = []section.Rule{{Topic: "a", LocalPrefix: "+/"}} },
		"no Shared Subscription":            func(c *Config) { c.Out = []section.Rule{{Topic: "$share/g/a"}} },
		"state-topic":                       func(c *Config) { c.StateTopic = "a/#" },
		"needs username":                    func(c *Config) { c.PasswordFile = "password" },
		"while-offline: \"keep\"":           func(c *Config) { c.Out = []section.Rule{{Topic: "a", WhileOffline: "keep"}} },
		"max-age: \"0s\"":                   func(c *Config) { c.Out = []section.Rule{{Topic: "a", MaxAge: "0s"}} },
		"only for out":                      func(c *Config) { c.In = []section.Rule{{Topic: "a", MaxAge: "1m"}} },
		"session-expiry: needs version 5":   func(c *Config) { c.Version, c.SessionExpiry = "3.1.1", "1h" },
		"no effect with clean-session":      func(c *Config) { c.CleanSession, c.SessionExpiry = true, "1h" },
	} {
		c := Config{URL: "mqtt://host", Out: outRules}
		change(&c)
		if _, err := New(c); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hidden") {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

// FuzzReadPacket: the reader agrees with package packet about where a packet ends.
func FuzzReadPacket(f *testing.F) {
	f.Add(remoteMessage("a", strings.Repeat("b", 200), 1, 1).Append(nil, packet.V5))
	f.Add([]byte{0xd0, 0, 0xd0})
	f.Add([]byte{0x32, 6, 0, 1, 0xff, 0, 1, 0})
	f.Add([]byte{0x40, 3, 0, 4, 0x95})
	f.Add([]byte{0x30, 0xff, 0xff, 0xff, 0xff, 1})
	f.Add([]byte{0x32, 0xff, 0xff, 0xff, 0x7f, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, b []byte) {
		source := bytes.NewReader(b)
		r := bufio.NewReaderSize(source, readBufferBytes)
		if _, err := readPacket(r, packet.V5); err != nil {
			return
		}
		if _, _, n, err := packet.Next(b, 0); err != nil || n != len(b)-source.Len()-r.Buffered() {
			t.Errorf("the packet has %d bytes, and %d are read: %v", n, len(b)-source.Len()-r.Buffered(), err)
		}
	})
}
