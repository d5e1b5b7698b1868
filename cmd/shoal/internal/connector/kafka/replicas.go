package kafka

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

const (
	// wantedReplicas is what Kafka gives its own log of transactions.
	wantedReplicas = 3
	// inspectInterval is how often a busy writer looks at the replicas, and raiseInterval how often one asks for more.
	inspectInterval = 30 * time.Second
	raiseInterval   = 10 * time.Minute
)

// metadata returns the brokers that are up, and the partitions of some topics.
func metadata(ctx context.Context, client *kgo.Client, topics ...string) (*kmsg.MetadataResponse, error) {
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{} // nil would mean all
	for _, name := range topics {
		request.Topics = append(request.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return nil, fmt.Errorf("look up Kafka's brokers: %w", err)
	}
	return response, nil
}

// Notices implements target.Noticer.
func (w *writer) Notices() []target.Notice { return w.notices }

// Ping implements target.Pinger. It also renews the notices, because brokers and replicas come and go.
func (w *writer) Ping(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	k := w.cluster
	var topics []string
	if !k.Config.AtLeastOnce {
		topics = append(topics, k.Config.PositionTopic)
	}
	if k.Topic.IsConstant() {
		topics = append(topics, k.Config.Topic)
	}
	w.inspected = time.Now()
	m, err := metadata(ctx, w.producer.client, topics...)
	if err != nil {
		return k.withoutPassword(err)
	}
	w.notices = nil
	for _, t := range m.Topics {
		switch {
		case t.Topic == nil:
		case t.ErrorCode != 0:
			err = fmt.Errorf("look up topic %q: %w", *t.Topic, kerr.ErrorForCode(t.ErrorCode))
		case *t.Topic != k.Config.PositionTopic:
			w.inspectData(&t, len(m.Brokers))
		default:
			for _, p := range t.Partitions {
				if p.Partition == 0 {
					err = cmp.Or(w.inspectPositions(ctx, &p, m.Brokers), err)
				}
			}
		}
	}
	return err
}

// inspectData warns of a topic that one broker can stop. That topic is the user's, so it stays as it is.
func (w *writer) inspectData(t *kmsg.MetadataResponseTopic, brokers int) {
	if brokers > 1 && slices.ContainsFunc(t.Partitions, func(p kmsg.MetadataResponseTopicPartition) bool { return len(p.Replicas) == 1 }) {
		text := fmt.Sprintf("topic %q has one replica, so the connector waits while a broker is down; add replicas with kafka-reassign-partitions.sh", *t.Topic)
		w.notices = append(w.notices, target.Notice{Level: target.Warning, Text: text})
	}
}

// inspectPositions adds replicas to the partition with the positions if it has too few, or says why it cannot.
func (w *writer) inspectPositions(ctx context.Context, p *kmsg.MetadataResponseTopicPartition, brokers []kmsg.MetadataResponseBroker) error {
	topic := w.cluster.Config.PositionTopic
	if p.Leader < 0 {
		return fmt.Errorf("position-topic: topic %q has no leader; start one of the brokers %v", topic, p.Replicas)
	}
	if len(p.Replicas) >= wantedReplicas {
		return nil
	}
	wanted := moreReplicas(p.Replicas, brokers)
	// A replica that is not in sync may be a part of an operator's move, which a new assignment would replace.
	if len(wanted) > len(p.Replicas) && len(p.ISR) == len(p.Replicas) && (w.raiseErr == nil || time.Since(w.raised) > raiseInterval) {
		isFirst := w.raised.IsZero()
		if w.raised, w.raiseErr = time.Now(), reassign(ctx, w.producer.client, topic, wanted); w.raiseErr == nil && isFirst {
			w.notices = append(w.notices, target.Notice{Level: target.Note, Text: fmt.Sprintf("topic %q is getting %d replicas", topic, len(wanted))})
			return nil
		}
	}
	n := target.Notice{Level: target.Warning, Text: fmt.Sprintf("topic %q has only %d of %d replicas, and the connector cannot write without it; ", topic, len(p.Replicas), wantedReplicas)}
	switch {
	case len(wanted) == len(p.Replicas):
		n.Text += "Kafka has no more brokers"
	case w.raiseErr != nil:
		n.Text += fmt.Sprintf("Shoal cannot add any (%v), so use kafka-reassign-partitions.sh", w.raiseErr)
	default:
		n.Text += "add some with kafka-reassign-partitions.sh"
	}
	if len(p.Replicas) == 1 && len(wanted) > 1 {
		n.Level = target.Problem
	}
	w.notices = append(w.notices, n)
	return nil
}

// moreReplicas adds brokers to replicas, first from other racks. All connectors choose the same ones.
func moreReplicas(replicas []int32, brokers []kmsg.MetadataResponseBroker) []int32 {
	rackOf := map[int32]string{}
	var ids []int32
	for _, b := range brokers {
		ids, rackOf[b.NodeID] = append(ids, b.NodeID), *cmp.Or(b.Rack, new(""))
	}
	slices.Sort(ids)
	replicas = slices.Clone(replicas)
	for _, needsOwnRack := range []bool{true, false} {
		for _, id := range ids {
			isTaken := slices.ContainsFunc(replicas, func(r int32) bool { return r == id || needsOwnRack && rackOf[r] == rackOf[id] })
			if !isTaken && len(replicas) < wantedReplicas {
				replicas = append(replicas, id)
			}
		}
	}
	return replicas
}

// reassign asks Kafka to keep the first partition of a topic on these brokers.
func reassign(ctx context.Context, client *kgo.Client, topic string, replicas []int32) error {
	request := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	request.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{
		Topic: topic, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: replicas}},
	}}
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	code := response.ErrorCode
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			code = cmp.Or(code, p.ErrorCode)
		}
	}
	return kerr.ErrorForCode(code)
}
