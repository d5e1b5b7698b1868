package section

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/credential"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/mapping"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// Kafka is the section kafka of a connector.
type Kafka struct {
	Brokers       []string          `yaml:"brokers" doc:"host:port of one or more brokers"`
	Topic         string            `yaml:"topic" doc:"Kafka topic; it may have fields of the message, as in plant-${topic.2}"`
	RecordKey     string            `yaml:"record-key,omitempty" doc:"field of the message that becomes the key, such as client or topic.3; the MQTT topic if missing"`
	RecordValue   map[string]string `yaml:"record-value,omitempty" doc:"the field for each member of a JSON object that becomes the value; the payload, or the item of each, if missing"`
	Payload       mapping.Options   `yaml:",inline"`
	Compression   string            `yaml:"compression,omitempty" doc:"snappy (the default), lz4, zstd, gzip or none"`
	AtLeastOnce   bool              `yaml:"at-least-once,omitempty" doc:"write without transactions, for services that have none; messages may then be repeated"`
	PositionTopic string            `yaml:"position-topic,omitempty" doc:"compacted topic that records how far the connector has written; shoal-positions if missing"`
	Codes         *KafkaCodes       `yaml:"codes,omitempty" doc:"what errors such as POLICY_VIOLATION mean; a record that is too large or invalid becomes a dead letter if missing"`
	SASL          string            `yaml:"sasl,omitempty" doc:"plain, scram-sha-256 or scram-sha-512; no login if missing"`
	Username      string            `yaml:"username,omitempty" doc:"user name for sasl"`
	PasswordFile  string            `yaml:"password-file,omitempty" doc:"file with the password for sasl"`
	UseTLS        bool              `yaml:"tls,omitempty" doc:"connect with TLS; ca and cert also turn it on"`
	TLS           credential.TLS    `yaml:",inline"`

	Stored *credential.Stored `yaml:"-"` // nil unless it is defined in the cluster
}

// Validate checks the keys. It reads no file and does not connect.
func (c Kafka) Validate() error {
	_, err := c.Parse()
	return err
}

// ParsedKafka is a valid section kafka.
type ParsedKafka struct {
	Config  Kafka // with the defaults filled in
	Topic   mapping.Template
	Key     mapping.Field
	Value   []mapping.Named
	mapping *mapping.Mapping
}

// Mapping returns how the target reads messages.
func (k *ParsedKafka) Mapping() *mapping.Mapping { return k.mapping }

// Parse checks the keys, and returns what they mean. It reads no file and does not connect.
func (c Kafka) Parse() (*ParsedKafka, error) {
	if err := checkBrokers(c.Brokers); err != nil {
		return nil, fmt.Errorf("brokers: %w", err)
	}
	if c.TLS.Key != "" && c.TLS.Cert == "" {
		return nil, errors.New("key: is the private key of cert; set cert too, or write record-key for the key of the records")
	}
	if err := c.TLS.Validate(); err != nil {
		return nil, err
	}
	if err := c.Codes.All().Validate(IsKafkaRecordError, "one of "+strings.Join(kafkaRecordErrors, ", ")); err != nil {
		return nil, err
	}
	var err error
	if c.Compression, err = value.Word(cmp.Or(c.Compression, "snappy"), "snappy", "lz4", "zstd", "gzip", "none"); err != nil {
		return nil, fmt.Errorf("compression: %w", err)
	}
	if c.SASL != "" || c.Username != "" || c.PasswordFile != "" {
		if c.SASL, err = value.Word(c.SASL, "plain", "scram-sha-256", "scram-sha-512"); err != nil {
			return nil, fmt.Errorf("sasl: %w", err)
		}
		if c.Username == "" || c.PasswordFile == "" {
			return nil, errors.New("sasl: set username and password-file too")
		}
	}
	c.PositionTopic = cmp.Or(c.PositionTopic, "shoal-positions")
	if err := checkTopicName(c.PositionTopic); err != nil {
		return nil, fmt.Errorf("position-topic: %w", err)
	}
	k := &ParsedKafka{Config: c}
	if c.Topic == "" {
		return nil, errors.New("topic: is missing; want the name of a Kafka topic")
	}
	if k.mapping, err = mapping.NewMapping(c.Payload); err != nil {
		return nil, err
	}
	if k.Value, err = k.mapping.Fields(c.RecordValue); err != nil {
		return nil, fmt.Errorf("record-value: %w", err)
	}
	if k.Topic, err = k.mapping.Template(c.Topic); err == nil {
		err = k.CheckDataTopic(k.Topic.Sample())
	}
	if err != nil {
		return nil, fmt.Errorf("topic: %w", err)
	}
	if k.Key, err = k.mapping.Field(cmp.Or(c.RecordKey, "topic")); err != nil {
		return nil, fmt.Errorf("record-key: %w", err)
	}
	return k, nil
}

// KafkaCodes is target.Codes without delivered: no error of Kafka means that it has the record.
type KafkaCodes struct {
	SetAside []string `yaml:"set-aside,omitempty" doc:"errors at which the message becomes a dead letter"`
	Retry    []string `yaml:"retry,omitempty" doc:"errors at which the connector waits and tries again"`
}

// All converts c, which may be nil.
func (c *KafkaCodes) All() *target.Codes {
	if c == nil {
		return nil
	}
	return &target.Codes{SetAside: c.SetAside, Retry: c.Retry}
}

var kafkaRecordErrors = []string{
	"MESSAGE_TOO_LARGE", "RECORD_LIST_TOO_LARGE", "INVALID_RECORD", "INVALID_TIMESTAMP",
	"CORRUPT_MESSAGE", "POLICY_VIOLATION", "INVALID_REQUEST", "INVALID_TOPIC_EXCEPTION", "UNSUPPORTED_FOR_MESSAGE_FORMAT", "UNKNOWN_SERVER_ERROR",
}

// IsKafkaRecordError reports whether one record may cause the error with this name.
func IsKafkaRecordError(name string) bool { return slices.Contains(kafkaRecordErrors, name) }

func checkBrokers(brokers []string) error {
	if len(brokers) == 0 {
		return errors.New("is missing; want addresses such as kafka:9092")
	}
	for _, broker := range brokers {
		if strings.ContainsAny(broker, "/@") { // not quoted, because it may have a password
			return errors.New("want host:port, without a scheme or a user; see the keys tls and sasl")
		}
		host, port, err := net.SplitHostPort(broker)
		if n, _ := strconv.ParseUint(port, 10, 16); err != nil || host == "" || n == 0 {
			return fmt.Errorf("%s: want host:port, such as kafka:9092", value.Quoted(broker))
		}
	}
	return nil
}

func checkTopicName(name string) error {
	isIllegal := func(r rune) bool {
		return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || r == '.' || r == '_' || r == '-')
	}
	if name == "" || name == "." || name == ".." || len(name) > 249 || strings.ContainsFunc(name, isIllegal) {
		return fmt.Errorf("%.300q is not the name of a Kafka topic; want up to 249 letters, digits, dots, hyphens and underscores", name)
	}
	return nil
}

// CheckDataTopic also keeps publishers from writing positions, and into Kafka's own topics.
func (k *ParsedKafka) CheckDataTopic(name string) error {
	if name == k.Config.PositionTopic || strings.HasPrefix(name, "__") {
		return fmt.Errorf("%.300q is reserved; want another name", name)
	}
	return checkTopicName(name)
}
