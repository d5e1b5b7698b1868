package target

import (
	"context"
	"fmt"
	"unicode/utf8"
)

// Previewer is a Target that can show what it would write.
type Previewer interface {
	// Preview changes nothing in the target. The Seq of m is 0.
	Preview(ctx context.Context, m *Message) Preview
}

// Preview is what a message becomes in a target. Its texts quote the message.
type Preview struct {
	// Columns are the names of the values in each row.
	Columns []string `json:"columns,omitempty"`
	// Rows: up to 100 rows, records, points or bodies. Long values are shortened.
	Rows [][]*string `json:"rows,omitempty"`
	// More: rows that are left out.
	More int `json:"more,omitempty"`
	// Rejection is why the message would be set aside.
	Rejection string `json:"rejection,omitempty"`
	// Failure says why the target could not convert the values.
	//
	// Rows then has them as the message does.
	Failure string `json:"failure,omitempty"`
}

// MaxPreviewRows bounds Preview.Rows.
const MaxPreviewRows = 100

// Add adds a row. It shortens long values, and writes those that are not text in hexadecimal.
func (p *Preview) Add(values ...[]byte) {
	if len(p.Rows) == MaxPreviewRows {
		p.More++
		return
	}
	const maxLength = 2000
	row := make([]*string, len(values))
	for i, v := range values {
		if v == nil {
			continue
		}
		text := string(v)
		if !utf8.Valid(v) {
			text = fmt.Sprintf(`\x%.*x`, maxLength, v)
		}
		if short := fmt.Sprintf("%.*s", maxLength, text); short != text {
			text = short + "..."
		}
		row[i] = &text
	}
	p.Rows = append(p.Rows, row)
}
