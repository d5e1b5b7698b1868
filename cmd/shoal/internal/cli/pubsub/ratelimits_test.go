package pubsub

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/test/brokertest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
)

// TestBenchNamesARateLimit: it names the limit that allows less than it has asked for, and no other.
func TestBenchNamesARateLimit(t *testing.T) {
	for want, limits := range map[string]admission.Limits{
		"(publish-rate: 60 for each client, which is 60 of":         {PublishRate: 60, PublishBytesRate: 1 << 20},
		"(publish-bytes-rate: 8KiB for each client, which is 64 of": {PublishRate: 1000, PublishBytesRate: 8 << 10},
		"": {PublishRate: 1000},
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			out, err := shoal(clitest.Context(t), nil, strings.Fields("bench pub -n 2 -r 1000 --time 0.2s --size 99 -t devices/gw -p "+startLimited(t, limits))...)
			if err != nil || !strings.Contains(out, want) || strings.Count(out, "a rate limit has held") != min(len(want), 1) {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}

func startLimited(t *testing.T, limits admission.Limits) (port string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	b := broker.New(broker.Config{Config: admission.Config{Client: limits}, Log: slog.New(slog.DiscardHandler)})
	b.Attach(brokertest.New(b))
	go b.Serve(context.Background(), &broker.Listener{Listener: l, AllowAnonymous: new(true)})
	t.Cleanup(func() { _ = b.Close(context.Background()) })
	return fmt.Sprint(l.Addr().(*net.TCPAddr).Port)
}
