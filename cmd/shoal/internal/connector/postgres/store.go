package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// SQLSTATEs, and their classes of two characters.
const (
	notSupported       = "0A"
	dataException      = "22"
	sequenceExhausted  = "2200H"
	constraintViolated = "23"
	uniqueViolation    = "23505"
	syntaxOrAccess     = "42"
	duplicateObject    = "42710"
	duplicateTable     = "42P07"
	limitExceeded      = "54"
	lockNotAvailable   = "55P03"
	raisedByFunction   = "P0"
	internalError      = "XX000"
)

// passingFaults are the classes for connections, conflicts, resources, locks, operators and the system.
var passingFaults = []string{"08", "40", "53", "55", "57", "58"}

// unclearFaults have many causes. Some types, such as tsvector and hstore, answer a bad value with them.
var unclearFaults = []string{notSupported, syntaxOrAccess, internalError}

// refusal is the server's answer to a row that it does not take.
type refusal struct {
	row    row
	answer *pgconn.PgError
}

// store adds rows to the transaction, and returns those that the table can never take.
func (w *writer) store(ctx context.Context, l *layout, rows []row) (target.Rejections, error) {
	if len(rows) == 0 {
		return nil, nil
	}
	if l.canCopy {
		_, err := w.conn.CopyFrom(ctx, copyData(rows), l.copySQL())
		// COPY names only the first bad row. Whether an unclear fault is that of a row shows with INSERT.
		if !isFaultOfRow(err) && !hasCode(err, unclearFaults...) {
			return nil, err
		}
	}
	for {
		refusals, err := w.insertEach(ctx, l, rows)
		if err != nil {
			return nil, err
		}
		// Only the server knows all that jsonb and its encoding refuse, such as \u0000 and 1e999999.
		isChanged := false
		for _, r := range refusals {
			if hasCode(r.answer, dataException, limitExceeded, notSupported) && l.dropOptional(r.row) {
				isChanged = true
			}
		}
		if !isChanged {
			return w.reject(ctx, l, refusals)
		}
	}
}

// isFaultOfRow reports whether the server refuses a row for its values.
func isFaultOfRow(err error) bool {
	answer, ok := errors.AsType[*pgconn.PgError](err)
	switch {
	case !ok || answer.Code == sequenceExhausted:
		return false
	case answer.Routine == "ExecWithCheckOptions": // a policy of the table, or the condition of a view
		return true
	case answer.Routine == "exec_stmt_raise": // a trigger may choose any code
		return !hasCode(err, passingFaults...)
	case hasCode(err, unclearFaults...):
		return strings.Contains(answer.Where, "unnamed portal parameter")
	}
	return hasCode(err, dataException, constraintViolated, limitExceeded, raisedByFunction)
}

// insertEach goes back to the savepoint "batch", and inserts each row under a savepoint of its own.
func (w *writer) insertEach(ctx context.Context, l *layout, rows []row) (refusals []refusal, err error) {
	if err := w.conn.Exec(ctx, "ROLLBACK TO batch; SAVEPOINT one").Close(); err != nil {
		return nil, err
	}
	// The server skips the rest of a pipeline's group after an error. So "one" moves only past a good
	// row, and the next group's rollback removes a bad one.
	const rowsPerTrip = 1000
	insert := l.insertSQL()
	for part := range slices.Chunk(rows, rowsPerTrip) {
		pipeline := w.conn.StartPipeline(ctx)
		for _, r := range part {
			pipeline.SendQueryParams("ROLLBACK TO one", nil, nil, nil, nil)
			pipeline.SendQueryParams(insert, r.values, nil, nil, nil)
			pipeline.SendQueryParams("RELEASE one", nil, nil, nil, nil)
			pipeline.SendQueryParams("SAVEPOINT one", nil, nil, nil, nil)
			pipeline.SendPipelineSync()
		}
		err := pipeline.Flush()
		for i := 0; err == nil && i < len(part); i++ {
			if err = readGroup(pipeline); isFaultOfRow(err) {
				answer, _ := errors.AsType[*pgconn.PgError](err)
				refusals, err = append(refusals, refusal{part[i], answer}), nil
			}
		}
		if err != nil {
			w.conn.Conn().Close() // or the pipeline would wait for the other rows
			pipeline.Close()
			return nil, err
		}
		if err := pipeline.Close(); err != nil {
			return nil, err
		}
	}
	return refusals, nil
}

// readGroup reads the results up to the next Sync, and returns the error among them.
func readGroup(pipeline *pgconn.Pipeline) (groupErr error) {
	for {
		result, err := pipeline.GetResults()
		switch result := result.(type) {
		case *pgconn.PipelineSync:
			return groupErr
		case *pgconn.ResultReader:
			_, err = result.Close()
		case nil:
			if err == nil {
				return errors.New("the server's answer ends early")
			}
		}
		if err != nil {
			if groupErr = err; !isFaultOfRow(err) {
				return err
			}
		}
	}
}

// reject turns refusals into rejections, unless a partition is missing that all new messages need.
func (w *writer) reject(ctx context.Context, l *layout, refusals []refusal) (rejected target.Rejections, err error) {
	isChecked := map[section.TableName]bool{}
	for _, r := range refusals {
		if parent := (section.TableName{Schema: r.answer.SchemaName, Name: r.answer.TableName}); r.answer.Routine == "ExecFindPartition" && !isChecked[parent] {
			isChecked[parent] = true
			switch byContent, err := w.isPartitionedByContent(ctx, l, parent); {
			case err != nil:
				return nil, err
			case !byContent:
				return nil, target.WithQuote(fmt.Errorf("%s; create the partition", r.answer.Message), fmt.Sprintf("%.300s", r.answer.Detail))
			}
		}
		rejected = append(rejected, target.Rejection{Seq: r.row.seq, Reason: reason(r.answer)})
	}
	return rejected, nil
}

// isPartitionedByContent reports whether the publisher chooses the partition, and not the clock.
func (w *writer) isPartitionedByContent(ctx context.Context, l *layout, parent section.TableName) (bool, error) {
	// The columns of a partition key, also those in its expressions, depend internally on their table.
	results, err := run(ctx, w.conn, statement{sql: "ROLLBACK TO one"}, statement{`SELECT attname FROM pg_catalog.pg_depend
	JOIN pg_catalog.pg_attribute ON attrelid = objid AND attnum = objsubid
	WHERE classid = 'pg_class'::regclass AND objid = to_regclass($1) AND refobjid = objid AND refobjsubid = 0 AND deptype = 'i'`,
		[]string{parent.String()}})
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(results[1], func(key [][]byte) bool {
		c := l.column(string(key[0]))
		return c != nil && !c.Field.IsReceived()
	}), nil
}

// faultsOfServer are the codes and classes whose messages describe the server, and never a row: connections,
// transactions, conflicts, resources, locks, and operators.
var faultsOfServer = []string{"08", "25", "40", "53", lockNotAvailable, "57"}

// withoutValues moves the server's message into the quote of an error if it may have the values of a row.
func withoutValues(err error) error {
	answer, ok := errors.AsType[*pgconn.PgError](err)
	// A function may choose any code. The source files of all procedural languages begin with "pl".
	if !ok || hasCode(err, faultsOfServer...) && !strings.HasPrefix(answer.File, "pl") {
		return err
	}
	return target.WithQuote(fmt.Errorf("the server answers with SQLSTATE %s", answer.Code), fmt.Sprintf("%.300s", answer.Message))
}

// reason shortens the server's answer, which may quote a whole payload.
func reason(answer *pgconn.PgError) string {
	text := fmt.Sprintf("%.300s (SQLSTATE %s)", answer.Message, answer.Code)
	if answer.Detail != "" {
		text += fmt.Sprintf(": %.300s", strings.TrimSuffix(answer.Detail, "."))
	}
	return text
}
