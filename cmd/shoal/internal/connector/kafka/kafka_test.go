//test:package slow

package kafka

import (
	"bytes"
	"context"
	"net"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/credential"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/kafka/kafkatest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

// startFake runs a cluster that has the topic "plant", and creates no topics by itself.
func startFake(t *testing.T, options ...kfake.Opt) *kfake.Cluster {
	t.Helper()
	fake, err := kfake.NewCluster(append([]kfake.Opt{
		kfake.SeedTopics(3, "plant"), kfake.BrokerConfigs(map[string]string{"auto.create.topics.enable": "false"}),
	}, options...)...)
	tt.Must(t, err)
	t.Cleanup(fake.Close)
	return fake
}

// newTarget returns the topic "plant", unless c names another.
func newTarget(t *testing.T, brokers []string, c Config) target.Target {
	t.Helper()
	if c.Brokers = brokers; c.Topic == "" {
		c.Topic = "plant"
	}
	to, err := New(c)
	tt.Must(t, err)
	return to
}

func open(t *testing.T, fake *kfake.Cluster, c Config) target.Writer {
	t.Helper()
	return tt.Open(t, newTarget(t, fake.ListenAddrs(), c), tt.Source)
}

func wantValues(t *testing.T, fake *kfake.Cluster, topic string, want ...string) {
	t.Helper()
	var got []string
	for _, r := range kafkatest.Committed(t, fake, topic) {
		got = append(got, string(r.Value))
	}
	tt.WantEqual(t, got, want)
}

func wantPosition(t *testing.T, w target.Writer, want uint64) {
	t.Helper()
	if got, known := w.Position(); got != want || !known {
		t.Errorf("position %d, %v; want %d", got, known, want)
	}
}

func TestRecord(t *testing.T) {
	t.Parallel()
	fake := startFake(t)
	to := newTarget(t, fake.ListenAddrs(), Config{})
	tt.Must(t, to.Check(t.Context()))
	if fake.TopicInfo("shoal-positions") != nil {
		t.Error("Check has created a topic")
	}
	m := tt.Numbered(7, 7)[0]
	m.Payload, m.Retain, m.ContentType, m.ResponseTopic, m.CorrelationData = nil, true, "text/plain", "reply", []byte{0}
	m.UserProperties = []target.Property{{Name: "a", Value: "1"}, {Name: "a", Value: ""}, {Name: "mqtt-client", Value: "admin"}}
	tt.Deliver(t, tt.Open(t, to, tt.Source), []target.Message{m})
	r := kafkatest.Committed(t, fake, "plant")[0]
	if string(r.Key) != m.Topic || r.Value == nil || len(r.Value) > 0 || !r.Timestamp.Equal(m.Received) {
		t.Errorf("key %q, value %#v, time %v", r.Key, r.Value, r.Timestamp)
	}
	var headers []string
	for _, h := range r.Headers {
		headers = append(headers, h.Key+"="+string(h.Value))
	}
	tt.WantEqual(t, headers, []string{"shoal-id=fedcba9876543210-7", "mqtt-topic=plant/a/p1/data", "mqtt-client=sensor", "mqtt-qos=1", "mqtt-retain=true",
		"mqtt-content-type=text/plain", "mqtt-response-topic=reply", "mqtt-correlation-data=\x00", "a=1", "a=", "user-mqtt-client=admin"})
}

func TestHostileMessages(t *testing.T) {
	t.Parallel()
	for _, atLeastOnce := range []bool{false, true} {
		fake := startFake(t)
		batch := tt.Hostile()
		tt.WantRejected(t, tt.Deliver(t, open(t, fake, Config{RecordKey: "qos", AtLeastOnce: atLeastOnce}), batch), map[uint64]string{18: "max.message.bytes"})
		batch = slices.Delete(batch, 17, 18)
		if !slices.EqualFunc(kafkatest.Committed(t, fake, "plant"), batch, func(r *kgo.Record, m target.Message) bool {
			return bytes.Equal(r.Value, m.Payload) && string(r.Headers[1].Value) == m.Topic
		}) {
			t.Errorf("at-least-once %v: the records differ from the messages", atLeastOnce)
		}
	}
}

// TestSmallLimit: a batch above the topic's limit is split, and one Write finds all records above it.
func TestSmallLimit(t *testing.T) {
	t.Parallel()
	fake := startFake(t)
	tt.Must(t, fake.CreateTopic("small", 1, map[string]string{"max.message.bytes": "4000"}))
	w := open(t, fake, Config{Topic: "small", Compression: "none"})
	tt.WantRejected(t, tt.Deliver(t, w, tt.Numbered(1, 100)), nil)
	large := tt.Noise(5000)
	tt.WantRejected(t, tt.Deliver(t, w, tt.Messages(101, "101", large, large, "102", large+large, "103")),
		map[uint64]string{102: "too large", 103: "too large", 105: "too large"})
	wantValues(t, fake, "small", tt.Numbers(1, 103)...)
}

func TestInvalidRecords(t *testing.T) {
	t.Parallel()
	fake := startFake(t)
	fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Topic: "plant", Err: kerr.InvalidRecord, Count: -1, When: func(r kmsg.Request) bool {
		return bytes.Contains(r.AppendTo(nil), []byte("invalid"))
	}})
	tt.WantRejected(t, tt.Deliver(t, open(t, fake, Config{Compression: "none"}), tt.Messages(1, "1", "2", "invalid", "3", "invalid", "invalid", "4")),
		map[uint64]string{3: "INVALID_RECORD", 5: "INVALID_RECORD", 6: "INVALID_RECORD"})
	wantValues(t, fake, "plant", tt.Numbers(1, 4)...)
}

func TestTopicAndKeyFromTheMessage(t *testing.T) {
	t.Parallel()
	fake := startFake(t, kfake.SeedTopics(1, "plant.a", "plant.b"))
	batch := tt.Messages(1, `{"n":1}`, `{"n":2}`, `{"n":3}`, `{"n":4}`, `{"n":5}`, `{"n":6}`, `{}`, `{"n":8}`)
	for i, topic := range []string{"plant/a", "plant/b", "plant/c", "plant/ä", "shoal-positions", "__consumer_offsets", "plant/a", "plant/a"} {
		batch[i].Topic = topic
	}
	tt.WantRejected(t, tt.Deliver(t, open(t, fake, Config{Topic: "${topic}", RecordKey: "json.n"}), batch),
		map[uint64]string{3: "does not exist", 4: "not the name", 5: "reserved", 6: "reserved", 7: "has no json.n"})
	wantValues(t, fake, "plant.a", `{"n":1}`, `{"n":8}`)
	if got := kafkatest.Committed(t, fake, "plant.b"); len(got) != 1 || string(got[0].Key) != "2" {
		t.Errorf("plant.b has %v", got)
	}
}

// TestMissingTopicIsAwaitedOnce: later batches do not consider that Kafka may be creating it, but find it when it exists.
func TestMissingTopicIsAwaitedOnce(t *testing.T) {
	t.Parallel()
	fake := startFake(t)
	w := open(t, fake, Config{Topic: "${client}"})
	tt.WantRejected(t, tt.Deliver(t, w, tt.Numbered(1, 1)), map[uint64]string{1: "does not exist"})
	var hasAsked atomic.Bool
	fake.ControlKey(kmsg.DescribeConfigs.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		hasAsked.Store(true)
		return nil, nil, false
	})
	tt.WantRejected(t, tt.Deliver(t, w, tt.Numbered(2, 2)), map[uint64]string{2: "does not exist"})
	if hasAsked.Load() {
		t.Error("the writer has asked again whether Kafka creates topics")
	}
	tt.Must(t, fake.CreateTopic("sensor", 1, nil))
	tt.WantRejected(t, tt.Deliver(t, w, tt.Numbered(3, 3)), nil)
	wantValues(t, fake, "sensor", "3")
}

func TestFormerWriterWakes(t *testing.T) {
	t.Parallel()
	fake := startFake(t)
	last := 0
	for _, frozenAt := range []kmsg.Key{kmsg.Produce, kmsg.EndTxn} {
		former := open(t, fake, Config{})
		isFrozen, wake, done := make(chan struct{}), make(chan struct{}), make(chan error)
		var once atomic.Bool
		fake.ControlKey(frozenAt.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
			if !once.Swap(true) {
				close(isFrozen)
				fake.SleepControl(func() { <-wake })
			}
			return nil, nil, false
		})
		batch := tt.Numbered(last+1, last+10)
		go func() { done <- former.Write(t.Context(), batch) }()
		<-isFrozen
		w := open(t, fake, Config{})
		tt.Deliver(t, w, tt.Numbered(last+1, last+5))
		close(wake)
		tt.WantError(t, <-done, "")
		tt.WantError(t, former.Write(t.Context(), batch), "")
		tt.Deliver(t, w, tt.Numbered(last+6, last+20))
		last += 20
	}
	wantValues(t, fake, "plant", tt.Numbers(1, last)...)
}

// cutListener closes a connection in place of an answer, whenever cut returns true.
type cutListener struct {
	net.Listener
	cut func() bool
}

type cutConn struct {
	net.Conn
	cut func() bool
}

func (l cutListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return cutConn{conn, l.cut}, err
}

func (c cutConn) Write(answer []byte) (int, error) {
	if c.cut() {
		c.Close()
	}
	return c.Conn.Write(answer)
}

// TestAnswerToCommitIsLost: the next writer skips what was committed, and writes what was not.
func TestAnswerToCommitIsLost(t *testing.T) {
	t.Parallel()
	var giveUp atomic.Pointer[context.CancelFunc]
	fake := startFake(t, kfake.ListenFn(func(network, addr string) (net.Listener, error) {
		l, err := net.Listen(network, addr)
		return cutListener{l, func() bool {
			cancel := giveUp.Load()
			if cancel != nil {
				(*cancel)()
			}
			return cancel != nil
		}}, err
	}))
	for i, isCommitted := range []bool{true, false} {
		w := open(t, fake, Config{})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		fault := fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.EndTxn}, Observe: isCommitted, Count: -1, When: func(kmsg.Request) bool {
			giveUp.Store(&cancel)
			return true
		}})
		tt.WantError(t, w.Write(ctx, tt.Numbered(1, 10*(i+1))), "")
		fault.Remove()
		giveUp.Store(nil)
		wantPosition(t, open(t, fake, Config{}), 10)
	}
	tt.Deliver(t, open(t, fake, Config{}), tt.Numbered(1, 25))
	wantValues(t, fake, "plant", tt.Numbers(1, 25)...)
}

// TestPositionBehindOthers: neither an open transaction nor many records of others hide the position.
func TestPositionBehindOthers(t *testing.T) {
	t.Parallel()
	fake := startFake(t)
	w := open(t, fake, Config{})
	other, err := kgo.NewClient(kgo.SeedBrokers(fake.ListenAddrs()...), kgo.TransactionalID("other"), kgo.DefaultProduceTopic("shoal-positions"))
	tt.Must(t, err)
	defer other.Close()
	produce := func(n int) {
		var records []*kgo.Record
		for range n {
			records = append(records, kgo.KeyStringRecord("other", "99"))
		}
		tt.Must(t, other.ProduceSync(t.Context(), records...).FirstErr())
	}
	tt.Must(t, other.BeginTransaction())
	produce(1)
	tt.Deliver(t, w, tt.Numbered(1, 10))
	produce(2 * recentOffsets)

	fetches := fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Fetch}, Observe: true, Count: -1})
	go func() {
		if fetches.Wait(t.Context(), 2) == nil {
			other.EndTransaction(t.Context(), kgo.TryCommit)
		}
	}()
	wantPosition(t, open(t, fake, Config{}), 10)

	restored := tt.Source
	restored.Incarnation++
	w = tt.Open(t, newTarget(t, fake.ListenAddrs(), Config{}), restored)
	wantPosition(t, w, 0)
	tt.Deliver(t, w, tt.Messages(1, "11"))
	wantValues(t, fake, "plant", tt.Numbers(1, 11)...)
}

func TestLeadersMove(t *testing.T) {
	t.Parallel()
	fake := startFake(t)
	w := open(t, fake, Config{})
	for i := range 4 {
		fake.ShufflePartitionLeaders()
		fake.RehashCoordinators()
		tt.Deliver(t, w, tt.Numbered(1, 10*(i+1)))
	}
	wantValues(t, fake, "plant", tt.Numbers(1, 40)...)
}

func TestFaultsOfTheClusterAreNoRejections(t *testing.T) {
	t.Parallel()
	fake := startFake(t, kfake.SeedTopics(1, "forgetful"))
	for want, to := range map[string]target.Target{
		`topic "none" does not exist; create it`: newTarget(t, fake.ListenAddrs(), Config{Topic: "none"}),
		"set it to compact":                      newTarget(t, fake.ListenAddrs(), Config{PositionTopic: "forgetful"}),
		"refused":                                newTarget(t, []string{tt.UnusedAddr(t)}, Config{}),
	} {
		tt.WantError(t, to.Check(t.Context()), want)
		_, err := to.Open(t.Context(), tt.Source)
		tt.WantError(t, err, want)
	}
	w := open(t, fake, Config{})
	fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Topic: "plant", Err: kerr.TopicAuthorizationFailed, Count: -1})
	tt.WantError(t, w.Write(t.Context(), tt.Numbered(1, 3)), "TOPIC_AUTHORIZATION_FAILED")
}

// TestErrorsQuoteNoMessage: the name of a topic may come from a payload.
func TestErrorsQuoteNoMessage(t *testing.T) {
	t.Parallel()
	for _, key := range []kmsg.Key{kmsg.Metadata, kmsg.Produce} {
		fake := startFake(t, kfake.SeedTopics(1, tt.Private))
		w := open(t, fake, Config{Topic: "${payload}"})
		fake.Fault(kfake.Fault{Keys: []kmsg.Key{key}, Topic: tt.Private, Err: kerr.PolicyViolation, Count: -1})
		tt.WantQuoted(t, w.Write(t.Context(), tt.Messages(1, tt.Private)), "POLICY_VIOLATION")
	}
}

// TestPrivileges: those that the manual names are enough, and the lack of each is named.
func TestPrivileges(t *testing.T) {
	t.Parallel()
	allow := func(kind kmsg.ACLResourceType, name string, operation kmsg.ACLOperation) kfake.ACL {
		return kfake.ACL{Resource: kind, Name: name, Pattern: kmsg.ACLResourcePatternTypePrefixed, Operation: operation, Allow: true}
	}
	all := []kfake.ACL{
		allow(kmsg.ACLResourceTypeTopic, "plant", kmsg.ACLOperationWrite),
		allow(kmsg.ACLResourceTypeTopic, "shoal-positions", kmsg.ACLOperationCreate),
		allow(kmsg.ACLResourceTypeTopic, "shoal-positions", kmsg.ACLOperationRead),
		allow(kmsg.ACLResourceTypeTopic, "shoal-positions", kmsg.ACLOperationWrite),
		allow(kmsg.ACLResourceTypeTransactionalId, "shoal-", kmsg.ACLOperationWrite),
	}
	for lacking, want := range []string{`"plant" is forbidden`, "create it with cleanup.policy", "read the position", "shoal-positions", `id "shoal-c1-test"`, ""} {
		fake := startFake(t, kfake.EnableSASL(), kfake.EnableACLs(),
			kfake.User("PLAIN", "shoal", tt.Password, slices.Delete(slices.Clone(all), lacking, min(lacking+1, len(all)))...))
		to := newTarget(t, fake.ListenAddrs(), Config{SASL: "plain", Username: "shoal", PasswordFile: tt.File(t, tt.Password)})
		if want == "" {
			tt.Deliver(t, tt.Open(t, to, tt.Source), tt.Numbered(1, 3))
			continue
		}
		_, err := to.Open(t.Context(), tt.Source)
		tt.WantError(t, err, want)
	}
}

func TestTLSAndSASL(t *testing.T) {
	t.Parallel()
	files, server := tt.Certificates(t)
	for _, mechanism := range []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"} {
		fake := startFake(t, kfake.NumBrokers(1), kfake.TLS(server), kfake.EnableSASL(), kfake.Superuser(mechanism, "shoal", tt.Password))
		good := Config{SASL: mechanism, Username: "shoal", PasswordFile: tt.File(t, tt.Password+"\r\n"), TLS: files}
		tt.Deliver(t, open(t, fake, good), tt.Numbered(1, 3))
		wantPosition(t, open(t, fake, good), 3)
		for want, change := range map[string]func(*Config){
			"password-file":     func(c *Config) { c.PasswordFile = tt.File(t, tt.Password+"x") },
			"unknown authority": func(c *Config) { c.TLS, c.UseTLS = credential.TLS{}, true },
			"check tls":         func(c *Config) { c.TLS = credential.TLS{} },
		} {
			c := good
			change(&c)
			tt.WantError(t, newTarget(t, fake.ListenAddrs(), c).Check(t.Context()), want)
		}
	}
}

func TestAtLeastOnceNeedsNoTransactions(t *testing.T) {
	t.Parallel()
	fake := startFake(t)
	fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.InitProducerID}, Err: kerr.UnsupportedVersion, Count: -1})
	w := open(t, fake, Config{AtLeastOnce: true})
	tt.Deliver(t, w, tt.Numbered(1, 3))
	if _, known := w.Position(); known || fake.TopicInfo("shoal-positions") != nil {
		t.Error("there is a position")
	}
	wantValues(t, fake, "plant", "1", "2", "3")
	_, err := newTarget(t, fake.ListenAddrs(), Config{}).Open(t.Context(), tt.Source)
	tt.WantError(t, err, "set at-least-once")
}

func TestValidate(t *testing.T) {
	for want, change := range map[string]func(*Config){
		"brokers: is missing":       func(c *Config) { c.Brokers = nil },
		`"kafka": want host:port`:   func(c *Config) { c.Brokers = []string{"kafka"} },
		"without a scheme":          func(c *Config) { c.Brokers = []string{"ssl://u:" + tt.Password + "@kafka:9092"} },
		"topic: is missing":         func(c *Config) { c.Topic = "" },
		`topic: "plant/a" is not`:   func(c *Config) { c.Topic = "plant/a" },
		`topic: "level": want`:      func(c *Config) { c.Topic = "${level}" },
		"is reserved":               func(c *Config) { c.PositionTopic = "plant" },
		"write record-key":          func(c *Config) { c.TLS.Key = "topic.2" },
		"record-key: ":              func(c *Config) { c.RecordKey = "name" },
		"compression: want snappy":  func(c *Config) { c.Compression = "zip" },
		"sasl: want plain":          func(c *Config) { c.Username = "u" },
		"username and password-fil": func(c *Config) { c.SASL = "plain" },
	} {
		c := Config{Brokers: []string{"kafka:9092"}, Topic: "plant"}
		tt.Must(t, c.Validate())
		change(&c)
		tt.WantError(t, c.Validate(), want)
	}
}
