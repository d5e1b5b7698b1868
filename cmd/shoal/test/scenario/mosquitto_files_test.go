package scenario_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// passwordFileByMosquitto makes a file in every way that mosquitto_passwd has.
func passwordFileByMosquitto(t *testing.T, passwd, dir string) string {
	t.Helper()
	file := filepath.Join(dir, "passwords")
	if err := os.WriteFile(file, []byte("plain:was plain\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{
		{"-U", file},
		{"-b", file, "ann", "secret"},
		{"-b", file, "bob", "first"},
		{"-b", file, "bob", "second: ü"},
		{"-b", file, "gone", "x"},
		{"-D", file, "gone"},
		{"-H", "sha512", "-b", file, "old", "secret"},
		{"-b", file, "with blank", "secret"},
	} {
		if out, err := exec.Command(passwd, args...).CombinedOutput(); err != nil {
			t.Fatalf("mosquitto_passwd %q: %v\n%s", args, err, out)
		}
	}
	// By hand: blanks, comments and line ends as they come.
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	_, hash, _ := strings.Cut(string(data), "ann:")
	hash, _, _ = strings.Cut(hash, "\n")
	data = append(data, "\n# comment\n \t\n blanks : "+hash+" \t\r\ndos:"+hash+"\r\nlast:"+hash...)
	if err := os.WriteFile(file, data, 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// stricter are the logins that Mosquitto lets in and Shoal does not: it reads a
// password to its first zero byte, and takes an empty User Name, or a Password
// without one, for an anonymous client.
func stricter(user, password string) bool {
	return strings.Contains(password, "\x00") || user == "" || user == "-" && password != "-"
}

// TestMosquittoLogins: files of mosquitto_passwd let the same clients in.
// Mosquitto says "not authorized" to a wrong password, Shoal "bad user name or
// password", as the standard has it; what is compared is who comes in.
func TestMosquittoLogins(t *testing.T) {
	skipIfShort(t)
	type login struct{ user, password string } // "-" is none
	logins := []login{
		{"ann", "secret"}, {"ann", "Secret"}, {"ann", "secret "}, {"ann", "secre"}, {"ann", ""}, {"ann", "-"},
		{"Ann", "secret"}, {"ann ", "secret"}, {"bob", "second: ü"}, {"bob", "first"}, {"gone", "x"}, {"plain", "was plain"},
		{"plain", ""}, {"old", "secret"}, {"old", "secreT"}, {"with blank", "secret"},
		{"blanks", "secret"}, {" blanks ", "secret"}, {"blanks", "x"}, {"dos", "secret"}, {"last", "secret"},
		{"nobody", "secret"}, {"nobody", ""}, {"nobody", "-"}, {"", "secret"}, {"", ""}, {"", "-"}, {"-", "-"}, {"-", "secret"},
		{"ann", strings.Repeat("x", 65535)}, {strings.Repeat("x", 65535), "secret"}, {"ann:secret", "secret"}, {"ann", "secret\x00"},
	}
	_, passwd := mosquittoPrograms(t)
	file := passwordFileByMosquitto(t, passwd, t.TempDir())
	for _, anonymous := range []bool{false, true} {
		theirs, ours := askBoth(t, fmt.Sprint("password_file ", file, "\nallow_anonymous ", anonymous), nil, func(b compared) map[login][]packet.Version {
			letIn := map[login][]packet.Version{}
			for _, l := range logins {
				for _, v := range []packet.Version{packet.V31, packet.V311, packet.V5} {
					if b.enters(0, overTCP, v, func(p *packet.Connect) {
						if p.HasUsername = l.user != "-"; p.HasUsername {
							p.Username = l.user
						}
						if p.HasPassword = l.password != "-"; p.HasPassword {
							p.Password = []byte(l.password)
						}
					}) {
						letIn[l] = append(letIn[l], v)
					}
				}
			}
			return letIn
		})
		for _, l := range logins {
			if !slices.Equal(theirs[l], ours[l]) && (ours[l] != nil || !stricter(l.user, l.password)) {
				t.Errorf("anonymous %t, %.20q: Mosquitto lets in %v, Shoal %v", anonymous, l, theirs[l], ours[l])
			}
		}
		if len(ours) < 5 {
			t.Errorf("only %d were let in", len(ours))
		}
	}
}

// compareRules is in Mosquitto's own form, with what is easily misread in it.
const compareRules = `# for those without a name
topic read open/#
topic readwrite $SYS/none
topic end/anonymous

user root
topic readwrite #

user ann
topic readwrite plant/#
topic deny plant/secret/#
topic read bare
topic write out/+
topic end/ann

user bob
topic deny plant/+/b
topic read plant/+/+
topic both/#
topic end/bob

pattern read to/%u/#
pattern write from/%u
pattern readwrite client/%c/x
pattern deny shared/%u/no
pattern readwrite shared/%u/+
`

var compareTopics = []string{
	"open", "open/a", "open/a/b", "bare", "bare/a", "out", "out/a", "out/a/b", "both", "both/a", "plant", "plant/a", "plant/a/b", "plant/secret",
	"plant/secret/b", "plant/secret/b/c", "to/ann/x", "to/bob/x", "to/bob", "from/ann", "from/bob", "client/c-ann/x", "client/c-bob/x", "client/c-ann/y",
	"shared/ann/no", "shared/ann/yes", "shared/bob/no", "shared/bob/a", "to/%u/x", "Plant/a",
}

// throughBroker is what a client in fact gets through a broker: the topics that come
// from others, by filters of all kinds, and those that others get from it.
func throughBroker(b compared, user string, filters []string) (sends, receives []string) {
	root, c := b.dial(packet.V5), b.dial(packet.V5)
	login := func(name string) mqtttest.Option {
		return func(p *packet.Connect) {
			p.ClientID = "c-" + name
			if name == "anonymous" {
				return
			}
			p.HasUsername, p.Username, p.HasPassword, p.Password = true, name, true, []byte("secret")
		}
	}
	root.AutoAck, c.AutoAck = true, true
	root.Connect(login("root"))
	c.Connect(login(user))
	defer root.Close()
	defer c.Close()
	end := "end/" + user
	for _, f := range append(filters, end) {
		c.SubscribeAll(packet.Subscription{Filter: f, QoS: packet.QoS1}) // the answer does not count, what comes does
	}
	root.Subscribe("#", packet.QoS1)
	receives = through(b.t, root, c, end)
	sends = through(b.t, c, root, end)
	return sends, receives
}

// through publishes every topic from one client, and returns what comes to the
// other before the last one, which does.
func through(t *testing.T, from, to *mqtttest.Client, end string) (came []string) {
	t.Helper()
	for _, name := range append(slices.Clone(compareTopics), end) {
		p := &packet.Publish{Topic: []byte(name), Payload: []byte("from " + fmt.Sprintf("%p", from)), QoS: packet.QoS1, PacketID: from.NextID()}
		from.Write(p)
		for acked := false; !acked; { // what comes meanwhile is its own
			ack, ok := from.Next().(*packet.Ack)
			acked = ok && ack.Type == packet.TypePuback
		}
		if name != end {
			continue
		}
		for {
			got, ok := to.Next().(*packet.Publish)
			if !ok || string(got.Payload) != string(p.Payload) {
				continue
			}
			if string(got.Topic) == end {
				slices.Sort(came)
				return slices.Compact(came)
			}
			came = append(came, string(got.Topic))
		}
	}
	return nil
}

// TestMosquittoRights: an ACL file in Mosquitto's format allows the same.
func TestMosquittoRights(t *testing.T) {
	skipIfShort(t)
	files := map[string]string{"passwords": servertest.UsersFile("root", "ann", "bob", "carl"), "rules": compareRules + "\nuser carl\ntopic end/carl\n"}
	theirs, ours := askBoth(t, "password_file DIR/passwords\nacl_file DIR/rules\nallow_anonymous true\nset_tcp_nodelay true", files, func(b compared) (rights []string) {
		sent, received := 0, 0
		for _, user := range []string{"ann", "bob", "carl", "anonymous"} { // root looks on
			for _, filters := range [][]string{
				{"#"}, {"+/+", "+"}, {"plant/#"}, {"plant/+/b"}, {"plant/secret/#", "plant/secret/+"}, {"open/#", "bare", "both/a"},
				{"to/" + user + "/#", "to/+/x", "shared/+/+", "client/+/x"}, compareTopics,
			} {
				sends, receives := throughBroker(b, user, filters)
				sent, received = sent+len(sends), received+len(receives)
				rights = append(rights, fmt.Sprintf("%s may publish %s, and with %s receives %s", user, sends, filters, receives))
			}
		}
		if sent < 50 || received < 50 {
			b.t.Errorf("%s: only %d topics sent, %d received", b.name, sent, received)
		}
		return rights
	})
	for i := range ours {
		expectSame(t, theirs[i:i+1], ours[i:i+1], 1)
	}
}
