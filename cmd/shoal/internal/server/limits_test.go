package server

import (
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/pflag"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/defined"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/kinds"
	"github.com/shoalmq/shoal/cmd/shoal/internal/limits"
	shoalpb "github.com/shoalmq/shoal/proto"
)

func TestQueueLimits(t *testing.T) {
	if l := queueLimits(loadConfig(t)); l != nil {
		t.Errorf("limits %v although none are configured", l)
	}
	if l := queueLimits(loadConfig(t, "--queue-overflow=auto", "--max-queued-messages=auto")); l != nil {
		t.Errorf("limits %v although only the defaults are named", l)
	}
	if l := queueLimits(loadConfig(t, "--max-queued-messages=5")); l.GetMessages() != 5 || l.Policy != shoalpb.QueuePolicy_QUEUE_POLICY_DEFAULT {
		t.Errorf("limits %v", l)
	}
	if l := queueLimits(loadConfig(t, "--queue-overflow=drop-oldest")); l.GetPolicy() != shoalpb.QueuePolicy_QUEUE_POLICY_DROP_OLDEST {
		t.Errorf("limits %v", l)
	}
	l := queueLimits(loadConfig(t, "--queue-overflow=reject", "--max-queued-bytes=1MiB"))
	if l == nil || l.Messages != 0 || l.Bytes != 1<<20 || l.Policy != shoalpb.QueuePolicy_QUEUE_POLICY_REJECT {
		t.Errorf("limits %v", l)
	}
	if l := queueLimits(loadConfig(t, "--queue-overflow=drop-new")); l.Policy != shoalpb.QueuePolicy_QUEUE_POLICY_DROP_NEW {
		t.Errorf("limits %v", l)
	}
}

func TestMost(t *testing.T) {
	for _, c := range []struct {
		configured int
		memory     int64
		want       uint64
	}{{0, 0, 0}, {0, 384 << 20, 98304}, {7, 1 << 30, 7}} {
		if got := countLimit(c.configured, c.memory, 4<<10); got != c.want {
			t.Errorf("configured %d, with %d bytes of memory: %d, want %d", c.configured, c.memory, got, c.want)
		}
	}
}

// TestQueueMemory: queues get at most half of memory-limit, whatever queue-memory says.
func TestQueueMemory(t *testing.T) {
	for _, c := range []struct{ configured, memory, want int64 }{
		{0, 0, 512 << 20}, {0, 1 << 30, 128 << 20}, {0, 64 << 30, 512 << 20}, {1 << 20, 1 << 30, 1 << 20}, {4 << 30, 0, 4 << 30}, {4 << 30, 1 << 30, 512 << 20},
	} {
		if got := queueMemory(c.configured, c.memory); int64(got) != c.want {
			t.Errorf("configured %d of %d: %d, want %d", c.configured, c.memory, got, c.want)
		}
	}
}

// TestQueueLimitsOfUsers: a user or a listener that has one limit of its own for queues keeps the
// others of all clients, also after a reload.
func TestQueueLimitsOfUsers(t *testing.T) {
	file := filepath.Join(t.TempDir(), "shoal.yaml")
	queues := func(text string) map[string]*shoalpb.QueueLimits {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		c := loadConfig(t, "--config="+file)
		configured := admissionConfig(c)
		all := configured.WithDefaults()
		a := admission.New(&all, slog.New(slog.DiscardHandler))
		l := all.NewListener(&admission.ListenerLimits{})
		got, err := a.AdmitClient(l, "c", &access.Identity{Username: "ann"}, &access.Peer{Remote: new(net.TCPAddr)}, true)
		if err != nil {
			t.Fatal(err)
		}
		each := all.NewListener(&admission.ListenerLimits{Each: limits.OfClient(&config.ClientLimits{MaxQueuedBytes: 1 << 20}, nil)})
		return map[string]*shoalpb.QueueLimits{"user": got.Queue, "listener": each.Bounds().Queue}
	}
	for text, want := range map[string]*shoalpb.QueueLimits{
		"limits: {client: {reserved-messages: 500}, users: {ann: {client: {max-queued-bytes: 1MiB}}}}":                           {Reserved: 500, Bytes: 1 << 20},
		"limits: {client: {max-queued-messages: 5}, users: {ann: {client: {max-queued-bytes: 1MiB}}}}":                           {Messages: 5, Bytes: 1 << 20},
		"max-queued-messages: 7\nqueue-overflow: reject\nlimits: {users: {ann: {client: {max-queued-bytes: 1MiB}}}}":             {Messages: 7, Bytes: 1 << 20, Policy: shoalpb.QueuePolicy_QUEUE_POLICY_REJECT},
		"queue-overflow: drop-new\nlimits: {client: {max-queued-messages: 5}, users: {ann: {client: {max-queued-bytes: 1MiB}}}}": {Messages: 5, Bytes: 1 << 20, Policy: shoalpb.QueuePolicy_QUEUE_POLICY_DROP_NEW},
	} {
		for of, got := range queues(text) {
			if got.GetMessages() != want.Messages || got.GetBytes() != want.Bytes || got.GetPolicy() != want.Policy || got.GetReserved() != want.Reserved {
				t.Errorf("%s\n%s: %v, want %v", text, of, got, want)
			}
		}
	}
}

// TestQueuePolicyOfUsers: the most specific queue-overflow holds, also if that is auto, and changes no limit.
func TestQueuePolicyOfUsers(t *testing.T) {
	file := filepath.Join(t.TempDir(), "shoal.yaml")
	const text = `
max-queued-messages: 7
queue-overflow: block
limits:
  groups: {sensors: {client: {queue-overflow: Drop_Oldest}}}
  users: {ann: {client: {queue-overflow: auto}}}
connectors:
- {name: a, topics: a, queue-overflow: auto, postgres: {url-file: u, table: t}}
`
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c := loadConfig(t, "--config="+file)
	configured := admissionConfig(c)
	all := configured.WithDefaults()
	a, l := admission.New(&all, slog.New(slog.DiscardHandler)), all.NewListener(&admission.ListenerLimits{})
	for who, want := range map[*access.Identity]shoalpb.QueuePolicy{
		{Username: "ann", Groups: []string{"sensors"}}: shoalpb.QueuePolicy_QUEUE_POLICY_AUTO,
		{Username: "bob", Groups: []string{"sensors"}}: shoalpb.QueuePolicy_QUEUE_POLICY_DROP_OLDEST,
		{Username: "cat"}: shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK,
	} {
		got, err := a.AdmitClient(l, who.Username, who, &access.Peer{Remote: new(net.TCPAddr)}, true)
		if err != nil {
			t.Fatal(err)
		}
		if got.Queue.GetPolicy() != want || got.Queue.GetMessages() != 7 || !got.MessagesUnset {
			t.Errorf("%s has %v, want 7 messages and %v", who.Username, got.Queue, want)
		}
	}
	if got := queueOf(&c.Connectors[0], c).Policy; got != shoalpb.QueuePolicy_QUEUE_POLICY_AUTO {
		t.Errorf("the connector has %v", got)
	}
}

func loadConfig(t *testing.T, args ...string) *config.Config {
	t.Helper()
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	config.AddFlags(flags)
	if err := flags.Parse(append(args, "--node-id=a")); err != nil {
		t.Fatal(err)
	}
	c, err := config.Load(flags, nil)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestCommonKeysExist(t *testing.T) {
	values := loadConfig(t).Values()
	for _, key := range commonKeys {
		if values[key] == "" {
			t.Errorf("there is no key %s, or it has no default", key)
		}
	}
}

// TestDefaultQueueOfAConnector: a target may be away for ten minutes at 2,000 messages a second, also on small nodes
// whose other queues are full.
func TestDefaultQueueOfAConnector(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "shoal.yaml")
	if err := os.WriteFile(file, []byte("connectors: [{name: a, topics: a, postgres: {url-file: u, table: t}}]"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := loadConfig(t, "--queue-overflow=block", "--config="+file)
	list, err := connectorDefinitions(&defined.Service{NewKind: kinds.New}, c, nil, 384<<20)
	if err != nil {
		t.Fatal(err)
	}
	if q := list[0].Queue; min(q.Messages, q.Reserved, q.Bytes/1024) < 10*60*2000 || q.Policy != shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK {
		t.Errorf("its limits are %v", q)
	}
}
