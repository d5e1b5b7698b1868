package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// Preview implements target.Previewer. The server converts the values. No row is inserted, because a rollback would not
// undo all that triggers and sequences do.
func (d *database) Preview(ctx context.Context, m *target.Message) target.Preview {
	conn, found, err := d.connectAndCheck(ctx)
	if err == nil {
		defer disconnect(conn)
	}
	l := found.layout
	if l == nil {
		l = d.assumedLayout()
	}
	entries, rejected, _ := l.encode(target.Source{}, []target.Message{*m})
	if len(rejected) > 0 {
		return target.Preview{Rejection: rejected[0].Reason}
	}
	var p target.Preview
	for _, c := range l.columns {
		p.Columns = append(p.Columns, c.Name)
	}
	for _, e := range entries {
		for row := range slices.Chunk(e.values, len(l.columns)) {
			if err == nil && found.layout != nil && len(p.Rows) < target.MaxPreviewRows {
				err = l.convert(ctx, conn, row)
				if answer, _ := errors.AsType[*pgconn.PgError](err); isFaultOfRow(err) {
					return target.Preview{Rejection: linkOf(conn).secrets.Mask(reason(answer))}
				}
			}
			for i, c := range l.columns {
				if row[i] == nil && c.needsValue {
					return target.Preview{Rejection: fmt.Sprintf("column %q is NOT NULL, and %s has no value", c.Name, c.Field)}
				}
			}
			p.Add(row...)
		}
	}
	if err != nil {
		if p.Failure = target.FullText(err); conn != nil {
			p.Failure = linkOf(conn).secrets.Mask(p.Failure)
		}
	}
	return p
}

// assumedLayout is for a table that cannot be looked up, or that Open will create.
func (d *database) assumedLayout() *layout {
	l := &layout{mapping: d.Mapping()}
	if len(d.Columns) == 0 {
		l.columns = defaultColumns
	}
	for _, n := range d.Columns {
		l.columns = append(l.columns, column{Named: n, encoding: asUnknown})
	}
	return l
}

// convert replaces the values of a row by what the table would store.
func (l *layout) convert(ctx context.Context, conn *pgconn.PgConn, row [][]byte) error {
	// A cast would shorten a text that INSERT refuses.
	if err := conn.ExecParams(ctx, l.checkValuesSQL(), row, nil, nil, nil).Read().Err; isFaultOfRow(err) && l.dropOptional(row) {
		return l.convert(ctx, conn, row)
	} else if err != nil {
		return err
	}
	casts := make([]string, len(l.columns))
	for i, c := range l.columns {
		casts[i] = fmt.Sprintf("$%d::%s", i+1, c.typeName)
	}
	result := conn.ExecParams(ctx, "SELECT "+strings.Join(casts, ", "), row, nil, nil, nil).Read()
	if result.Err == nil {
		copy(row, result.Rows[0])
	}
	return result.Err
}
