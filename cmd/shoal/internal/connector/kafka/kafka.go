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
	"slices"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// recordRetries ends the attempts to produce a record after about 15 s, so that the reason shows. The
// client's delivery timeout would count from the record's timestamp, which is old in a backlog.
const recordRetries = 25

// cluster is the target. It is safe for concurrent use.
type cluster struct {
	section.ParsedKafka
	patience atomic.Int32
	// network replaces the system's in tests.
	network []kgo.Opt
}

var _ section.Driver = (*cluster)(nil)

// connect returns a client that has reached a broker and logged in.
func (k *cluster) connect(ctx context.Context, more ...kgo.Opt) (*kgo.Client, error) {
	options, err := clientOptions(&k.Config)
	if err != nil {
		return nil, err
	}
	client, err := kgo.NewClient(slices.Concat(options, k.network, []kgo.Opt{kgo.RequestTimeoutOverhead(k.currentPatience().stretch(requestTimeout))}, more)...)
	if err != nil {
		return nil, err
	}
	if err := client.Ping(ctx); err != nil {
		client.Close()
		err = k.secrets().MaskError(err)
		if errors.Is(err, io.EOF) && !errors.Is(err, kerr.SaslAuthenticationFailed) {
			err = fmt.Errorf("the broker closed the connection; check tls, sasl, username and password-file: %w", err)
		}
		return nil, fmt.Errorf("connect to Kafka at %s: %w", strings.Join(k.Config.Brokers, ", "), err)
	}
	return client, nil
}

// secrets reads the password again.
func (k *cluster) secrets() target.Secrets {
	if k.Config.PasswordFile == "" {
		return nil
	}
	password, _ := k.Config.Stored.ReadSecret(k.Config.PasswordFile) // connect reports a bad file
	return target.Password(password)
}

// withoutPassword masks an error of Kafka. The client logs in at each broker, so any call can have the answer to a login.
func (k *cluster) withoutPassword(err error) error {
	if codeOf(err) == "" {
		return err
	}
	return k.secrets().MaskError(err)
}

// Check implements target.Target. It does not try a transaction, which would fence the running writer.
func (k *cluster) Check(ctx context.Context) error { return k.withoutPassword(k.check(ctx)) }

func (k *cluster) check(ctx context.Context) error {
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
		return nil, k.withoutPassword(err)
	}
	w.askedPosition = w.position
	_ = w.Ping(ctx) // for the notices; some brokers may not know a new topic yet
	return w, nil
}
