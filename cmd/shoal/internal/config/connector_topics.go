package config

import (
	"errors"
	"slices"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// checkExcluded checks the key exclude-topics.
func (c *Connector) checkExcluded(at position) error {
	at = at.key("exclude-topics")
	if c.MQTT != nil && len(c.ExcludeTopics) > 0 {
		return at.errorf("is not for a bridge: name the topics that cross below mqtt, in out and in")
	}
	var errs []error
	for _, filter := range c.ExcludeTopics {
		_, _, isShared, err := topic.ParseShare(filter)
		if isShared {
			err = errors.New("want no Shared Subscription")
		} else if i := slices.IndexFunc(c.Topics, func(t string) bool { return topic.Covers(filter, t) }); err == nil && i >= 0 {
			err = errors.New("leaves nothing of " + value.Quoted(c.Topics[i]) + " in topics")
		}
		if err != nil {
			errs = append(errs, at.errorf("%s: %w", value.Quoted(filter), err))
		}
	}
	return errors.Join(errs...)
}

// checkBirths makes sure that a connector for Sparkplug B gets the births that name the metrics in its data.
func (c *Connector) checkBirths(at position) error {
	if !(c.Postgres != nil && c.Postgres.Payload.IsSparkplug() || c.Kafka != nil && c.Kafka.Payload.IsSparkplug() || c.HTTP != nil && c.HTTP.Payload.IsSparkplug()) {
		return nil
	}
	isCovered := func(by []string, filter string) bool {
		return slices.ContainsFunc(by, func(f string) bool { return topic.Covers(f, filter) })
	}
	for _, filter := range c.Topics {
		if births := sparkplug.ChangeType(filter, "DATA", "BIRTH"); !isCovered(c.Topics, births) && births != filter {
			return at.key("topics").errorf("add %s: only the births have the names and types of Sparkplug metrics", value.Quoted(births))
		}
	}
	for _, filter := range c.ExcludeTopics {
		if data := sparkplug.ChangeType(filter, "BIRTH", "DATA"); !isCovered(c.ExcludeTopics, data) && data != filter {
			return at.key("exclude-topics").errorf("%s: keep the births: only they have the names and types of Sparkplug metrics", value.Quoted(filter))
		}
	}
	return nil
}
