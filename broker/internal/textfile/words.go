package textfile

import (
	"math/big"
	"strings"

	"github.com/shoalmq/shoal/broker/lazyregexp"
)

// ParseBool reads true, yes, on or 1, and their opposites and initials, in any case.
func ParseBool(text string) (value, ok bool) {
	switch strings.ToLower(text) {
	case "true", "t", "yes", "y", "on", "1":
		return true, true
	case "false", "f", "no", "n", "off", "0":
		return false, true
	}
	return false, false
}

var (
	// The exponent is short, so that no text takes long to read.
	decimal  = lazyregexp.New(`^[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d{1,3})?$`)
	prefixed = lazyregexp.New(`^[+-]?0([xX][0-9a-fA-F]+|[oO][0-7]+|[bB][01]+)$`)
)

// maxNumberBytes is more than any number needs.
const maxNumberBytes = 100

// ParseNumber reads a number exactly: 20, 1.5, 1e6, 1_000_000, 0x20. Zeros at the beginning do not
// make it octal.
func ParseNumber(text string) (n *big.Rat, ok bool) {
	if len(text) > maxNumberBytes || strings.HasPrefix(text, "_") {
		return nil, false
	}
	text = strings.ReplaceAll(text, "_", "")
	if !decimal.MatchString(text) && !prefixed.MatchString(text) {
		return nil, false
	}
	return new(big.Rat).SetString(text)
}
