package postgres

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/mapping"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
)

// encoding says how a value is written for the type of a column.
type encoding uint8

const (
	asText encoding = iota // as it is, for the server to parse
	asBytes
	asJSON
	asInteger
	asDecimal
	asTime
	asArray
	asUnknown // for a preview without the table
)

// encodings are by the type's output function, which a domain shares with its base type.
var encodings = map[string]encoding{
	"byteaout": asBytes, "json_out": asJSON, "jsonb_out": asJSON, "int2out": asInteger, "int4out": asInteger, "int8out": asInteger,
	"timestamptz_out": asTime, "timestamp_out": asTime, "date_out": asTime, "array_out": asArray,
	"float4out": asDecimal, "float8out": asDecimal, "numeric_out": asDecimal,
}

// column is a column that the connector fills.
type column struct {
	mapping.Named
	encoding   encoding
	typeName   string
	needsValue bool // the table refuses a null
	// isOptional marks payload_text and payload_json. They repeat the payload for convenience, and are
	// null if it does not fit.
	isOptional bool
}

// defaultColumns are filled if the configuration has no columns, as far as the table has them. Optional
// columns are given up from the last to the first.
var defaultColumns = []column{
	{Named: named("time", "received")},
	{Named: named("topic", "topic")},
	{Named: named("client", "client")},
	{Named: named("qos", "qos")},
	{Named: named("retain", "retain")},
	{Named: named("properties", "properties")},
	{Named: named("payload", "payload"), encoding: asBytes},
	{Named: named("payload_text", "payload"), isOptional: true},
	{Named: named("payload_json", "payload"), encoding: asJSON, isOptional: true},
}

func named(name, from string) mapping.Named {
	return mapping.Named{Name: name, Field: mapping.MustParse(from)}
}

// layout is how messages become rows of the table as it is now.
type layout struct {
	table   section.TableName
	mapping *mapping.Mapping
	columns []column
	// canCopy is false for views, and for tables with rules or row-level security.
	canCopy bool
}

// describe returns the query for newLayout. It returns no rows if the table does not exist.
func describe(table section.TableName) statement {
	return statement{`SELECT a.attname, format_type(a.atttypid, a.atttypmod), t.typoutput::text, t.typcategory IN ('D', 'S'),
	a.attgenerated <> '' OR a.attidentity = 'a',
	a.attnotnull AND NOT a.atthasdef AND a.attidentity = '' AND t.typdefault IS NULL AND NOT c.relhasrules AND NOT EXISTS (
		SELECT FROM pg_catalog.pg_trigger WHERE tgrelid = c.oid AND tgtype & 7 = 7), -- BEFORE INSERT FOR EACH ROW
	has_column_privilege(c.oid, a.attnum, 'INSERT'),
	NOT c.relhasrules AND NOT row_security_active(c.oid)
FROM pg_catalog.pg_class c
JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
JOIN pg_catalog.pg_type t ON t.oid = a.atttypid
WHERE c.oid = to_regclass($1) ORDER BY a.attnum`, []string{table.String()}}
}

// attribute is a row of the query describe.
type attribute struct {
	name, typeName string
	encoding       encoding
	takesTime      bool
	isGenerated    bool
	needsValue     bool
	mayInsert      bool
}

// newLayout matches the mapping with the table's description. It reports the mistakes that would
// make the server refuse every row, so that they are not blamed on the messages.
func (d *database) newLayout(description resultRows) (*layout, error) {
	table := d.Table
	if len(description) == 0 {
		return nil, fmt.Errorf("table %s does not exist; create it, or leave out columns to get the default table", table)
	}
	attributes := map[string]attribute{}
	var names []string
	for _, r := range description {
		a := attribute{string(r[0]), string(r[1]), encodings[string(r[2])], isTrue(r[3]), isTrue(r[4]), isTrue(r[5]), isTrue(r[6])}
		attributes[a.name], names = a, append(names, a.name)
	}
	l := &layout{table: table, mapping: d.Mapping(), canCopy: isTrue(description[0][7])}
	for _, m := range d.Columns {
		l.columns = append(l.columns, column{Named: m})
	}
	if len(d.Columns) == 0 {
		for _, c := range defaultColumns {
			if a, exists := attributes[c.Name]; exists && !a.isGenerated {
				l.columns = append(l.columns, c)
			}
		}
		if l.column("payload") == nil {
			return nil, fmt.Errorf("table %s has no column \"payload\"; say with columns what goes into %s", table, strings.Join(names, ", "))
		}
	}
	for i, c := range l.columns {
		switch a, exists := attributes[c.Name]; {
		case !exists:
			return nil, fmt.Errorf("table %s has no column %s; it has %s", table, section.QuoteSQL(c.Name), strings.Join(names, ", "))
		case a.isGenerated:
			return nil, fmt.Errorf("column %s of table %s is generated; leave it out of columns", section.QuoteSQL(c.Name), table)
		case !a.mayInsert:
			return nil, fmt.Errorf("the user may not write column %s of table %s; grant INSERT on the table", section.QuoteSQL(c.Name), table)
		case c.Field.IsReceived() && !a.takesTime:
			return nil, fmt.Errorf("column %s of table %s has the type %s; want timestamptz for the time of receipt", section.QuoteSQL(c.Name), table, a.typeName)
		default:
			l.columns[i].encoding, l.columns[i].typeName, l.columns[i].needsValue = a.encoding, a.typeName, a.needsValue
		}
	}
	for _, name := range names {
		if attributes[name].needsValue && l.column(name) == nil {
			return nil, fmt.Errorf("column %s of table %s is NOT NULL and gets no value; add it to columns, or give it a default", section.QuoteSQL(name), table)
		}
	}
	return l, nil
}

// column returns the column of that name, or nil if the connector does not fill it.
func (l *layout) column(name string) *column {
	if i := slices.IndexFunc(l.columns, func(c column) bool { return c.Name == name }); i >= 0 {
		return &l.columns[i]
	}
	return nil
}

func (l *layout) columnList() string {
	names := make([]string, len(l.columns))
	for i, c := range l.columns {
		names[i] = section.QuoteSQL(c.Name)
	}
	return strings.Join(names, ", ")
}

func (l *layout) copySQL() string {
	return fmt.Sprintf("COPY %s (%s) FROM STDIN", l.table, l.columnList())
}

// insertSQL has a parameter for each value of so many rows.
func (l *layout) insertSQL(rows int) string {
	lists, params := make([]string, rows), make([]string, len(l.columns))
	for row := range lists {
		for i := range params {
			params[i] = "$" + strconv.Itoa(row*len(params)+i+1)
		}
		lists[row] = strings.Join(params, ", ")
	}
	return fmt.Sprintf("INSERT INTO %s AS stored (%s) VALUES (%s)", l.table, l.columnList(), strings.Join(lists, "), ("))
}

// checkValuesSQL converts the values of a row to the types of their columns. It runs no trigger and no constraint.
func (l *layout) checkValuesSQL() string { return "EXPLAIN " + l.insertSQL(1) }
