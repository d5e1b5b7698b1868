// Package times parses durations and points in time as people type them, such as "1d12h", "2 hours ago" or
// "2026-12-24". Flags, the configuration, the API and subscriptions to a history all use it. It also parses each form
// that Shoal prints. The caller passes the present time. docs/configuration.md lists the forms.
package times

import (
	"errors"
	"math/big"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/lazyregexp"
)

// ErrForm is the error of a text for which it is enough to say what is wanted. Other errors have a reason.
var ErrForm = errors.New("has the wrong form")

const (
	day = 24 * time.Hour
	// maxBytes is more than any time needs. Clients choose some of the texts.
	maxBytes = 128
)

var units = map[time.Duration]string{
	time.Nanosecond: "ns", time.Microsecond: "us µs μs", time.Millisecond: "ms msec", time.Second: "s sec secs second seconds",
	time.Minute: "m min mins minute minutes", time.Hour: "h hr hrs hour hours", day: "d day days", 7 * day: "w week weeks",
	365 * day: "y yr yrs year years",
}

func unitOf(name string) (time.Duration, error) {
	if name == "M" {
		return 0, errors.New("is ambiguous: write m for minutes, and months as days")
	}
	for unit, names := range units {
		if strings.Contains(" "+names+" ", " "+strings.ToLower(name)+" ") {
			return unit, nil
		}
	}
	return 0, ErrForm
}

var amount = lazyregexp.New(`^(\.?\d[\d.,]*)[\s\pZ]*(\pL+)[\s\pZ]*`)

// Duration reads a length of time: 90s, 1.5h, 1d12h, 2 weeks, 1y. A day has 24 hours, and a year 365 days. Only 0 needs
// no unit.
func Duration(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	rest, isNegative := strings.CutPrefix(text, "-")
	sum := new(big.Rat)
	for more := true; more; more = rest != "" {
		m := amount.FindStringSubmatch(rest)
		if m == nil || len(text) > maxBytes {
			return 0, ErrForm
		}
		n, ok := new(big.Rat).SetString(m[1])
		if !ok {
			return 0, errors.New("is ambiguous: write no separator between thousands, and a point before a fraction")
		}
		unit, err := unitOf(m[2])
		if err != nil {
			return 0, err
		}
		sum.Add(sum, n.Mul(n, big.NewRat(int64(unit), 1)))
		rest = rest[len(m[0]):]
	}
	if isNegative {
		sum.Neg(sum)
	}
	whole := new(big.Int).Quo(sum.Num(), sum.Denom())
	if !whole.IsInt64() {
		return 0, errors.New("is too large")
	}
	return time.Duration(whole.Int64()), nil
}
