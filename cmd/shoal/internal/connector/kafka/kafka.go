// Package kafka writes each message of a connector as exactly one committed record of Kafka.
//
// Records and the connector's position are in one transaction, as in Kafka Connect (KIP-618). All
// writers of a connector have the same transactional id. A new one first fences its predecessor, which
// also ends that one's transaction, and only then reads the position. After any error the client is
// closed, so no writer goes on with a position that may be out of date.
package kafka

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

const (
	// recordRetries ends the attempts to produce a record after about 15 s, so that the reason shows. The
	// client's delivery timeout would count from the record's timestamp, which is old in a backlog.
	recordRetries = 25
	// transactionTimeout is how long a dead writer without a successor holds up consumers.
	transactionTimeout = 30 * time.Second
	// callTimeout is longer, because Open may have to wait for another connector's transaction.
	callTimeout = 60 * time.Second
)

// cluster is the target. It is immutable.
type cluster struct{ section.ParsedKafka }

var _ section.Driver = (*cluster)(nil)

// connect returns a client that has reached a broker and logged in.
func (k *cluster) connect(ctx context.Context, more ...kgo.Opt) (*kgo.Client, error) {
	options, err := clientOptions(&k.Config)
	if err != nil {
		return nil, err
	}
	client, err := kgo.NewClient(append(options, more...)...)
	if err != nil {
		return nil, err
	}
	if err := client.Ping(ctx); err != nil {
		client.Close()
		if errors.Is(err, io.EOF) && !errors.Is(err, kerr.SaslAuthenticationFailed) {
			err = fmt.Errorf("the broker closed the connection; check tls, sasl, username and password-file: %w", err)
		}
		return nil, fmt.Errorf("connect to Kafka at %s: %w", strings.Join(k.Config.Brokers, ", "), err)
	}
	return client, nil
}

// Check implements target.Target. It does not try a transaction, which would fence the running writer.
func (k *cluster) Check(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	client, err := k.connect(ctx)
	if err != nil {
		return err
	}
	defer client.Close()
	if k.Topic.IsConstant() {
		err := checkTopic(ctx, client, k.Config.Topic)
		if errors.Is(err, errNoTopic) && autoCreation(ctx, client) == "true" {
			err = nil
		}
		if err != nil {
			return err
		}
	}
	if k.Config.AtLeastOnce {
		return nil
	}
	return preparePositionTopic(ctx, client, k.Config.PositionTopic, true)
}

// Open implements target.Target.
func (k *cluster) Open(ctx context.Context, from target.Source) (target.Writer, error) {
	w := &writer{cluster: k, from: from, chunkBytes: maxChunkBytes, isWritable: map[string]bool{}, wasMissing: map[string]bool{}}
	if err := w.reconnect(ctx); err != nil {
		return nil, err
	}
	w.askedPosition = w.position
	_ = w.Ping(ctx) // for the notices; some brokers may not know a new topic yet
	return w, nil
}
