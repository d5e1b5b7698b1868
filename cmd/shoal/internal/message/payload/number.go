package payload

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/field"
)

const maxNumberBytes = 64

// units may follow a number. None has a prefix such as k or m: one limit cannot fit both 900 W and 1.2 kW. The exceptions
// are units that nobody changes with the size of the value.
var units = strings.Fields(`° °C °F ℃ C F degC degF % %RH %rH V A W VA var Hz Pa hPa bar psi rpm Nm lx lux ppm dB dBm`)

// decimalsOrGroup matches 1,234 and 1.234, which may have decimals or thousands.
var decimalsOrGroup = lazyregexp.New(`^[+-]?[1-9]\d{0,2}[.,]\d{3}$`)

// numberIn returns the number in a text, or NaN if it has none or is ambiguous. isPlain: the text is only that number.
func numberIn(text string) (number float64, isPlain bool) {
	switch text = strings.TrimSpace(text); {
	case text == "" || len(text) > maxNumberBytes:
		return math.NaN(), false
	case strings.EqualFold(text, "true"):
		return 1, false
	case strings.EqualFold(text, "false"):
		return 0, false
	}
	end := 0
	for end < len(text) && (isDigit(text[end]) || strings.IndexByte("+-.,eE", text[end]) >= 0) {
		end++
	}
	digits, unit := text[:end], text[end:]
	// Without a blank, 1A and 1F may be hexadecimal.
	if end == 0 || unit != "" && (len(unit) == 1 && unit != "%" || !slices.Contains(units, strings.TrimSpace(unit))) {
		return math.NaN(), false
	}
	if unit != "" && decimalsOrGroup.MatchString(digits) { // a text for people, such as 1.200 rpm
		return math.NaN(), false
	}
	if strings.Contains(digits, ",") {
		v, err := field.Value{Kind: field.String, Text: digits}.AsNumber(true)
		if err != nil || decimalsOrGroup.MatchString(digits) {
			return math.NaN(), false
		}
		digits = v.Text
	}
	n, err := strconv.ParseFloat(digits, 64)
	if err != nil || math.Abs(n) >= 1e300 { // so that differences do not overflow
		return math.NaN(), false
	}
	return n, digits == text
}
