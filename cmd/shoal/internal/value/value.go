// Package value parses the values that people write in flags, environment variables and the configuration file:
// numbers, sizes such as "64KiB", durations, yes and no, and words. So a string has the same meaning everywhere. It
// also formats sizes, and quotes words for a shell. docs/configuration.md lists the forms.
//
// A string that could mean two things is refused. With Want, a caller adds to the error what it expected.
package value

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/broker/times"
)

// errForm is the error of a text for which it is enough to say what is wanted.
var errForm = times.ErrForm

var errTooLarge = errors.New("is too large")

// Want returns an error that says what is wanted, after the reason if err has one. err may be nil.
func Want(err error, format string, args ...any) error {
	want := "want " + fmt.Sprintf(format, args...)
	if err == nil || errors.Is(err, errForm) {
		return errors.New(want)
	}
	return fmt.Errorf("%w; %s", err, want)
}

// Quoted returns a wrong value for an error, with the name of a character that people would overlook.
func Quoted(text string) string {
	if what := filewatch.Lookalike(text); what != "" {
		return fmt.Sprintf("%q has %s", text, what)
	}
	return fmt.Sprintf("%q", text)
}

// Trim removes blanks and quotes around a value. Files of environment variables often leave them there.
func Trim(text string) string {
	text = strings.TrimSpace(text)
	if n := len(text); n >= 2 && text[0] == text[n-1] && (text[0] == '"' || text[0] == '\'') {
		return strings.TrimSpace(text[1 : n-1])
	}
	return text
}

// Bool reads true, yes, on or 1, and their opposites, in any case.
func Bool(text string) (bool, error) {
	b, ok := filewatch.ParseBool(Trim(text))
	if !ok {
		return false, errors.New("want true or false")
	}
	return b, nil
}

// Is reports whether text is the word, apart from its case and _ in place of -. "off" may also be
// false or no: Helm and other tools that follow YAML 1.1 turn it into false.
func Is(text, word string) bool {
	text = strings.ReplaceAll(Trim(text), "_", "-")
	return strings.EqualFold(text, word) || word == "off" && (strings.EqualFold(text, "false") || strings.EqualFold(text, "no"))
}

// Word returns the one of two or more words that text is.
func Word(text string, words ...string) (string, error) {
	for _, w := range words {
		if Is(text, w) {
			return w, nil
		}
	}
	last := len(words) - 1
	return "", errors.New("want " + strings.Join(words[:last], ", ") + " or " + words[last])
}

var (
	withComma = lazyregexp.New(`^[+-]?\d+,\d[\d.,]*$`)
	// grouped is a thousand times as much in many countries.
	grouped      = lazyregexp.New(`^[+-]?[1-9]\d{0,2}(\.\d{3})+$`)
	errSeparator = errors.New("is ambiguous: write no separator between thousands, and a point before a fraction")
)

func number(text string) (*big.Rat, error) {
	n, ok := filewatch.ParseNumber(text)
	switch {
	case ok:
		return n, nil
	case withComma.MatchString(text) || grouped.MatchString(text):
		return nil, errSeparator
	}
	return nil, errForm
}

// Float reads a number.
func Float(text string) (float64, error) {
	n, err := number(Trim(text))
	if err != nil {
		return 0, err
	}
	f, _ := n.Float64()
	if math.IsInf(f, 0) {
		return 0, errTooLarge
	}
	return f, nil
}

// Int reads a whole number: 20, 020, 1e6, 1_000_000.
func Int(text string) (int64, error) {
	text = Trim(text)
	n, err := number(text)
	switch {
	case err != nil:
		return 0, err
	case grouped.MatchString(text):
		return 0, errSeparator
	case !n.IsInt():
		return 0, errForm
	}
	return truncate(n)
}

func truncate(n *big.Rat) (int64, error) {
	whole := new(big.Int).Quo(n.Num(), n.Denom())
	if !whole.IsInt64() {
		return 0, errTooLarge
	}
	return whole.Int64(), nil
}

var sizeForm = lazyregexp.New(`^(.*?)[\s\pZ]*(?i:([kmgt])(i?)(b?)|b|bytes?)$`)

// Size reads a number of bytes. As in Kubernetes, Ki, Mi, Gi and Ti are powers of 1024, and k, M, G and
// T powers of 1000; a B may follow. A fraction of a byte is dropped.
func Size(text string) (int64, error) {
	text = Trim(text)
	m := sizeForm.FindStringSubmatch(text)
	if _, isNumber := filewatch.ParseNumber(text); isNumber || m == nil {
		m = []string{text, text, "", "", ""}
	}
	digits, prefix, isBinary, b := m[1], m[2], m[3] != "", m[4]
	n, err := number(digits)
	switch {
	case err != nil:
		return 0, err
	case grouped.MatchString(digits):
		return 0, errSeparator
	case n.Sign() < 0, prefix == "" && !n.IsInt():
		return 0, errForm
	case prefix == "":
		return truncate(n)
	case !isBinary && b == "" && strings.Contains("mgt", prefix): // Docker's 512m is 512MiB, that of Kubernetes half a byte
		return 0, fmt.Errorf("is ambiguous: write %s%[2]siB or %[1]s%[2]sB", digits, strings.ToUpper(prefix))
	case !isBinary && b == "b" && strings.Contains("KMGT", prefix):
		return 0, fmt.Errorf("may mean bits: write %s%sB for bytes", digits, prefix)
	}
	base := big.NewRat(1000, 1)
	if isBinary {
		base = big.NewRat(1024, 1)
	}
	for range 1 + strings.Index("kmgt", strings.ToLower(prefix)) {
		n.Mul(n, base)
	}
	size, err := truncate(n)
	if err == nil && size == 0 && n.Sign() > 0 { // 0 often means no limit
		return 0, errors.New("is less than a byte")
	}
	return size, err
}

// SizeText writes a number of bytes exactly and in the largest unit that divides it, such as 1536KiB. Size reads it.
func SizeText(n int64) string {
	unit := ""
	for _, larger := range []string{"KiB", "MiB", "GiB", "TiB"} {
		if n != 0 && n%1024 == 0 {
			n, unit = n/1024, larger
		}
	}
	return fmt.Sprint(n, unit)
}

// Duration reads a length of time: 90s, 1.5h, 1d12h, 2 weeks, 1y.
func Duration(text string) (time.Duration, error) { return times.Duration(Trim(text)) }

// DurationText returns a short text that Duration reads back exactly, such as 7d or 1h30m.
func DurationText(d time.Duration) string {
	const day = 24 * time.Hour
	if d != 0 && d%day == 0 {
		return fmt.Sprintf("%dd", d/day)
	}
	return strings.Replace(strings.Replace(d.String(), "m0s", "m", 1), "h0m", "h", 1)
}
