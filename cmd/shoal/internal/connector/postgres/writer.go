package postgres

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// writer is owned by one goroutine.
type writer struct {
	database *database
	conn     *pgconn.PgConn
	from     target.Source
	// positionKey has the primary key of the position's row. Each incarnation has its own row, so that
	// a writer of an earlier one cannot change it.
	positionKey []string
	// lockKey has the two numbers of the connector's advisory lock, by which a writer finds the
	// backend of its predecessor.
	lockKey  []string
	position uint64
	// committed is the position after the last commit.
	committed uint64
	// conflictClause ends each INSERT.
	conflictClause string
	notices        []target.Notice
}

var (
	_ target.Pinger  = (*writer)(nil)
	_ target.Noticer = (*writer)(nil)
)

func newWriter(d *database, conn *pgconn.PgConn, from target.Source, conflictClause string) *writer {
	hash := fnv.New64a()
	fmt.Fprintf(hash, "%q %q", from.Cluster, from.Connector)
	sum := hash.Sum64()
	return &writer{
		database: d, conn: conn, from: from, conflictClause: conflictClause,
		positionKey: []string{from.Cluster, from.Connector, strconv.FormatUint(from.Incarnation, 16)},
		lockKey:     []string{fmt.Sprint(sum >> 33), fmt.Sprint(sum & math.MaxInt32)},
	}
}

// Position implements target.Writer.
func (w *writer) Position() (uint64, bool) { return w.position, true }

// Ping implements target.Pinger. It also notices a table that is gone or was restored, and a server that has become a standby.
func (w *writer) Ping(ctx context.Context) error {
	return call(ctx, w.conn, func(ctx context.Context) error {
		found, err := w.database.inspect(ctx, w.conn)
		if err == nil && len(found.missing) > 0 {
			err = fmt.Errorf("table %s is gone", found.missing[0].name)
		}
		if err != nil || w.committed == 0 {
			return err
		}
		return w.checkPositionStays(ctx)
	})
}

// checkPositionStays fails if the position has fallen. The next Writer then reads it, and the connector raises its alarm.
func (w *writer) checkPositionStays(ctx context.Context) error {
	results, err := run(ctx, w.conn, statement{
		"SELECT 1 FROM " + w.database.Positions.String() + " WHERE cluster = $1 AND connector = $2 AND incarnation = $3 AND seq >= $4",
		slices.Concat(w.positionKey, []string{strconv.FormatUint(w.committed, 10)}),
	})
	if err == nil && len(results[0]) == 0 {
		err = fmt.Errorf("the position in table %s has fallen, as after a restore", w.database.Positions)
	}
	return err
}

// Close implements target.Writer.
func (w *writer) Close() { disconnect(w.conn) }

// Write implements target.Writer. With rejections it stores nothing.
func (w *writer) Write(ctx context.Context, batch []target.Message) error {
	return call(ctx, w.conn, func(ctx context.Context) error { return w.write(ctx, batch) })
}

func (w *writer) write(ctx context.Context, batch []target.Message) error {
	// The server counts the time in which it receives the rows.
	timeout := statementTimeout
	for i := range batch {
		timeout += target.TransferTime(target.Expansion * (len(batch[i].Topic) + len(batch[i].Payload)))
	}
	timeout = min(timeout, 24*time.Hour)
	l, err := w.begin(ctx, timeout)
	if hasCode(err, lockNotAvailable) {
		if err = w.endPredecessor(ctx); err == nil {
			l, err = w.begin(ctx, timeout)
		}
	}
	if err != nil {
		return err
	}
	position := w.position
	for len(batch) > 0 && batch[0].Seq <= position {
		batch = batch[1:]
	}
	rejected, err := w.store(ctx, l, batch)
	if err != nil {
		return err
	}
	if len(rejected) > 0 {
		if err := w.conn.Exec(ctx, "ROLLBACK").Close(); err != nil {
			return fmt.Errorf("roll back: %w", err)
		}
	}
	if len(batch) > 0 {
		if err := w.checkLayout(ctx, l); err != nil {
			return err
		}
	}
	if len(rejected) > 0 {
		slices.SortFunc(rejected, func(a, b target.Rejection) int { return cmp.Compare(a.Seq, b.Seq) })
		return rejected
	}
	if len(batch) > 0 {
		position = batch[len(batch)-1].Seq
	}
	// This commits even if all messages were stored before. Their commit may have been cut off while it
	// waited for a synchronous standby, and this one waits for it again.
	_, err = run(ctx, w.conn,
		statement{"UPDATE " + w.database.Positions.String() + " SET seq = $4 WHERE cluster = $1 AND connector = $2 AND incarnation = $3",
			slices.Concat(w.positionKey, []string{strconv.FormatUint(position, 10)})},
		statement{sql: "COMMIT"})
	if err != nil {
		return fmt.Errorf("commit to table %s: %w", l.table, withoutValues(err))
	}
	w.committed = position
	return nil
}

// begin starts a transaction, locks and reads the position, and sets the savepoint "batch". It
// describes the table each time, because a column whose type has changed may misread old encodings.
func (w *writer) begin(ctx context.Context, timeout time.Duration) (*layout, error) {
	d := w.database
	results, err := run(ctx, w.conn,
		statement{sql: "BEGIN ISOLATION LEVEL READ COMMITTED"},
		// The connector acknowledges what is committed, so a commit must wait for the disk.
		statement{`SELECT set_config('lock_timeout', '1s', true), set_config('statement_timeout', $1, true),
	set_config('idle_in_transaction_session_timeout', '30s', true),
	set_config('synchronous_commit', replace(current_setting('synchronous_commit'), 'off', 'on'), true)`, []string{fmt.Sprint(timeout.Milliseconds())}},
		statement{"SELECT pg_advisory_xact_lock($1::int, $2::int)", w.lockKey},
		statement{sql: "SET LOCAL lock_timeout = '10s'"},
		// A deferred constraint would fail at the commit, where no row can be blamed.
		statement{sql: "SET CONSTRAINTS ALL IMMEDIATE"},
		statement{"INSERT INTO " + d.Positions.String() + ` (cluster, connector, incarnation, seq, updated) VALUES ($1, $2, $3, 0, now())
	ON CONFLICT (cluster, connector, incarnation) DO UPDATE SET updated = now() RETURNING seq`, w.positionKey},
		describe(d.Table),
		statement{sql: "SAVEPOINT batch"})
	if err != nil {
		return nil, fmt.Errorf("lock the position in table %s: %w", d.Positions, err)
	}
	position, description := results[5], results[6]
	if len(position) != 1 {
		return nil, fmt.Errorf("table %s does not keep the position; remove its triggers", d.Positions)
	}
	if w.position, err = strconv.ParseUint(string(position[0][0]), 10, 64); err != nil {
		return nil, fmt.Errorf("read the position in table %s: %w", d.Positions, err)
	}
	return d.newLayout(description)
}

// checkLayout returns an error if l is out of date. The rows may have waited for an ALTER TABLE that begin
// did not see yet. A LOCK TABLE before that would need more than the privilege to insert some columns.
func (w *writer) checkLayout(ctx context.Context, l *layout) error {
	results, err := run(ctx, w.conn, describe(l.table))
	if err != nil {
		return fmt.Errorf("look up table %s: %w", l.table, err)
	}
	now, err := w.database.newLayout(results[0])
	if err == nil && !slices.Equal(now.columns, l.columns) {
		err = fmt.Errorf("table %s has changed during a batch", l.table)
	}
	return err
}

// endPredecessor ends the transaction of a former writer, whose node is frozen or cut off. The
// server's timeouts are not enough: none applies while it waits for the rest of a COPY.
func (w *writer) endPredecessor(ctx context.Context) error {
	err := w.conn.Exec(ctx, "ROLLBACK").Close()
	if err == nil {
		_, err = run(ctx, w.conn, statement{`SELECT pg_terminate_backend(pid) FROM pg_catalog.pg_locks
	WHERE locktype = 'advisory' AND granted AND classid = $1 AND objid = $2 AND objsubid = 2
	AND database = (SELECT oid FROM pg_catalog.pg_database WHERE datname = current_database())`, w.lockKey})
	}
	if err != nil {
		return fmt.Errorf("end the transaction of the connector's former node: %w", err)
	}
	return nil
}
