// Package spreadsheet writes CSV that a spreadsheet reads as it was meant: numbers as numbers, times as times, and the
// strings that clients choose as text, never as a formula. Commands and the API both use it. It does no I/O.
package spreadsheet

import (
	"math"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// maxDigits is the precision of a spreadsheet's numbers.
const maxDigits = 15

// Head returns the first line of a file. Without its byte order mark, Excel does not read UTF-8.
func Head(cells []string) string { return "\ufeff" + Line(cells) }

// Line joins cells.
func Line(cells []string) string { return strings.Join(cells, ",") + "\r\n" }

// Quote puts text in quotes.
func Quote(text string) string { return `"` + strings.ReplaceAll(text, `"`, `""`) + `"` }

// IsPlain reports whether text is harmless in a terminal, and survives in CSV.
func IsPlain(text string) bool {
	return !strings.ContainsFunc(strings.ReplaceAll(text, "\r\n", "\n"), func(r rune) bool {
		return (r < ' ' || r > '~') && !unicode.IsGraphic(r) && r != '\n' && r != '\t'
	})
}

// Text returns a cell that a spreadsheet takes for text, also if it splits at semicolons.
func Text(text string) string {
	if text == "" {
		return ""
	}
	if !IsPlain(text) {
		text = value.Visible(text)
	}
	return Quote(Guard(text))
}

// plainNumber matches the numbers that a spreadsheet keeps as they are.
var plainNumber = lazyregexp.New(`^-?(0|[1-9]\d*)(\.\d+)?$`)

// Payload is Text, except that a number stays one.
func Payload(text string) string {
	if len(text) <= maxDigits && plainNumber.MatchString(text) {
		return text
	}
	return Text(text)
}

// Number returns the cell for a number that was read from text, which may be "". Digits that a spreadsheet would lose, as
// those of a serial number such as 007, stay text.
func Number(n float64, text string) string {
	if !isDigits(text) {
		text = Decimal(n)
	}
	if digits := strings.TrimPrefix(text, "-"); isDigits(text) && (len(digits) > maxDigits || len(digits) > 1 && digits[0] == '0') {
		return Text(text)
	}
	return text
}

// Decimal returns a number with all its digits. Only a huge or a tiny one has an exponent.
func Decimal(n float64) string {
	if size := math.Abs(n); size >= 1<<53 || size != 0 && size < 1e-6 {
		return strconv.FormatFloat(n, 'E', -1, 64)
	}
	return strconv.FormatFloat(n, 'f', -1, 64)
}

// isDigits reports whether text is a whole number.
func isDigits(text string) bool {
	digits := strings.TrimPrefix(text, "-")
	return digits != "" && !strings.ContainsFunc(digits, func(r rune) bool { return r < '0' || r > '9' })
}

// TimeLayout is that of Time.
const TimeLayout = "2006-01-02T15:04:05.000000Z"

// Time returns the exact time, in UTC. A spreadsheet takes it for text.
func Time(t time.Time) string { return t.UTC().Format(TimeLayout) }

// LocalTimeHead is the title of a column of LocalTime.
const LocalTimeHead = "local_time"

// LocalTime returns what the clocks of a zone show, in a form that Excel takes for a time in every language. That form has
// neither fractions of a second nor a zone, so a row needs Time as well.
func LocalTime(t time.Time, zone *time.Location) string { return t.In(zone).Format(time.DateTime) }
