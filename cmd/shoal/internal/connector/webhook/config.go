package webhook

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/credential"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/mapping"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

const (
	maxParallel = 1024
	// maxTimeoutSeconds is below the connector's own deadline for a batch.
	maxTimeoutSeconds = 300
)

var statusPattern = lazyregexp.New(`^[345](\d\d|\dX|XX)$`)

// Config is the section http of a connector.
type Config struct {
	URL            string            `yaml:"url,omitempty" doc:"URL to which messages are posted"`
	URLFile        string            `yaml:"url-file,omitempty" doc:"file with the URL, instead of url, if it has a password or a token"`
	SecretFile     string            `yaml:"secret-file,omitempty" doc:"file with the secret that signs requests as Standard Webhooks; no signature if missing"`
	HeadersFile    string            `yaml:"headers-file,omitempty" doc:"file with headers for each request, such as Authorization"`
	Format         string            `yaml:"format,omitempty" doc:"json (the default), raw for the payload alone, or line for InfluxDB's line protocol"`
	Batch          int               `yaml:"batch,omitempty" doc:"maximum messages in a request; 1 if missing, and 5000 for line"`
	Parallel       int               `yaml:"parallel,omitempty" doc:"maximum requests at the same time, which keep the order of each topic; 1 if missing"`
	TimeoutSeconds int               `yaml:"timeout-seconds,omitempty" doc:"how long a request may make no progress; 30 if missing"`
	Codes          *target.Codes     `yaml:"codes,omitempty" doc:"what statuses such as 409 or 5xx mean; 400, 413 and 422 set a message aside if missing"`
	Payload        mapping.Options   `yaml:",inline"`
	Fields         map[string]string `yaml:"fields,omitempty" doc:"for json: the field of the message for each member of the object fields in the body"`
	Line           *Line             `yaml:"line,omitempty" doc:"how a message becomes a point of line protocol"`
	TLS            credential.TLS    `yaml:",inline"`

	Stored *credential.Stored `yaml:"-"` // nil unless it is defined in the cluster
}

// Validate checks the keys. It reads no file and does not connect.
func (c Config) Validate() error {
	_, err := New(c)
	return err
}

// New returns the target that c describes. It reads no file and does not connect.
func New(c Config) (target.Target, error) {
	var err error
	if c.Line != nil {
		c.Format = cmp.Or(c.Format, "line")
	}
	if c.Format, err = value.Word(cmp.Or(c.Format, "json"), "json", "raw", "line"); err != nil {
		return nil, fmt.Errorf("format: %w", err)
	}
	switch {
	case c.URL == "" && c.URLFile == "":
		return nil, errors.New("url: is missing; want https://host/path")
	case c.URL != "" && c.URLFile != "":
		return nil, errors.New("url and url-file: set only one")
	case strings.Contains(c.URLFile, "://"):
		return nil, errors.New("url-file: want the name of a file that has the URL")
	case c.Batch < 0:
		return nil, errors.New("batch: want 1 or more")
	case c.Parallel < 0 || c.Parallel > maxParallel:
		return nil, fmt.Errorf("parallel: want a number from 1 to %d", maxParallel)
	case c.TimeoutSeconds < 0 || c.TimeoutSeconds > maxTimeoutSeconds:
		return nil, fmt.Errorf("timeout-seconds: want a number from 1 to %d", maxTimeoutSeconds)
	case c.Batch > 1 && c.Format == "raw":
		return nil, errors.New("batch: the format raw has one message in a request; leave batch out, or use json")
	case len(c.Fields) > 0 && c.Format != "json":
		return nil, errors.New("fields: is for the format json; the fields of a point belong below line")
	case c.Payload != (mapping.Options{}) && c.Format == "raw":
		return nil, errors.New("format: raw sends the payload as it is; use json or line for each, time-format and the like")
	case c.Line != nil && c.Format != "line":
		return nil, fmt.Errorf("line: is not for the format %s; set format to line", c.Format)
	}
	if c.URL != "" {
		u, err := c.parseURL(c.URL)
		if err != nil {
			return nil, fmt.Errorf("url: %w", err)
		}
		if query := u.Query(); u.User != nil || query.Has("p") && query.Has("u") {
			return nil, errors.New("url: has a password; put the URL into url-file")
		}
	}
	if err := c.TLS.Validate(); err != nil {
		return nil, err
	}
	if err := c.Codes.Validate(statusPattern.MatchString, "a status from 300 to 599, or a class such as 5xx"); err != nil {
		return nil, err
	}
	c.Parallel, c.TimeoutSeconds = cmp.Or(c.Parallel, 1), cmp.Or(c.TimeoutSeconds, 30)
	e := &endpoint{config: c, batch: cmp.Or(c.Batch, 1)}
	if e.mapping, err = mapping.NewMapping(c.Payload); err != nil {
		return nil, err
	}
	switch c.Format {
	case "json":
		fields, err := e.mapping.Fields(c.Fields)
		if err != nil {
			return nil, fmt.Errorf("fields: %w", err)
		}
		e.format = jsonFormat{mapping: e.mapping, fields: fields, isList: e.batch > 1 || e.mapping.HasItems()}
	case "raw":
		e.format = rawFormat{}
	case "line":
		e.batch = cmp.Or(c.Batch, 5000)
		if e.format, err = newLineFormat(cmp.Or(c.Line, &Line{}), e.mapping); err != nil {
			return nil, fmt.Errorf("line: %w", err)
		}
		if e.renamesFields, err = cmp.Or(c.Line, &Line{}).renamesFields(e.mapping.HasItems()); err != nil {
			return nil, fmt.Errorf("line: on-type-conflict: %w", err)
		}
	}
	return e, nil
}

// parseURL does not quote the URL in errors, because it may be a secret.
func (c *Config) parseURL(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	switch {
	case err != nil || u.Hostname() == "" || u.Scheme != "https" && u.Scheme != "http":
		return nil, errors.New("want https://host/path or http://host/path")
	case u.Scheme == "http" && c.TLS.IsSet():
		return nil, errors.New("begins with http, so ca and cert have no effect; want https")
	}
	if precision := u.Query().Get("precision"); c.Format == "line" && precision != "" && !strings.HasPrefix(precision, "n") {
		return nil, errors.New("leave out precision, because Shoal writes nanoseconds")
	}
	return u, nil
}
