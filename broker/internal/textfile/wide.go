package textfile

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"unicode/utf16"
	"unicode/utf8"
)

// wideEncoding is an encoding with several bytes for each character. It is decoded here because the
// decoders of x/text replace what is damaged, and do not report it.
type wideEncoding struct {
	name  string
	size  int
	order binary.ByteOrder
}

// UTF-32 is first: its byte order mark begins like that of UTF-16.
var wideEncodings = []wideEncoding{
	{"UTF-32", 4, binary.LittleEndian}, {"UTF-32", 4, binary.BigEndian},
	{"UTF-16", 2, binary.LittleEndian}, {"UTF-16", 2, binary.BigEndian},
}

func (e wideEncoding) unit(data []byte) rune {
	if e.size == 2 {
		return rune(e.order.Uint16(data))
	}
	return rune(e.order.Uint32(data))
}

// detectWide finds the encoding by its byte order mark, or else by the first character: all our
// files begin with ASCII.
func detectWide(data []byte) (wideEncoding, bool) {
	for _, e := range wideEncodings {
		if len(data) < e.size {
			continue
		}
		if r := e.unit(data); r == 0xfeff || isPrintableASCII(r) {
			return e, true
		}
	}
	return wideEncoding{}, false
}

func isPrintableASCII(r rune) bool {
	return r >= ' ' && r <= '~' || r == '\t' || r == '\n' || r == '\r'
}

func (e wideEncoding) decode(data []byte) ([]byte, error) {
	if len(data)%e.size == 1 {
		data = bytes.TrimSuffix(data, []byte(ctrlZ))
	}
	out := make([]byte, 0, len(data)/e.size)
	damaged := func() error {
		return fmt.Errorf("line %d: the file begins as %s, but is cut off or goes on in another encoding; save it as plain text in UTF-8",
			bytes.Count(withLF(out), []byte("\n"))+1, e.name)
	}
	for startsLine := true; len(data) > 0; data = data[e.size:] {
		if len(data) < e.size || startsLine && isNarrowLine(data) {
			return nil, damaged()
		}
		r := e.unit(data)
		if e.size == 2 && utf16.IsSurrogate(r) && len(data) >= 4 {
			data = data[2:]
			if r = utf16.DecodeRune(r, e.unit(data)); r == utf8.RuneError {
				return nil, damaged()
			}
		}
		if !utf8.ValidRune(r) || r == 0xfffe { // a byte order mark of the other order
			return nil, damaged()
		}
		out, startsLine = utf8.AppendRune(out, r), r == '\n' || r == '\r'
	}
	if isNarrowTail(out, e) {
		return nil, damaged()
	}
	return out, nil
}

// isNarrowLine reports whether data begins with a line in ASCII, as echo >> appends it. As UTF-16
// it would be Chinese, and the line would be lost without an error.
func isNarrowLine(data []byte) bool {
	const enough = 8
	head := data[:min(len(data), enough)]
	return len(head) == enough && !bytes.ContainsFunc(head, func(r rune) bool { return !isPrintableASCII(r) })
}

// isNarrowTail reports whether the text ends with the two bytes of an ASCII character and LF: a
// line was appended to a file whose last line had no end.
func isNarrowTail(text []byte, e wideEncoding) bool {
	last, _ := utf8.DecodeLastRune(text)
	if e.size != 2 || last > 0xffff {
		return false
	}
	var pair [2]byte
	e.order.PutUint16(pair[:], uint16(last))
	return isPrintableASCII(rune(pair[0])) && pair[1] == '\n'
}
