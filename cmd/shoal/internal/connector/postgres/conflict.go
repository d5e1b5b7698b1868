package postgres

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
)

// conflictClause returns the ON CONFLICT for the key on-conflict, "" if a conflict sets the message aside. The server
// checks it, so that a missing index or privilege is not blamed on a message.
func (d *database) conflictClause(ctx context.Context, conn *pgconn.PgConn, l *layout) (clause string, err error) {
	c := &d.Config
	key := c.ConflictColumns
	if c.OnConflict == section.ConflictSetAside {
		return "", nil
	}
	if c.OnConflict == section.ConflictUpdate && len(key) == 0 {
		if key, err = findKey(ctx, conn, l); err != nil {
			return "", err
		}
	}
	var quoted, assignments []string
	for _, name := range key {
		quoted = append(quoted, section.QuoteSQL(name))
	}
	for _, column := range l.columns {
		if c.OnConflict == section.ConflictUpdate && !slices.Contains(key, column.Name) {
			assignments = append(assignments, fmt.Sprintf("%s = excluded.%[1]s", section.QuoteSQL(column.Name)))
		}
	}
	if clause = " ON CONFLICT"; len(key) > 0 {
		clause += " (" + strings.Join(quoted, ", ") + ")"
	}
	if len(assignments) == 0 {
		clause += " DO NOTHING"
	} else if clause += " DO UPDATE SET " + strings.Join(assignments, ", "); c.UpdateIfNewer != "" {
		clause += fmt.Sprintf(" WHERE stored.%s IS NULL OR excluded.%[1]s >= stored.%[1]s", section.QuoteSQL(c.UpdateIfNewer))
	}
	err = conn.ExecParams(ctx, "EXPLAIN "+l.insertSQL(1)+clause, make([][]byte, len(l.columns)), nil, nil, nil).Read().Err
	switch {
	case hasCode(err, noSuchIndex):
		return "", fmt.Errorf("conflict-columns: table %s has no primary key or unique index on exactly %s; create one", l.table, strings.Join(quoted, ", "))
	case hasCode(err, noPrivilege):
		return "", fmt.Errorf("on-conflict: the user lacks a privilege on table %s; grant SELECT on it, and UPDATE for update", l.table)
	case err != nil && !hasCode(err, constraintViolated): // a domain may refuse the nulls
		return "", fmt.Errorf("on-conflict: table %s: %w", l.table, err)
	}
	return clause, nil
}

// findKey returns the columns of the primary key, or of the only unique index, among those whose columns are all filled.
func findKey(ctx context.Context, conn *pgconn.PgConn, l *layout) ([]string, error) {
	results, err := run(ctx, conn, statement{`SELECT CASE WHEN indisprimary THEN 'primary' ELSE indexrelid::text END, attname
	FROM pg_catalog.pg_index JOIN pg_catalog.pg_attribute ON attrelid = indrelid AND attnum = ANY (indkey[0:indnkeyatts - 1])
	WHERE indrelid = to_regclass($1) AND indisunique AND indisvalid AND indimmediate AND indpred IS NULL AND indexprs IS NULL`, []string{l.table.String()}})
	if err != nil {
		return nil, fmt.Errorf("look up the keys of table %s: %w", l.table, err)
	}
	indexes := map[string][]string{}
	for _, r := range results[0] {
		indexes[string(r[0])] = append(indexes[string(r[0])], string(r[1]))
	}
	var filled [][]string
	for index, key := range indexes {
		if slices.ContainsFunc(key, func(name string) bool { return l.column(name) == nil }) {
			continue
		}
		if filled = append(filled, key); index == "primary" {
			return key, nil
		}
	}
	switch len(filled) {
	case 0:
		return nil, fmt.Errorf("on-conflict: table %s has no primary key or unique index on columns that the connector fills; create one, or set conflict-columns", l.table)
	case 1:
		return filled[0], nil
	}
	return nil, fmt.Errorf("on-conflict: table %s has several unique indexes; choose one with conflict-columns", l.table)
}
