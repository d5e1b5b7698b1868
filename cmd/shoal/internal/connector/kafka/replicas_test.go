package kafka

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

func wantNotices(t *testing.T, w target.Writer, want string) {
	t.Helper()
	if got := fmt.Sprint(w.(target.Noticer).Notices()); !strings.HasPrefix(got, want) {
		t.Errorf("the notices are %s; want %s", got, want)
	}
}

func TestNewPositionTopicIsReplicated(t *testing.T) {
	t.Parallel()
	for brokers, notices := range map[int]string{2: `[{warning topic "shoal-positions" has only 2 of 3 replicas`, 5: "[]"} {
		fake := startFake(t, kfake.NumBrokers(brokers), kfake.BrokerConfigs(map[string]string{"default.replication.factor": "1"}))
		var asked atomic.Int32 // kfake's own default is 3
		fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.CreateTopics}, Observe: true, Count: -1, When: func(r kmsg.Request) bool {
			asked.Store(int32(r.(*kmsg.CreateTopicsRequest).Topics[0].ReplicationFactor))
			return true
		}})
		if wantNotices(t, open(t, fake, Config{}), notices); int(asked.Load()) != min(brokers, 3) {
			t.Errorf("%d replicas on %d brokers", asked.Load(), brokers)
		}
	}
}

func TestExistingPositionTopicGetsReplicas(t *testing.T) {
	t.Parallel()
	fake := startFake(t)
	client, err := kgo.NewClient(kgo.SeedBrokers(fake.ListenAddrs()...))
	tt.Must(t, err)
	defer client.Close()
	tt.Must(t, createPositionTopic(t.Context(), client, "shoal-positions", 1, false))
	wantNotices(t, open(t, fake, Config{}), `[{note topic "shoal-positions" is getting 3 replicas`)

	fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.AlterPartitionAssignments}, Err: kerr.ClusterAuthorizationFailed, Count: -1})
	w := open(t, fake, Config{})
	wantNotices(t, w, `[{problem topic "shoal-positions" has only 1 of 3 replicas`)
	tt.Deliver(t, w, tt.Numbered(1, 2))
	wantValues(t, fake, "plant", "1", "2")

	tt.Must(t, w.(target.Pinger).Ping(t.Context()))
	fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Metadata}, Topic: "plant", Err: kerr.TopicAuthorizationFailed, Count: -1})
	tt.WantError(t, w.(target.Pinger).Ping(t.Context()), "TOPIC_AUTHORIZATION_FAILED")
}

func TestReplicasPreferOtherRacks(t *testing.T) {
	var brokers []kmsg.MetadataResponseBroker
	for id, rack := range []string{"a", "a", "b", "b", "c"} {
		brokers = append(brokers, kmsg.MetadataResponseBroker{NodeID: int32(id), Rack: &rack})
	}
	if got := fmt.Sprint(moreReplicas([]int32{1}, brokers), moreReplicas([]int32{1}, brokers[:3])); got != "[1 2 4] [1 2 0]" {
		t.Error(got)
	}
}

func TestCodes(t *testing.T) {
	t.Parallel()
	fake := startFake(t)
	fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Topic: "plant", Err: kerr.PolicyViolation, Count: -1, When: func(r kmsg.Request) bool {
		return bytes.Contains(r.AppendTo(nil), []byte("forbidden"))
	}})
	c, batch := Config{Compression: "none"}, tt.Messages(1, "1", "2", "forbidden", "3")
	err := open(t, fake, c).Write(t.Context(), batch)
	if failure, ok := errors.AsType[*target.Failure](err); !ok || failure.Seq != 3 || !failure.IsSuspect {
		t.Errorf("%#v", err)
	}
	c.Codes = &section.KafkaCodes{SetAside: []string{"policy_violation"}}
	tt.WantRejected(t, tt.Deliver(t, open(t, fake, c), batch), map[uint64]string{3: "POLICY_VIOLATION"})
	wantValues(t, fake, "plant", "1", "2", "3")
	c.Brokers, c.Codes = fake.ListenAddrs(), &section.KafkaCodes{Retry: []string{"TOO_LARGE"}}
	tt.WantError(t, c.Validate(), "want one of MESSAGE_TOO_LARGE")
}
