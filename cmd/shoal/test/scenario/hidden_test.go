package scenario_test

import (
	"strings"
	"testing"
	"unicode"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/logtest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
)

// TestHostileClient: a client has a name that changes a terminal, and so have its topics and
// messages. What commands print about it is harmless.
func TestHostileClient(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const evil = "evil\x1b]0;x\a\x1b[31m\u009b31m\u202e\x7f'\n\t"
		d := startNode(t, "--allow-control-characters")
		addr := "--http-addr=" + d.HTTPAddr()
		harmless := func(args []string, out string) {
			t.Helper()
			if strings.ContainsFunc(out, func(r rune) bool { return r != '\n' && !unicode.IsPrint(r) }) || !strings.Contains(out, "evil") {
				t.Errorf("%q: %q", args, out)
			}
		}
		connect := func(id string) *mqtttest.Client {
			c := d.Dial(packet.V5)
			c.Connect(mqtttest.ID(id), mqtttest.Resume(), mqtttest.Expiry(600))
			return c
		}
		connect(evil).Subscribe(evil+"/#", 1)
		connect(evil) // takes the session over
		publisher := connect(evil + "2")
		publish := func(id uint16) {
			publisher.Write(&packet.Publish{Topic: []byte(evil + "/t"), Payload: []byte(evil), QoS: 1, PacketID: id, Retain: true})
			publisher.ExpectAck(packet.TypePuback, id, packet.CodeSuccess)
		}
		for i, form := range []string{"table", "json"} {
			args := []string{"trace", "--client", evil + "2", "--count=3", "-o", form, addr}
			var out logtest.Buffer
			ended := make(chan error, 1)
			go func() {
				root := rootCommand()
				root.SetArgs(args)
				root.SetOut(&out)
				root.SetErr(&out)
				ended <- root.ExecuteContext(d.Context())
			}()
			eventually(t, "the trace begins", func() bool { return strings.Contains(out.String(), "watching") })
			publish(uint16(i + 1))
			if err := <-ended; err != nil {
				t.Error(err)
			}
			harmless(args, out.String())
		}
		for _, args := range [][]string{
			{"client", "list"}, {"client", "ended"}, {"session", "list"}, {"session", "show", evil}, {"subscription", "list"},
			{"client", "list", "--all"}, {"client", "show", evil},
			{"retained", "list"}, {"retained", "show", evil + "/t"}, {"explain", "--client", evil, "--topic", evil + "/t"},
			{"explain", "--client", evil, "--topic", evil + "/t/none"}, {"top"}, {"session", "show", evil + "3"}, {"client", "kick", evil + "3"},
			{"ban", "add", "--client", evil, "--reason", evil}, {"explain", "--client", evil, "--topic", evil + "/t"}, {"ban", "list"}, {"ban", "remove", "--client", evil},
		} {
			for _, form := range []string{"", "json", "yaml"} {
				with := args
				if form != "" {
					if cmd, _, err := rootCommand().Find(args); err != nil || cmd.Flags().Lookup("output") == nil {
						continue
					}
					with = append(with, "-o", form)
				}
				out, err := shoal(d, with...)
				if err != nil {
					out += cli.Plain(err)
				}
				harmless(with, out)
			}
		}
	})
}
