package kafka

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// maxRecordBytes stays below the 100 MiB at which brokers close the connection. The topic's own
// limit is usually far lower.
const maxRecordBytes = 96 << 20

// producer is a client from its start until its first error.
type producer struct {
	client          *kgo.Client
	close           func()
	isTransactional bool
	patience        patience
	// epoch is the one in which the position is known.
	epoch epoch
	// batchBytes bounds the records that are sent together, because the client would put them into one batch.
	batchBytes int
}

// epoch is the identity under which Kafka accepts a transactional producer's records.
type epoch struct {
	id     int64
	number int16
}

func transactionalID(from target.Source) string {
	return "shoal-" + from.Cluster + "-" + from.Connector
}

func (k *cluster) newProducer(ctx context.Context, from target.Source) (*producer, error) {
	patience := k.currentPatience()
	options := []kgo.Opt{
		kgo.RecordPartitioner(partitioner{k.Config.PositionTopic}),
		kgo.ProducerBatchCompression(codecs[k.Config.Compression], kgo.NoCompression()),
		kgo.ProducerBatchMaxBytes(maxRecordBytes),
		kgo.RecordRetries(recordRetries),
	}
	if k.Config.AtLeastOnce {
		// Some services have no idempotence either. One request at a time keeps the order without it.
		options = append(options, kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(1))
	} else {
		options = append(options, kgo.TransactionalID(transactionalID(from)), kgo.TransactionTimeout(patience.stretch(transactionTimeout)))
	}
	client, err := k.connect(ctx, options...)
	if err != nil {
		return nil, err
	}
	return &producer{client: client, close: sync.OnceFunc(client.Close), isTransactional: !k.Config.AtLeastOnce, patience: patience, batchBytes: maxChunkBytes}, nil
}

// fence makes Kafka end the transaction of any former producer, and refuse all that it still sends.
func (p *producer) fence(ctx context.Context, from target.Source) (err error) {
	p.epoch.id, p.epoch.number, err = p.client.ProducerID(ctx)
	switch {
	case errors.Is(err, kerr.TransactionalIDAuthorizationFailed):
		return fmt.Errorf("the user may not use the transactional id %q; allow Write on it, or set at-least-once", transactionalID(from))
	case errors.Is(err, kerr.CoordinatorNotAvailable):
		return fmt.Errorf("start transactions: Kafka has no coordinator for them; with fewer than three brokers, lower its "+
			"transaction.state.log.replication.factor and transaction.state.log.min.isr: %w", err)
	case err != nil:
		return fmt.Errorf("start transactions (set at-least-once if the service has none): %w", err)
	case p.epoch.id < 0:
		return errors.New("the service has no transactions; set at-least-once")
	}
	return nil
}

// guard runs f with a time limit. The client does not give up records that are under way when a
// context ends, so guard then closes it.
func (p *producer) guard(ctx context.Context, f func(context.Context) error) error {
	limit := p.patience.stretch(callTimeout)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("no answer from Kafka within %v", limit))
	defer cancel()
	defer context.AfterFunc(ctx, p.close)()
	err := f(ctx)
	switch {
	case err != nil && ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, kerr.ProducerFenced), errors.Is(err, kerr.InvalidProducerEpoch):
		return fmt.Errorf("another node has taken over, or the transaction has timed out: %w", err)
	}
	return err
}

// commit writes records in one transaction, or without one for at-least-once.
func (p *producer) commit(ctx context.Context, records ...*kgo.Record) error {
	return p.guard(ctx, func(ctx context.Context) error {
		if !p.isTransactional {
			return p.produce(ctx, records...)
		}
		if err := p.client.BeginTransaction(); err != nil {
			return fmt.Errorf("begin a transaction: %w", err)
		}
		if err := p.produce(ctx, records...); err != nil {
			return err
		}
		// The client may renew its epoch by itself. Another writer may have moved the position before that.
		id, number, err := p.client.ProducerID(ctx)
		if err == nil && p.epoch != (epoch{id, number}) {
			err = errors.New("the producer's epoch has changed")
		}
		if err == nil {
			err = p.client.EndTransaction(ctx, kgo.TryCommit)
		}
		if err == nil { // since Kafka 4, each commit starts an epoch
			p.epoch.id, p.epoch.number, err = p.client.ProducerID(ctx)
		}
		if err != nil {
			return fmt.Errorf("commit a transaction: %w", err)
		}
		return nil
	})
}

// produce waits for the answers to all records. Of several errors it prefers one that a record may have caused,
// from which the others may follow.
func (p *producer) produce(ctx context.Context, records ...*kgo.Record) (err error) {
	for len(records) > 0 && err == nil {
		n, size := 1, sizeOf(records[0])
		for ; n < len(records) && size+sizeOf(records[n]) <= p.batchBytes; n++ {
			size += sizeOf(records[n])
		}
		for _, result := range p.client.ProduceSync(ctx, records[:n]...) {
			if result.Err != nil && (err == nil || !isSuspect(err) && isSuspect(result.Err)) {
				err = withTopic(&produceError{result.Record.Topic, result.Err}, result.Record.Topic)
			}
		}
		records = records[n:]
	}
	return err
}

// produceError is the answer to a record.
type produceError struct {
	topic string
	err   error
}

func (e *produceError) Error() string { return "write a record: " + e.err.Error() }
func (e *produceError) Unwrap() error { return e.err }

// codeOf returns the name of Kafka's error, "" if err is none.
func codeOf(err error) string {
	if answer, ok := errors.AsType[*kerr.Error](err); ok {
		return answer.Message
	}
	return ""
}

func isSuspect(err error) bool { return section.IsKafkaRecordError(codeOf(err)) }

// isRefusal reports whether Kafka refuses records for their contents.
func (k *cluster) isRefusal(err error) bool {
	if verdict := k.Config.Codes.All().Lookup(codeOf(err)); verdict != target.Unlisted {
		return verdict == target.SetAside
	}
	return isTooLarge(err) || errors.Is(err, kerr.InvalidRecord) || errors.Is(err, kerr.InvalidTimestamp)
}

func isTooLarge(err error) bool {
	return errors.Is(err, kerr.MessageTooLarge) || errors.Is(err, kerr.RecordListTooLarge)
}
