package kafka

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// Config is the section kafka of a connector.
type Config = section.Kafka

// New returns the target that c describes. It reads no file and does not connect.
func New(c Config) (target.Target, error) {
	parsed, err := c.Parse()
	if err != nil {
		return nil, err
	}
	return &cluster{ParsedKafka: *parsed}, nil
}

var codecs = map[string]kgo.CompressionCodec{
	"snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
	"gzip": kgo.GzipCompression(), "none": kgo.NoCompression(),
}

// CheckFiles implements target.FileChecker.
func (k *cluster) CheckFiles() error {
	_, err := clientOptions(&k.Config)
	return err
}

// clientOptions reads the files with the password and the certificates.
func clientOptions(c *Config) ([]kgo.Opt, error) {
	options := []kgo.Opt{
		kgo.SeedBrokers(c.Brokers...),
		kgo.ClientID("shoal"),
		kgo.DisableClientMetrics(),
		kgo.DialTimeout(target.ConnectTimeout),
		// The connector repeats what fails, and shows the error meanwhile. So the client gives up early.
		kgo.RetryTimeout(10 * time.Second),
		kgo.RetryBackoffFn(func(failures int) time.Duration { return min(time.Duration(failures)*50*time.Millisecond, time.Second) }),
		kgo.MetadataMinAge(250 * time.Millisecond),
	}
	if c.UseTLS || c.TLS.IsSet() {
		config, err := c.TLS.Load(c.Stored)
		if err != nil {
			return nil, err
		}
		options = append(options, kgo.DialTLSConfig(config))
	}
	if c.SASL != "" {
		password, err := c.Stored.ReadSecret(c.PasswordFile)
		if err != nil {
			return nil, fmt.Errorf("password-file: %w", err)
		}
		options = append(options, kgo.SASL(mechanism(c, password)))
	}
	return options, nil
}

func mechanism(c *Config, password string) sasl.Mechanism {
	switch c.SASL {
	case "scram-sha-256":
		return scram.Auth{User: c.Username, Pass: password}.AsSha256Mechanism()
	case "scram-sha-512":
		return scram.Auth{User: c.Username, Pass: password}.AsSha512Mechanism()
	}
	return plain.Auth{User: c.Username, Pass: password}.AsMechanism()
}
