// Package postgres writes each message of a connector exactly once into a table of PostgreSQL.
//
// A batch is one transaction: it locks the connector's row in the table of positions, leaves out the
// messages at or below that position, copies the others, and moves the position. So neither a commit
// whose answer was lost nor a former writer that wakes up can write a message twice.
//
// No state outlives a transaction, so a pooler may give each one another connection. Values travel as
// text, and the server converts them: a column may have any type.
package postgres

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

const (
	// dialTimeout applies to the TCP handshake with each host, unless the URL has connect_timeout.
	dialTimeout = 10 * time.Second
	// callTimeout ends a call in which no bytes move. The server's own limit, statementTimeout, is
	// shorter, because its error says more.
	callTimeout      = 90 * time.Second
	statementTimeout = 60 * time.Second
)

// Config is the section postgres of a connector.
type Config = section.Postgres

// database is the target. It is safe for concurrent use.
type database struct {
	section.ParsedPostgres
	// tableOID is a string that identifies the table of the last Writer.
	tableOID atomic.Value
}

var (
	_ section.Driver  = (*database)(nil)
	_ target.Reopener = (*database)(nil)
)

// New returns the target that c describes. It reads no file and does not connect.
func New(c Config) (target.Target, error) {
	parsed, err := c.Parse()
	if err != nil {
		return nil, err
	}
	return &database{ParsedPostgres: *parsed}, nil
}

// The index is not on the topic, because an entry of an index holds only 2,704 bytes.
const (
	createTable = `CREATE TABLE %[1]s (
	id bigint GENERATED ALWAYS AS IDENTITY,
	"time" timestamptz NOT NULL,
	topic text NOT NULL,
	client text NOT NULL,
	qos smallint NOT NULL,
	retain boolean NOT NULL,
	properties jsonb,
	payload bytea NOT NULL,
	payload_text text,
	payload_json jsonb
);
CREATE INDEX ON %[1]s ("time")`

	createPositions = `CREATE TABLE %s (
	cluster text,
	connector text,
	incarnation text,
	seq numeric(20) NOT NULL,
	updated timestamptz NOT NULL,
	PRIMARY KEY (cluster, connector, incarnation)
)`
)

// missingTable is a table that Open creates.
type missingTable struct {
	name   section.TableName
	create string
}

// tables is what inspect has found.
type tables struct {
	missing        []missingTable
	layout         *layout // nil if the table is missing
	conflictClause string
}

// inspect checks the tables that exist, and finds those that Open has to create.
func (d *database) inspect(ctx context.Context, conn *pgconn.PgConn) (found tables, err error) {
	results, err := run(ctx, conn, describe(d.Table),
		statement{`SELECT current_setting('transaction_read_only')::boolean, has_table_privilege(t, 'SELECT')
			AND has_table_privilege(t, 'INSERT') AND has_table_privilege(t, 'UPDATE') FROM to_regclass($1) t`, []string{d.Positions.String()}})
	if err != nil {
		return found, fmt.Errorf("look up table %s: %w", d.Table, err)
	}
	switch isReadOnly, mayUsePositions := results[1][0][0], results[1][0][1]; {
	case isTrue(isReadOnly):
		return found, errors.New("the database is read-only; connect to the primary server")
	case mayUsePositions == nil:
		found.missing = append(found.missing, missingTable{d.Positions, createPositions})
	case !isTrue(mayUsePositions):
		return found, fmt.Errorf("the user may not change table %s; grant SELECT, INSERT and UPDATE on it", d.Positions)
	}
	if len(results[0]) == 0 && d.Config.OnConflict != section.ConflictSetAside {
		return found, fmt.Errorf("table %s does not exist; create it with the key that on-conflict needs", d.Table)
	}
	if len(results[0]) == 0 && len(d.Columns) == 0 {
		found.missing = append(found.missing, missingTable{d.Table, createTable})
		return found, nil
	}
	if found.layout, err = d.newLayout(results[0]); err == nil {
		found.conflictClause, err = d.conflictClause(ctx, conn, found.layout)
	}
	return found, err
}

// mayCreate returns an error unless the user may create the table.
func mayCreate(ctx context.Context, conn *pgconn.PgConn, table section.TableName) error {
	results, err := run(ctx, conn, statement{`SELECT nspname, has_schema_privilege(oid, 'CREATE') FROM pg_catalog.pg_namespace
		WHERE nspname = coalesce(nullif($1, ''), current_schema())`, []string{table.Schema}})
	switch {
	case err != nil:
		return fmt.Errorf("look up the schema of table %s: %w", table, err)
	case len(results[0]) == 0:
		return fmt.Errorf("the schema of table %s does not exist; create it", table)
	case !isTrue(results[0][0][1]):
		return fmt.Errorf("table %s does not exist, and the user may not create it; create it, or grant CREATE on schema %s", table, section.QuoteSQL(string(results[0][0][0])))
	}
	return nil
}

// Check implements target.Target.
func (d *database) Check(ctx context.Context) error {
	conn, _, err := d.connectAndCheck(ctx)
	if err == nil {
		disconnect(conn)
	}
	return err
}

func (d *database) connectAndCheck(ctx context.Context) (*pgconn.PgConn, tables, error) {
	conn, err := connect(ctx, &d.Config)
	if err != nil {
		return nil, tables{}, err
	}
	var found tables
	err = call(ctx, conn, func(ctx context.Context) (err error) {
		found, err = d.inspect(ctx, conn)
		for i := 0; err == nil && i < len(found.missing); i++ {
			err = mayCreate(ctx, conn, found.missing[i].name)
		}
		return err
	})
	if err != nil {
		disconnect(conn)
		return nil, tables{}, err
	}
	return conn, found, nil
}

// Open implements target.Target.
func (d *database) Open(ctx context.Context, from target.Source) (target.Writer, error) {
	return d.open(ctx, from, false)
}

// Reopen implements target.Reopener.
func (d *database) Reopen(ctx context.Context, from target.Source) (target.Writer, error) {
	return d.open(ctx, from, true)
}

func (d *database) open(ctx context.Context, from target.Source, hasWritten bool) (target.Writer, error) {
	conn, found, err := d.connectAndCheck(ctx)
	if err != nil {
		return nil, err
	}
	w := newWriter(d, conn, from, found.conflictClause)
	err = call(ctx, conn, func(ctx context.Context) error {
		if n := len(found.missing); n > 0 && hasWritten {
			return fmt.Errorf("table %s %w", found.missing[n-1].name, target.ErrVanished)
		}
		for _, m := range found.missing {
			// These codes mean that another connector has created the table meanwhile.
			if err := conn.Exec(ctx, fmt.Sprintf(m.create, m.name)).Close(); err != nil && !hasCode(err, duplicateTable, duplicateObject, uniqueViolation) {
				return fmt.Errorf("create table %s: %w", m.name, err)
			}
		}
		if err := d.checkRestored(ctx, conn, hasWritten); err != nil {
			return err
		}
		if err := w.readNotices(ctx); err != nil {
			return err
		}
		return w.write(ctx, nil) // reads the position
	})
	if err != nil {
		w.Close()
		return nil, err
	}
	return w, nil
}

// checkRestored returns an error while pg_restore may be filling a table that replaces the connector's. With several jobs,
// it can finish the positions before the rows and their sequence.
func (d *database) checkRestored(ctx context.Context, conn *pgconn.PgConn, hasWritten bool) error {
	results, err := run(ctx, conn, statement{`SELECT to_regclass($1)::oid, EXISTS (
	SELECT FROM pg_catalog.pg_stat_activity WHERE datname = current_database() AND application_name = 'pg_restore')`, []string{d.Table.String()}})
	if err != nil {
		return fmt.Errorf("look up table %s: %w", d.Table, err)
	}
	oid := string(results[0][0][0])
	if hasWritten && d.tableOID.Load() != oid && isTrue(results[0][0][1]) {
		return fmt.Errorf("pg_restore may be filling table %s; the connector waits for its end", d.Table)
	}
	d.tableOID.Store(oid)
	return nil
}
