package postgres

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/field"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// row is a message as the text of each column, or nil for a null.
type row struct {
	seq    uint64
	values [][]byte
}

// encode converts messages to rows. It rejects those that lack the JSON or the text that a column needs.
func (l *layout) encode(from target.Source, batch []target.Message) (rows []row, rejected target.Rejections) {
	rows = make([]row, 0, len(batch))
	values := make([][]byte, len(batch)*len(l.columns))
	// Values share blocks, so that a batch needs few allocations.
	const blockBytes, reserveBytes = 16 << 10, 512
	var block []byte
messages:
	for i := range batch {
		reader := field.NewReader(from, &batch[i])
		r := row{batch[i].Seq, values[i*len(l.columns):][:len(l.columns)]}
		for j := range l.columns {
			if cap(block) < reserveBytes {
				block = make([]byte, 0, blockBytes)
			}
			c := &l.columns[j]
			text, err := c.appendValue(block, &reader)
			if err != nil && !c.isOptional {
				rejected = append(rejected, target.Rejection{Seq: r.seq, Reason: fmt.Sprintf("column %s: %v", section.QuoteSQL(c.Name), err)})
				continue messages
			}
			if r.values[j] = text; text != nil && len(text) <= cap(block) {
				block = text[len(text):]
			}
		}
		rows = append(rows, r)
	}
	return rows, rejected
}

var (
	errZeroByte = errors.New("the value has a zero byte, which only the type bytea can store")
	errNotUTF8  = errors.New("the value is not UTF-8, so only the type bytea can store it")

	arrayEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`)
)

// appendValue appends the column's value to b. It returns nil for a null, and with an error.
func (c *column) appendValue(b []byte, r *field.Reader) ([]byte, error) {
	if c.isOptional && c.encoding == asJSON {
		if document, ok := r.JSON(); ok {
			return append(b, document...), nil
		}
		return nil, nil
	}
	v, err := r.Read(c.Field)
	if err != nil || v.Kind == field.Missing {
		return nil, err
	}
	text := v.Text
	switch c.encoding {
	case asBytes:
		return hex.AppendEncode(append(b, `\x`...), []byte(text)), nil
	case asJSON:
		text = v.JSON()
	case asInteger:
		if n, ok := v.Int(); ok { // the server refuses 21.0
			return strconv.AppendInt(b, n, 10), nil
		}
	case asTime:
		if c.Field.IsReceived() {
			break
		}
		// A string of up to eight digits is a date to the server, such as "20240131".
		if t, ok := v.UnixTime(); ok && (v.Kind == field.Number || len(text) > 8) {
			return t.AppendFormat(b, field.TimeLayout), nil
		}
	case asArray:
		if v.Kind == field.Array {
			text = arrayLiteral(v)
		}
	}
	switch {
	case strings.IndexByte(text, 0) >= 0:
		return nil, errZeroByte
	case !utf8.ValidString(text):
		return nil, errNotUTF8
	}
	return append(b, text...), nil
}

// arrayLiteral returns a JSON array as an array of PostgreSQL with one dimension.
func arrayLiteral(array field.Value) string {
	var items []string
	for _, item := range array.Members() {
		if item.Kind == field.Missing {
			items = append(items, "NULL")
		} else {
			items = append(items, `"`+arrayEscaper.Replace(item.Text)+`"`)
		}
	}
	return "{" + strings.Join(items, ",") + "}"
}

// dropOptional makes the last optional value of a row null, and reports whether there was one.
func (l *layout) dropOptional(r row) bool {
	for i, c := range slices.Backward(l.columns) {
		if c.isOptional && r.values[i] != nil {
			r.values[i] = nil
			return true
		}
	}
	return false
}

// copyEscapes has the letter that follows a backslash for each byte that is special to COPY.
var copyEscapes = [256]byte{'\\': '\\', '\t': 't', '\n': 'n', '\r': 'r'}

// copyData returns rows in the text format of COPY.
func copyData(rows []row) *bytes.Reader {
	size := 0
	for _, r := range rows {
		for _, v := range r.values {
			size += len(v) + 3
		}
	}
	data := make([]byte, 0, size)
	for _, r := range rows {
		for _, v := range r.values {
			if v == nil {
				data = append(data, `\N`...)
			}
			start := 0
			for i, c := range v {
				if escape := copyEscapes[c]; escape != 0 {
					data = append(append(data, v[start:i]...), '\\', escape)
					start = i + 1
				}
			}
			data = append(append(data, v[start:]...), '\t')
		}
		data[len(data)-1] = '\n'
	}
	return bytes.NewReader(data)
}
