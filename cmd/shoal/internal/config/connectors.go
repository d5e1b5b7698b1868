package config

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/broker/topic"
	targetkeys "github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/webhook"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// Connector writes the messages of some topics to another system. It has exactly one target.
type Connector struct {
	Name              string               `yaml:"name" doc:"its name in commands, metrics and the log; another name is another connector, with an empty queue"`
	Topics            []string             `yaml:"topics,omitempty" doc:"the Topic Filters whose messages it writes; not for mqtt"`
	ExcludeTopics     []string             `yaml:"exclude-topics,omitempty" doc:"Topic Filters whose messages it leaves out; not for mqtt"`
	History           string               `yaml:"history,omitempty" doc:"a history from which it reads these topics, so that it can begin in the past and write a range again; not for mqtt"`
	Start             string               `yaml:"start,omitempty" doc:"where it begins in that history: earliest, latest, an age such as -2h, or a UTC time; earliest if missing"`
	MaxQueuedMessages int                  `yaml:"max-queued-messages,omitempty" doc:"maximum messages that wait for the target; as many as fit on the disks if missing"`
	MaxQueuedBytes    Size                 `yaml:"max-queued-bytes,omitempty" doc:"maximum size of these messages; no limit of its own if missing"`
	QueueOverflow     string               `yaml:"queue-overflow,omitempty" doc:"what happens when the queue is full: auto, drop-oldest, drop-new, reject or block; the node's queue-overflow if missing"`
	MaxAttempts       int                  `yaml:"max-attempts,omitempty" doc:"failures after which a message that may have caused them becomes a dead letter; no limit if missing"`
	Postgres          *targetkeys.Postgres `yaml:"postgres,omitempty" doc:"writes each message as a row of PostgreSQL"`
	Kafka             *targetkeys.Kafka    `yaml:"kafka,omitempty" doc:"writes each message as a record of Kafka"`
	HTTP              *webhook.Config      `yaml:"http,omitempty" doc:"posts the messages to an HTTP server or to InfluxDB"`
	MQTT              *targetkeys.MQTT     `yaml:"mqtt,omitempty" doc:"exchanges messages with another MQTT broker"`

	hashAsWritten uint64 // Hash before base-dir changed the paths; 0 without base-dir
}

// Kind checks the keys of the connector's target, and returns the key of their section. It reads no file and does not
// connect. kind.Check does: for postgres, kafka and mqtt the program must import package connector/kinds.
func (c *Connector) Kind() (key string, kind targetkeys.Checker, err error) {
	var keys []string
	kind = byDriver{*c}
	if c.Postgres != nil {
		keys = append(keys, "postgres")
		err = c.Postgres.Validate()
	}
	if c.Kafka != nil {
		keys = append(keys, "kafka")
		err = c.Kafka.Validate()
	}
	if c.HTTP != nil {
		keys = append(keys, "http")
		kind, err = webhook.New(*c.HTTP)
	}
	if c.MQTT != nil {
		keys = append(keys, "mqtt")
		_, err = c.MQTT.Parse()
	}
	if len(keys) != 1 {
		return "", nil, errors.New("want exactly one target: postgres, kafka, http or mqtt")
	}
	return keys[0], kind, err
}

// byDriver checks a target whose driver this package does not import.
type byDriver struct{ connector Connector }

func (d byDriver) Check(ctx context.Context) error {
	if targetkeys.Drivers == nil {
		return errors.New("this program has no driver for the target: import github.com/shoalmq/shoal/cmd/shoal/internal/connector/kinds")
	}
	kind, err := targetkeys.Drivers(&d.connector)
	if err != nil {
		return err
	}
	return kind.Check(ctx)
}

// Filters returns the Topic Filters whose messages the connector queues.
func (c *Connector) Filters() []string {
	if c.MQTT != nil {
		return c.MQTT.Filters()
	}
	return c.Topics
}

// Files returns those that the connector reads when it connects.
func (c *Connector) Files() (paths []string) {
	for _, k := range FileKeys(c) {
		if *k.Path != "" {
			paths = append(paths, *k.Path)
		}
	}
	return paths
}

// Hash returns a number that is the same on nodes whose files say the same about the connector.
func (c *Connector) Hash() uint64 {
	if c.hashAsWritten != 0 {
		return c.hashAsWritten
	}
	h := fnv.New64a()
	if err := yaml.NewEncoder(h).Encode(c); err != nil { // as in section.format
		panic(err)
	}
	return h.Sum64()
}

func (c *draft) checkConnectors() error {
	var errs []error
	seen := map[string]bool{}
	for i := range c.Connectors {
		x := &c.Connectors[i]
		at := c.section("connectors").item(i, fmt.Sprintf("part %d", i+1))
		if err := target.CheckConnectorName(x.Name); err != nil {
			errs = append(errs, at.key("name").errorf("%s: %w", value.Quoted(x.Name), err))
		} else if at = c.section("connectors").item(i, x.Name); seen[x.Name] {
			errs = append(errs, at.errorf("another connector has this name"))
		}
		seen[x.Name] = true
		errs = append(errs, x.check(at))
	}
	return errors.Join(errs...)
}

func (c *Connector) check(at position) error {
	var errs []error
	if c.MQTT != nil && len(c.Topics) > 0 {
		errs = append(errs, at.key("topics").errorf("is not for a bridge: name its topics below mqtt, in out and in"))
	}
	if c.MQTT == nil && len(c.Topics) == 0 {
		errs = append(errs, at.key("topics").errorf(`want a list of Topic Filters, such as ["plant/#"]`))
	}
	for _, filter := range c.Topics {
		err := topic.ValidateFilter(filter)
		if strings.HasPrefix(filter, "$share/") {
			err = errors.New("want no Shared Subscription: a connector runs on one node, and keeps the order of its messages")
		}
		if err != nil {
			errs = append(errs, at.key("topics").errorf("%s: %w", value.Quoted(filter), err))
		}
	}
	errs = append(errs, c.checkExcluded(at), c.checkBirths(at), c.checkHistory(at))
	if c.MaxQueuedMessages < 0 || c.MaxQueuedMessages > math.MaxInt32 {
		errs = append(errs, at.key("max-queued-messages").errorf("want a whole number from 1 to %d", math.MaxInt32))
	}
	if c.MaxAttempts < 0 {
		errs = append(errs, at.key("max-attempts").errorf("want 1 or more, or leave it out for no limit"))
	}
	errs = append(errs, checkQueuePolicy(at, &c.QueueOverflow))
	if key, _, err := c.Kind(); key == "" {
		errs = append(errs, at.errorf("%w", err))
	} else if err != nil {
		errs = append(errs, at.key(key).errorf("%w", err))
	}
	return errors.Join(errs...)
}
