package kafka

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

// slowConn sends 1 kB/s, with a round trip of 2 s.
type slowConn struct{ net.Conn }

func (c slowConn) Write(b []byte) (int, error) {
	time.Sleep(2*time.Second + time.Duration(len(b))*time.Millisecond)
	return c.Conn.Write(b)
}

// TestSlowLink: a record that takes longer than a request and a transaction may is committed after a few attempts.
func TestSlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network kfake.VirtualNetwork
		fake := startFake(t, kfake.NumBrokers(1), kfake.Ports(9092), kfake.ListenFn(network.Listen))
		to := newTarget(t, fake.ListenAddrs(), Config{})
		to.(*cluster).network = []kgo.Opt{kgo.Dialer(func(ctx context.Context, kind, addr string) (net.Conn, error) {
			conn, err := network.DialContext(ctx, kind, addr)
			return slowConn{conn}, err
		})}
		defer time.Sleep(time.Hour) // for the writes that are under way
		var err error
		from := tt.Source
		for range maxPatience + 1 {
			from.Connector += "+" // unlike Kafka, the fake keeps the first timeout of a transactional id
			w, failure := to.Open(t.Context(), from)
			if err = failure; err == nil {
				err = w.Write(t.Context(), tt.Messages(1, tt.Noise(60_000)))
				w.Close()
			}
			if err == nil {
				return
			}
		}
		t.Error(err)
	})
}

func TestRefusedLoginShowsNoPassword(t *testing.T) {
	t.Parallel()
	fake := startFake(t, kfake.EnableSASL(), kfake.Superuser("PLAIN", "shoal", "other"))
	fake.ControlKey(int16(kmsg.SASLAuthenticate), func(r kmsg.Request) (kmsg.Response, error, bool) {
		fake.KeepControl()
		answer := r.ResponseKind().(*kmsg.SASLAuthenticateResponse)
		answer.ErrorCode, answer.ErrorMessage = kerr.SaslAuthenticationFailed.Code, new("wrong password "+tt.Password)
		return answer, nil, true
	})
	to := newTarget(t, fake.ListenAddrs(), Config{SASL: "plain", Username: "shoal", PasswordFile: tt.File(t, tt.Password)})
	tt.WantError(t, to.Check(t.Context()), "wrong password ***")
}
