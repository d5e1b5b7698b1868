package postgres

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/mapping"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/field"
)

// entry is a message as rows: the text of each column or nil for a null, one row after the other.
type entry struct {
	seq    uint64
	values [][]byte
}

// maxEncodedBytes bounds the rows in memory, which can be far larger than their messages.
const maxEncodedBytes = 16 << 20

// encode converts the first messages to entries, and returns the others. It leaves out those without rows, and rejects
// those that lack the JSON or the text that a column needs.
func (l *layout) encode(from target.Source, batch []target.Message) (entries []entry, rejected target.Rejections, rest []target.Message) {
	entries = make([]entry, 0, len(batch))
	values := make([][]byte, 0, len(batch)*len(l.columns))
	// Values share blocks, so that a batch needs few allocations.
	const blockBytes, reserveBytes, valueOverhead = 16 << 10, 512, 24
	var block []byte
	for size := 0; len(batch) > 0 && size < maxEncodedBytes; batch = batch[1:] {
		reader := l.mapping.NewReader(from, &batch[0])
		for reader.Next() {
			for j := range l.columns {
				if cap(block) < reserveBytes {
					block = make([]byte, 0, blockBytes)
				}
				c := &l.columns[j]
				text, err := l.appendValue(block, c, &reader)
				if err != nil && !c.isOptional {
					reader.Fail(fmt.Errorf("column %s: %w", section.QuoteSQL(c.Name), err))
					break
				}
				if values = append(values, text); text != nil && len(text) <= cap(block) {
					block = text[len(text):]
				}
				size += len(text) + valueOverhead
				reader.Count(len(text) + valueOverhead)
			}
		}
		if err := reader.Err(); err != nil {
			rejected = append(rejected, target.Rejection{Seq: batch[0].Seq, Reason: err.Error()})
		} else if len(values) > 0 {
			entries = append(entries, entry{batch[0].Seq, values})
		}
		values = values[len(values):]
	}
	return entries, rejected, batch
}

var (
	errZeroByte = errors.New("the value has a zero byte, which only the type bytea can store")
	errNotUTF8  = errors.New("the value is not UTF-8, so only the type bytea can store it")

	arrayEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`)
)

// appendValue appends the column's value to b. It returns nil for a null, and with an error.
func (l *layout) appendValue(b []byte, c *column, r *mapping.Reader) ([]byte, error) {
	if c.isOptional && c.encoding == asJSON {
		if document, ok := r.JSON(); ok {
			return append(b, document...), nil
		}
		return nil, nil
	}
	if c.encoding == asTime && l.mapping.ReadsTimes() {
		t, exists, err := r.Time(c.Field)
		if !exists {
			return nil, err
		}
		return t.AppendFormat(b, mapping.TimeLayout+":00"), nil // old offsets have seconds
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
	case asUnknown:
		return append(b, text...), nil
	case asInteger, asDecimal:
		number, err := l.mapping.Number(v)
		if err != nil {
			return nil, err
		}
		if text = cmp.Or(number.Text, text); c.encoding == asDecimal {
			break
		}
		if n, ok := number.Int(); ok { // the server refuses 21.0
			return strconv.AppendInt(b, n, 10), nil
		}
	case asTime:
		if c.Field.IsReceived() {
			break
		}
		// A string of up to eight digits is a date to the server, such as "20240131".
		if t, ok := v.UnixTime(); ok && (v.Kind == field.Number || len(text) > 8) {
			return t.AppendFormat(b, mapping.TimeLayout), nil
		}
		if err := field.CheckUnambiguous(text); err != nil {
			return nil, err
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
	var text strings.Builder // a list of strings would take eight times the size of [0,0,0]
	text.WriteByte('{')
	for _, item := range array.Members() {
		if text.Len() > 1 {
			text.WriteByte(',')
		}
		if item.Kind == field.Missing {
			text.WriteString("NULL")
		} else {
			text.WriteString(`"` + arrayEscaper.Replace(item.Text) + `"`)
		}
	}
	text.WriteByte('}')
	return text.String()
}

// dropOptional makes the last optional value of a row null, and reports whether there was one.
func (l *layout) dropOptional(row [][]byte) bool {
	for i, c := range slices.Backward(l.columns) {
		if c.isOptional && row[i] != nil {
			row[i] = nil
			return true
		}
	}
	return false
}

// copyEscapes has the letter that follows a backslash for each byte that is special to COPY.
var copyEscapes = [256]byte{'\\': '\\', '\t': 't', '\n': 'n', '\r': 'r'}

// copyData returns rows in the text format of COPY.
func (l *layout) copyData(entries []entry) *bytes.Reader {
	size := 0
	for _, e := range entries {
		for _, v := range e.values {
			size += len(v) + 3
		}
	}
	data := make([]byte, 0, size)
	for _, e := range entries {
		for n, v := range e.values {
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
			if data = append(append(data, v[start:]...), '\t'); (n+1)%len(l.columns) == 0 {
				data[len(data)-1] = '\n'
			}
		}
	}
	return bytes.NewReader(data)
}
