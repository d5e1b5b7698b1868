package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

const (
	// groupMessages is how many messages are tried one by one because of a bad one among them.
	groupMessages = 64
	// rowsPerInsert is enough to spread the cost of a statement. It can have maxParameters.
	rowsPerInsert, maxParameters = 64, 65535
)

// insertion adds the messages of one batch to a transaction, each with all its rows or none.
type insertion struct {
	*writer
	layout *layout
	// hasNewRows: the savepoint "batch" is behind the rows that are good.
	hasNewRows bool
	rejected   target.Rejections
	// failed is the message that has caused the error of store, 0 if that is unknown.
	failed uint64
}

// refusal is the server's answer to a message that it does not take.
type refusal struct {
	entry  entry
	answer *pgconn.PgError
}

// store adds messages to the transaction, and returns those that the table can never take.
func (w *writer) store(ctx context.Context, l *layout, batch []target.Message) (target.Rejections, error) {
	in := insertion{writer: w, layout: l}
	for len(batch) > 0 {
		entries, rejected, rest := l.encode(w.from, batch)
		batch, in.rejected = rest, append(in.rejected, rejected...)
		if err := in.add(ctx, entries); err != nil {
			shown := fmt.Errorf("write to table %s: %w", l.table, withoutValues(err))
			if isSuspect(err) || hasCode(err, queryCanceled) || errors.Is(context.Cause(ctx), target.ErrNoAnswer) {
				return nil, &target.Failure{Seq: in.failed, IsSuspect: true, Err: shown}
			}
			return nil, shown
		}
	}
	return in.rejected, nil
}

// add tries all entries at once, then groups of them, and then each entry of a group that fails.
func (in *insertion) add(ctx context.Context, entries []entry) error {
	if len(entries) == 0 {
		return nil
	}
	if in.hasNewRows {
		if err := in.conn.Exec(ctx, "RELEASE batch; SAVEPOINT batch").Close(); err != nil {
			return err
		}
	}
	in.hasNewRows = true
	if err := in.addAll(ctx, entries); !isSuspect(err) && in.database.verdict(err) == target.Retry {
		return err
	}
	if len(entries) <= groupMessages {
		return in.addEach(ctx, entries)
	}
	if err := in.conn.Exec(ctx, "ROLLBACK TO batch").Close(); err != nil {
		return err
	}
	for group := range slices.Chunk(entries, groupMessages) {
		if err := in.add(ctx, group); err != nil {
			return err
		}
	}
	return nil
}

func (in *insertion) addAll(ctx context.Context, entries []entry) error {
	l := in.layout
	if l.canCopy && in.conflictClause == "" {
		tag, err := in.conn.CopyFrom(ctx, l.copyData(entries), l.copySQL())
		values := 0
		for _, e := range entries {
			values += len(e.values)
		}
		if err == nil && int(tag.RowsAffected()) < values/len(l.columns) {
			l.mapping.Note(target.Note, "a trigger keeps some rows out of the table; it may have stored them elsewhere")
		}
		return err
	}
	rows := min(rowsPerInsert, maxParameters/len(l.columns))
	// One statement cannot update a row twice, and only the server knows which keys are equal. Rules and policies
	// must see the rows before.
	if !l.canCopy || in.database.Config.OnConflict == section.ConflictUpdate {
		rows = 1
	}
	var values [][]byte
	for _, e := range entries {
		values = append(values, e.values...)
	}
	pipeline, prepared := in.conn.StartPipeline(ctx), 0
	for params := range slices.Chunk(values, rows*len(l.columns)) {
		if len(params) != prepared {
			prepared = len(params)
			pipeline.SendPrepare("", l.insertSQL(prepared/len(l.columns))+in.conflictClause, nil)
		}
		pipeline.SendQueryPrepared("", params, nil, nil)
	}
	err := pipeline.Sync()
	if err == nil {
		err = readGroup(pipeline)
	}
	return cmp.Or(err, pipeline.Close())
}

func (in *insertion) addEach(ctx context.Context, entries []entry) error {
	l := in.layout
	// Only the server knows all that jsonb and its encoding refuse, such as \u0000 and 1e999999. These are the only
	// reasons to give up an optional value: a trigger that fails on it must not get a null instead.
	for unfit := entries; len(unfit) > 0 && slices.ContainsFunc(l.columns, func(c column) bool { return c.isOptional }); {
		refusals, err := in.runEach(ctx, l.checkValuesSQL(), unfit, isFaultOfRow)
		if err != nil {
			return err
		}
		unfit = nil
		for _, r := range refusals {
			if hasCode(r.answer, dataException, limitExceeded, notSupported) && l.dropOptional(r.entry.values) {
				unfit = append(unfit, r.entry)
				l.mapping.Note(target.Note, "the server refuses some payloads as text or as jsonb, so payload_text or payload_json is null; payload has their bytes")
			}
		}
	}
	refusals, err := in.runEach(ctx, l.insertSQL(1)+in.conflictClause, entries, func(err error) bool { return in.database.verdict(err) != target.Retry })
	if err != nil {
		return err
	}
	return in.reject(ctx, refusals)
}

// runEach goes back to the savepoint "batch", and runs sql for each row, with a savepoint for each entry.
func (in *insertion) runEach(ctx context.Context, sql string, entries []entry, isRefusal func(error) bool) (refusals []refusal, err error) {
	if err := in.conn.Exec(ctx, "ROLLBACK TO batch; SAVEPOINT one").Close(); err != nil {
		return nil, err
	}
	// The server skips the rest of a pipeline's group after an error. So "one" moves only past a good
	// entry, and the next rollback removes a bad one.
	pipeline := in.conn.StartPipeline(ctx)
	for _, e := range entries {
		pipeline.SendQueryParams("ROLLBACK TO one", nil, nil, nil, nil)
		pipeline.SendPrepare("", sql, nil)
		for row := range slices.Chunk(e.values, len(in.layout.columns)) {
			pipeline.SendQueryPrepared("", row, nil, nil)
		}
		pipeline.SendQueryParams("RELEASE one", nil, nil, nil, nil)
		pipeline.SendQueryParams("SAVEPOINT one", nil, nil, nil, nil)
		pipeline.SendPipelineSync()
	}
	err = pipeline.Flush()
	for i := 0; err == nil && i < len(entries); i++ {
		if err = readGroup(pipeline); isRefusal(err) {
			answer, _ := errors.AsType[*pgconn.PgError](err)
			refusals, err = append(refusals, refusal{entries[i], answer}), nil
		} else if err != nil {
			in.failed = entries[i].seq
		}
	}
	if err != nil {
		in.conn.Conn().Close() // or the pipeline would wait for the other rows
	}
	if err = cmp.Or(err, pipeline.Close()); err != nil {
		return nil, err
	}
	return refusals, in.conn.Exec(ctx, "ROLLBACK TO one").Close()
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
			if answer, ok := errors.AsType[*pgconn.PgError](err); !ok || answer.SeverityUnlocalized != "ERROR" {
				return err
			}
			groupErr = err
		}
	}
}

// reject turns refusals into rejections, unless a partition is missing that all new messages need.
func (in *insertion) reject(ctx context.Context, refusals []refusal) error {
	isChecked := map[section.TableName]bool{}
	for _, r := range refusals {
		if in.database.verdict(r.answer) == target.Delivered {
			in.layout.mapping.Note(target.Note, "codes: some messages count as delivered although the server has refused their rows")
			continue
		}
		if parent := (section.TableName{Schema: r.answer.SchemaName, Name: r.answer.TableName}); r.answer.Routine == "ExecFindPartition" && !isChecked[parent] {
			isChecked[parent] = true
			switch byContent, err := in.isPartitionedByContent(ctx, in.layout, parent); {
			case err != nil:
				return err
			case !byContent:
				return target.WithQuote(fmt.Errorf("%s; create the partition", r.answer.Message), fmt.Sprintf("%.300s", r.answer.Detail))
			}
		}
		in.rejected = append(in.rejected, target.Rejection{Seq: r.entry.seq, Reason: linkOf(in.conn).secrets.Mask(reason(r.answer))})
	}
	return nil
}

// isPartitionedByContent reports whether the publisher chooses the partition, and not the clock.
func (w *writer) isPartitionedByContent(ctx context.Context, l *layout, parent section.TableName) (bool, error) {
	// The columns of a partition key, also those in its expressions, depend internally on their table.
	results, err := run(ctx, w.conn, statement{`SELECT attname FROM pg_catalog.pg_depend
	JOIN pg_catalog.pg_attribute ON attrelid = objid AND attnum = objsubid
	WHERE classid = 'pg_class'::regclass AND objid = to_regclass($1) AND refobjid = objid AND refobjsubid = 0 AND deptype = 'i'`,
		[]string{parent.String()}})
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(results[0], func(key [][]byte) bool {
		c := l.column(string(key[0]))
		return c != nil && !c.Field.IsReceived()
	}), nil
}
