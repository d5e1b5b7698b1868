package payload

import "strings"

// doubt is how far a member that states a quality spoils its neighbours.
type doubt uint8

const (
	noDoubt doubt = iota
	// doubtsValue is for words that may also be about a machine, such as "status": "error". They spoil only a member "value".
	doubtsValue
	doubtsAll
)

// The severity of OPC UA is in the two highest of 32 bits. Older OPC, Ignition and Sparkplug have 192 for good.
const uncertainStatus, lowestGoodQuality, highestGoodQuality = 1 << 30, 192, 255

// doubtIn reads a member of qualityRole.
func doubtIn(key string, n node) (d doubt) {
	if n.kind != object {
		return doubtInText(strings.ToLower(key), n.text())
	}
	for code := membersOf(n); ; { // such as {"Code": 2147483648, "Symbol": "Bad"}
		name, part, ok := code.next()
		if !ok {
			return d
		}
		if name = strings.ToLower(name); name == "code" || name == "symbol" || name == "value" || name == "name" {
			d = max(d, doubtInText("statuscode", part.text()))
		}
	}
}

func doubtInText(key, text string) doubt {
	n, isPlain := numberIn(text)
	switch text = strings.ToLower(text); {
	case strings.HasPrefix(text, "bad"), strings.HasPrefix(text, "uncertain"):
		return doubtsAll
	case strings.HasPrefix(text, "error"), text == "false" && key[0] == 'q':
		return doubtsValue
	case !isPlain || key == "q": // q may be reactive power
	case key == "qualitycode" && (n < lowestGoodQuality || n > highestGoodQuality):
		return doubtsAll
	case n >= uncertainStatus && key == "statuscode": // a lower one, even 0, is good for some and bad for others
		return doubtsAll
	case n >= uncertainStatus:
		return doubtsValue
	}
	return noDoubt
}

// spoil marks the readings of an object.
func (d doubt) spoil(readings []Reading) {
	for i := range readings {
		r := &readings[i]
		r.isBad = r.isBad || d >= doubtsValue && r.role == valueRole || d == doubtsAll && r.role != qualityRole && r.role != timeRole
	}
}
