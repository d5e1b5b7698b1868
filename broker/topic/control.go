package topic

import "unicode/utf8"

// IsControl reports whether a character is a control character or a Unicode noncharacter. MQTT lets a receiver close
// the connection at these (MQTT 5 §1.5.4), and libmosquitto and Paho for Java do.
func IsControl(r rune) bool {
	return r < 0x20 || 0x7F <= r && r <= 0x9F || 0xFDD0 <= r && r <= 0xFDEF || r&0xFFFE == 0xFFFE
}

// FindControl returns the first character of a text for which IsControl holds.
func FindControl[T string | []byte](text T) (r rune, found bool) {
	for i := 0; i < len(text); {
		if text[i]-0x20 < 0x7F-0x20 { // printable ASCII
			i++
			continue
		}
		r, size := utf8.DecodeRuneInString(string(text[i:min(i+utf8.UTFMax, len(text))]))
		if IsControl(r) {
			return r, true
		}
		i += size
	}
	return 0, false
}

// HasControl reports whether FindControl finds a character.
func HasControl(text string) bool {
	_, found := FindControl(text)
	return found
}
