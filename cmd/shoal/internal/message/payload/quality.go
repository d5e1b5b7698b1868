package payload

import (
	"math"
	"slices"
	"strings"
)

// doubt says which neighbours a member that states a quality spoils.
type doubt uint8

const (
	noDoubt doubt = 0
	// doubtsValue is for words that may also be about a machine, such as "status": "error". They spoil only a member "value".
	doubtsValue doubt = 1
	// doubtsDataSet spoils the member "Payload" of OPC UA PubSub.
	doubtsDataSet doubt = 2
	doubtsAll     doubt = 7
)

// badQualities begin the words that are bad in a member "quality". That of air or of a product has other words.
var badQualities = strings.Fields("false error invalid fault fail questionable unknown offline timeout disconnected notconnected not_connected")

// The severity of OPC UA is in the two highest of 32 bits. Older OPC, Ignition and Sparkplug have 192 for good.
const uncertainStatus, lowestGoodQuality, highestGoodQuality = 1 << 30, 192, 255

// doubtIn reads a member of qualityRole.
func (doc *document) doubtIn(key string, n node) (d doubt) {
	if n.kind == list {
		return noDoubt
	}
	if n.kind != object {
		return doubtInText(strings.ToLower(key), n.text())
	}
	for code := doc.members(n); ; { // such as {"Code": 2147483648, "Symbol": "Bad"}
		name, part, ok := code.next()
		if !ok {
			return d
		}
		if name = strings.ToLower(name); !part.isContainer() && (name == "code" || name == "symbol" || name == "value" || name == "name") {
			d |= doubtInText("statuscode", part.text())
		}
	}
}

func doubtInText(key, text string) doubt {
	n, isPlain := numberIn(text)
	switch text = strings.ToLower(text); {
	case strings.HasPrefix(text, "bad"), strings.HasPrefix(text, "uncertain"), strings.HasPrefix(text, "stale"):
		return doubtsAll
	case strings.HasPrefix(key, "quality") && isBadQuality(text), strings.HasSuffix(key, "valid") && text == "false":
		return doubtsAll
	case strings.HasPrefix(text, "error"), text == "false" && key[0] == 'q':
		return doubtsValue
	case !isPlain || key == "q" || strings.HasSuffix(key, "valid"): // q may be reactive power, and valid a time
	case key == "qualitycode" && (n < lowestGoodQuality || n > highestGoodQuality):
		return doubtsAll
	case n >= uncertainStatus && key == "statuscode": // a lower one, even 0, is good for some and bad for others
		return doubtsAll
	case n >= uncertainStatus:
		return doubtsValue | doubtsDataSet
	case key == "status" && n >= uncertainStatus>>16 && n <= math.MaxUint16: // a data set may send only the upper half
		return doubtsDataSet
	}
	return noDoubt
}

// isBadQuality gets a text in lower case, such as comm_failure or no_error.
func isBadQuality(text string) bool {
	for !strings.HasPrefix(text, "good") && !strings.HasPrefix(text, "no_") && !strings.HasPrefix(text, "no ") {
		if slices.ContainsFunc(badQualities, func(bad string) bool { return strings.HasPrefix(text, bad) }) {
			return true
		}
		i := strings.IndexAny(text, "_- ")
		if i < 0 {
			break
		}
		text = text[i+1:]
	}
	return false
}

// spoil marks the readings of an object.
func (d doubt) spoil(readings []Reading) {
	for i := range readings {
		r := &readings[i]
		if r.Identifies != 0 {
			continue
		}
		r.isBad = r.isBad || d&doubtsValue != 0 && r.role == valueRole || d&doubtsDataSet != 0 && r.role == dataSetRole ||
			d == doubtsAll && r.role != qualityRole && r.role != timeRole && r.role != stampRole
	}
}
