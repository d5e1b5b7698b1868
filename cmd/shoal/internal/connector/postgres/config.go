package postgres

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/credential"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/field"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// Config is the section postgres of a connector.
type Config struct {
	URLFile       string            `yaml:"url-file,omitempty" doc:"file with the URL of the database: postgres://user:password@host/database"`
	URL           string            `yaml:"url,omitempty" doc:"the URL without a password, instead of url-file"`
	PasswordFile  string            `yaml:"password-file,omitempty" doc:"file with the password, if the URL has none"`
	Table         string            `yaml:"table" doc:"table or schema.table; created if it is missing and columns is not set"`
	Columns       map[string]string `yaml:"columns,omitempty" doc:"the field of the message for each column, such as topic.2 or json.temp; the default columns if missing"`
	PositionTable string            `yaml:"position-table,omitempty" doc:"table that records how far the connector has written; shoal_positions in the schema of table if missing"`
	TLS           credential.TLS    `yaml:",inline"`
}

// Validate checks the keys. It reads no file and does not connect.
func (c Config) Validate() error {
	_, err := New(c)
	return err
}

// New returns the target that c describes. It reads no file and does not connect.
func New(c Config) (target.Target, error) {
	switch {
	case c.URL == "" && c.URLFile == "":
		return nil, errors.New("url-file: is missing; want a file with postgres://user:password@host/database")
	case c.URL != "" && c.URLFile != "":
		return nil, errors.New("url and url-file: set only one")
	case strings.Contains(c.URLFile, "://"):
		return nil, errors.New("url-file: want the name of a file that has the URL")
	case c.Table == "":
		return nil, errors.New("table: is missing; want a name such as readings")
	}
	if c.URL != "" {
		if err := checkPublicURL(c.URL); err != nil {
			return nil, fmt.Errorf("url: %w", err)
		}
	}
	if err := c.TLS.Validate(); err != nil {
		return nil, err
	}
	d := &database{config: c}
	var err error
	if d.table, err = parseTableName(c.Table); err != nil {
		return nil, fmt.Errorf("table: %w", err)
	}
	if d.positions, err = parseTableName(cmp.Or(c.PositionTable, "shoal_positions")); err != nil {
		return nil, fmt.Errorf("position-table: %w", err)
	}
	if d.positions.schema = cmp.Or(d.positions.schema, d.table.schema); d.positions == d.table {
		return nil, errors.New("table and position-table: want different tables")
	}
	if d.mapping, err = field.ParseMap(c.Columns); err != nil {
		return nil, fmt.Errorf("columns: %w", err)
	}
	for _, m := range d.mapping {
		if err := checkIdentifier(m.Name); err != nil {
			return nil, fmt.Errorf("columns: %w", err)
		}
	}
	return d, nil
}

// tableName is the exact name of a table. Without a schema, the user's search path applies.
type tableName struct{ schema, name string }

func parseTableName(text string) (tableName, error) {
	parts := strings.Split(text, ".")
	if len(parts) > 2 || strings.Contains(text, `"`) {
		return tableName{}, fmt.Errorf("%s: want table or schema.table, without quotes; capitals count", value.Quoted(text))
	}
	for _, part := range parts {
		if err := checkIdentifier(part); err != nil {
			return tableName{}, err
		}
	}
	if len(parts) == 1 {
		return tableName{name: text}, nil
	}
	return tableName{parts[0], parts[1]}, nil
}

// checkIdentifier refuses a name that PostgreSQL would shorten or cannot read.
func checkIdentifier(name string) error {
	if name == "" || len(name) > 63 || strings.Contains(name, "\x00") {
		return fmt.Errorf("%s: want a name of 1 to 63 bytes", value.Quoted(name))
	}
	return nil
}

// String returns the name in quotes, for SQL and for errors.
func (n tableName) String() string {
	if n.schema == "" {
		return quote(n.name)
	}
	return quote(n.schema) + "." + quote(n.name)
}

func quote(identifier string) string { return `"` + strings.ReplaceAll(identifier, `"`, `""`) + `"` }
