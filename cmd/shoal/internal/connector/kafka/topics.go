package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// creationWait is how long Kafka may take to create a topic, during which it says that there is none.
const creationWait = 5 * time.Second

var (
	errNoTopic   = errors.New("does not exist; create it")
	errForbidden = errors.New("is forbidden to the user; allow Write on it")
)

// withTopic names a topic in the quote of an error, because the name may come from a payload.
func withTopic(err error, topic string) error {
	return target.WithQuote(err, fmt.Sprintf("the topic is %q", topic))
}

// lookUp returns the problem of each topic that cannot be written. With create, Kafka creates missing
// topics if it is configured to.
func lookUp(ctx context.Context, client *kgo.Client, topics []string, create bool) (map[string]error, error) {
	request := kmsg.NewPtrMetadataRequest()
	request.AllowAutoTopicCreation, request.IncludeTopicAuthorizedOperations = create, true
	for _, name := range topics {
		request.Topics = append(request.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return nil, fmt.Errorf("look up topics: %w", err)
	}
	problems := map[string]error{}
	for _, t := range response.Topics {
		if t.Topic == nil {
			continue
		}
		problem := kerr.ErrorForCode(t.ErrorCode)
		switch {
		case problem == kerr.UnknownTopicOrPartition, problem == kerr.InvalidTopicException:
			problem = errNoTopic
		case problem == kerr.TopicAuthorizationFailed,
			problem == nil && t.AuthorizedOperations > 0 && t.AuthorizedOperations&(1<<kmsg.ACLOperationWrite) == 0:
			problem = errForbidden
		case problem == nil, problem == kerr.LeaderNotAvailable: // the producer waits for the leader
			continue
		default:
			return nil, withTopic(fmt.Errorf("look up a topic: %w", problem), *t.Topic)
		}
		problems[*t.Topic] = fmt.Errorf("topic %q %w", *t.Topic, problem)
	}
	return problems, nil
}

// checkTopic returns an error unless the topic exists and may be written.
func checkTopic(ctx context.Context, client *kgo.Client, topic string) error {
	problems, err := lookUp(ctx, client, []string{topic}, false)
	if err != nil {
		return err
	}
	return problems[topic]
}

// prepareTopics is lookUp that waits for the topics that Kafka may be creating. It does not wait for
// those in wasMissing, which may be nil.
func prepareTopics(ctx context.Context, client *kgo.Client, topics []string, wasMissing map[string]bool) (map[string]error, error) {
	for attempt, end := 0, time.Now().Add(creationWait); ; attempt++ {
		problems, err := lookUp(ctx, client, topics, true)
		isMissing := false
		for topic, problem := range problems {
			isMissing = isMissing || errors.Is(problem, errNoTopic) && !wasMissing[topic]
		}
		if !isMissing || time.Now().After(end) || attempt == 0 && autoCreation(ctx, client) == "false" {
			return problems, err
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// autoCreation returns a broker's auto.create.topics.enable, or "" if it does not tell.
func autoCreation(ctx context.Context, client *kgo.Client) string {
	response, err := metadata(ctx, client)
	if err != nil || len(response.Brokers) == 0 {
		return ""
	}
	return setting(ctx, client, kmsg.ConfigResourceTypeBroker, fmt.Sprint(response.Brokers[0].NodeID), "auto.create.topics.enable")
}

// setting returns a setting of a broker or a topic, or "" if the user may not read it.
func setting(ctx context.Context, client *kgo.Client, kind kmsg.ConfigResourceType, resource, name string) string {
	request := kmsg.NewPtrDescribeConfigsRequest()
	request.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: resource, ConfigNames: []string{name}}}
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return ""
	}
	for _, r := range response.Resources {
		for _, c := range r.Configs {
			if c.Name == name && c.Value != nil {
				return *c.Value
			}
		}
	}
	return ""
}

// preparePositionTopic checks the topic of the positions, and creates it if it is missing. With
// dryRun it only asks whether it could.
func preparePositionTopic(ctx context.Context, client *kgo.Client, topic string, dryRun bool) error {
	switch err := checkTopic(ctx, client, topic); {
	case errors.Is(err, errForbidden):
		return fmt.Errorf("position-topic: topic %q is forbidden to the user; allow Create, Read and Write on it", topic)
	case err == nil:
		if policy := setting(ctx, client, kmsg.ConfigResourceTypeTopic, topic, "cleanup.policy"); policy != "" && policy != "compact" {
			return fmt.Errorf("position-topic: topic %q has cleanup.policy=%s, and would forget positions; set it to compact", topic, policy)
		}
		return nil
	case !errors.Is(err, errNoTopic):
		return err
	}
	m, err := metadata(ctx, client)
	if err != nil || len(m.Brokers) == 0 {
		return cmp.Or(err, errors.New("no broker of Kafka is up"))
	}
	// The cluster's default applies if it is higher, or if a service allows no other number.
	usual, _ := strconv.Atoi(setting(ctx, client, kmsg.ConfigResourceTypeBroker, fmt.Sprint(m.Brokers[0].NodeID), "default.replication.factor"))
	if replicas := min(len(m.Brokers), wantedReplicas); replicas > usual && createPositionTopic(ctx, client, topic, replicas, dryRun) == nil {
		return nil
	}
	return createPositionTopic(ctx, client, topic, -1, dryRun)
}

// createPositionTopic takes the cluster's default if replicas is -1.
func createPositionTopic(ctx context.Context, client *kgo.Client, topic string, replicas int, dryRun bool) error {
	request := kmsg.NewPtrCreateTopicsRequest()
	request.ValidateOnly = dryRun
	request.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: topic, NumPartitions: 1, ReplicationFactor: int16(replicas),
		Configs: []kmsg.CreateTopicsRequestTopicConfig{
			{Name: "cleanup.policy", Value: new("compact")},
			// Kafka compacts only full segments, and a new connector reads the whole topic.
			{Name: "segment.bytes", Value: new(fmt.Sprint(50 << 20))},
		},
	}}
	response, err := request.RequestWith(ctx, client)
	if err == nil && len(response.Topics) > 0 {
		t := response.Topics[0]
		if err = kerr.ErrorForCode(t.ErrorCode); err != nil && t.ErrorMessage != nil {
			err = fmt.Errorf("%w (%s)", err, *t.ErrorMessage)
		}
	}
	if err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
		return fmt.Errorf("position-topic: topic %q does not exist; create it with cleanup.policy=compact, because Shoal cannot: %w", topic, err)
	}
	return nil
}
