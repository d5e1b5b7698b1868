package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	textunicode "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

const (
	byteOrderMark = "\ufeff"
	// ctrlZ is what the command copy of Windows appends to files that it joins.
	ctrlZ = "\x1a"
)

// ErrNotUTF8 is the error for a line in another encoding. Nothing tells which one, and a wrong guess would change names and topics.
var ErrNotUTF8 = errors.New(`is not UTF-8: save the file as UTF-8 (in Excel as "CSV UTF-8"), or convert it with iconv -f ITS_ENCODING -t UTF-8`)

// Decode returns the contents of a text file as UTF-8:
//
//   - The file is UTF-8, or what its byte order mark says. Other bytes are an error, except in a line that begins with #.
//   - Byte order marks are removed, also those that joining files has left in the middle, and so is
//     a Ctrl-Z at the end.
//   - CRLF and CR become LF.
//   - No-break spaces at the beginning of a line, which web pages use to indent, become spaces.
//
// Documents of word processors, archives and other binary data are refused. Errors do not quote
// the file, which may have secrets. Decode does not change data.
func Decode(data []byte) ([]byte, error) { return decode(data, unlessComment) }

// DecodeCommented is Decode for formats in which a comment may also end a line, as in YAML. Other bytes
// after " #" become U+FFFD, which the parser must refuse if they turn out to be no comment.
func DecodeCommented(data []byte) ([]byte, error) { return decode(data, beforeComment) }

// decode calls content for the part of a line that is no comment.
func decode(data []byte, content func(line []byte) []byte) (out []byte, err error) {
	isDamaged := func(text []byte) bool { return !utf8.Valid(text) }
	if e := markedEncoding(data); e != nil {
		if data, err = e.NewDecoder().Bytes(bytes.TrimSuffix(data, []byte(ctrlZ)[:len(data)%2])); err != nil {
			return nil, err
		}
		isDamaged = func(text []byte) bool { return bytes.ContainsRune(text, utf8.RuneError) } // the decoder's mark
	}
	if err := checkFormat(data); err != nil {
		return nil, err
	}
	if before, found := bytes.CutSuffix(bytes.TrimRight(data, "\r\n"), []byte(ctrlZ)); found {
		data = bytes.TrimRight(before, ctrlZ)
	}
	out = make([]byte, 0, len(data))
	n := 0
	for line := range bytes.Lines(withLF(data)) {
		n++
		line = cleanLine(line)
		if err := checkControls(line); err != nil {
			return nil, fmt.Errorf("line %d: %w", n, err)
		}
		if isDamaged(content(line)) {
			return nil, fmt.Errorf("line %d: %w", n, ErrNotUTF8)
		}
		out = append(out, line...)
	}
	return bytes.ToValidUTF8(out, []byte(string(utf8.RuneError))), nil
}

// markedEncoding returns the encoding that a byte order mark names, nil for UTF-8.
func markedEncoding(data []byte) encoding.Encoding {
	has := func(mark string) bool { return bytes.HasPrefix(data, []byte(mark)) }
	switch {
	case has("\xff\xfe\x00\x00"), has("\x00\x00\xfe\xff"):
		return utf32.UTF32(utf32.BigEndian, utf32.ExpectBOM)
	case has("\xff\xfe"), has("\xfe\xff"):
		return textunicode.UTF16(textunicode.BigEndian, textunicode.ExpectBOM)
	}
	return nil
}

// withLF ends all lines with LF. CR CR LF, the result of converting a file twice, is one end.
func withLF(data []byte) []byte {
	if bytes.IndexByte(data, '\r') < 0 {
		return data
	}
	for _, end := range []string{"\r\r\n", "\r\n", "\r"} {
		data = bytes.ReplaceAll(data, []byte(end), []byte("\n"))
	}
	return data
}

func cleanLine(line []byte) []byte {
	if !bytes.ContainsFunc(line, func(r rune) bool { return r >= utf8.RuneSelf }) {
		return line
	}
	line = bytes.ReplaceAll(line, []byte(byteOrderMark), nil)
	text := bytes.TrimLeftFunc(line, func(r rune) bool { return r == '\t' || unicode.Is(unicode.Zs, r) })
	indent := bytes.Map(func(r rune) rune { return min(r, ' ') }, line[:len(line)-len(text)]) // tabs stay
	return append(indent, text...)
}

// unlessComment returns nothing of a line that begins with #.
func unlessComment(line []byte) []byte {
	if bytes.HasPrefix(bytes.TrimLeft(line, " \t"), []byte("#")) {
		return nil
	}
	return line
}

// beforeComment cuts a line at a # that begins it or follows a blank.
func beforeComment(line []byte) []byte {
	for i, b := range line {
		if b == '#' && (i == 0 || line[i-1] == ' ' || line[i-1] == '\t') {
			return line[:i]
		}
	}
	return line
}

var errZeroByte = errors.New("has a zero byte: the file is binary or damaged, or it has UTF-16 without a byte order mark, as after >> in PowerShell; save it as plain text in UTF-8")

func checkControls(line []byte) error {
	if bytes.IndexByte(line, 0) >= 0 {
		return errZeroByte
	}
	for _, b := range beforeComment(line) {
		if b < '\t' || b > '\r' && b < ' ' {
			return fmt.Errorf("has the control character Ctrl-%c (0x%02x): remove it, or see whether this is the right file", b+'@', b)
		}
	}
	return nil
}

// isBinary reports whether the beginning of a file shows that Decode will refuse it.
func isBinary(head []byte) bool {
	return markedEncoding(head) == nil && bytes.IndexByte(head, 0) >= 0
}

// wrongFormats are file types that people save or download by mistake, identified by their first bytes.
var wrongFormats = []struct{ begins, is string }{
	{`{\rtf`, "is Rich Text (RTF): save it as plain text (in TextEdit: Format, Make Plain Text)"},
	{"PK\x03\x04", "is a ZIP archive or an office document: want plain text"},
	{"\xd0\xcf\x11\xe0", "is an office document: save it as plain text"},
	{"%PDF-", "is a PDF document: want plain text"},
	{"\x1f\x8b", "is compressed with gzip: unpack it"},
	{"<!doctype html", "is a web page (HTML): download the raw file"},
	{"<!DOCTYPE html", "is a web page (HTML): download the raw file"},
	{"<html", "is a web page (HTML): download the raw file"},
	{"version https://git-lfs.", "is a pointer of Git LFS: fetch the file with git lfs pull"},
	{"$ANSIBLE_VAULT;", "is encrypted with Ansible Vault: decrypt it"},
}

func checkFormat(data []byte) error {
	data = bytes.TrimLeft(bytes.TrimPrefix(data, []byte(byteOrderMark)), " \r\n")
	for _, f := range wrongFormats {
		if bytes.HasPrefix(data, []byte(f.begins)) {
			return errors.New(f.is)
		}
	}
	return nil
}
