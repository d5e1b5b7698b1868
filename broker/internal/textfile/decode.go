package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
)

const (
	byteOrderMark = "\ufeff"
	// misreadMark is a byte order mark that an editor has read as Windows-1252, and saved as UTF-8.
	misreadMark = "\u00ef\u00bb\u00bf"
	// ctrlZ is what the command copy of Windows appends to files that it joins.
	ctrlZ = "\x1a"
)

// Decode returns the contents of a text file as UTF-8:
//
//   - UTF-16 and UTF-32 are converted, with or without a byte order mark.
//   - Byte order marks are removed, also those that joining files has left in the middle, and so is
//     a Ctrl-Z at the end.
//   - CRLF and CR become LF.
//   - Bytes that are not UTF-8 are read as Windows-1252, which includes Latin-1. GuessedLine tells
//     whether that matters.
//   - No-break spaces at the beginning of a line, which web pages use to indent, become spaces.
//
// Documents of word processors, archives and other binary data are refused. Errors do not quote
// the file, which may have secrets. Decode does not change data.
func Decode(data []byte) ([]byte, error) {
	if e, isWide := detectWide(data); isWide {
		var err error
		if data, err = e.decode(data); err != nil {
			return nil, err
		}
	}
	if err := checkFormat(data); err != nil {
		return nil, err
	}
	if before, found := bytes.CutSuffix(bytes.TrimRight(data, "\r\n"), []byte(ctrlZ)); found {
		data = bytes.TrimRight(before, ctrlZ)
	}
	out := make([]byte, 0, len(data))
	n := 0
	for line := range bytes.Lines(withLF(data)) {
		n++
		line = cleanLine(line)
		if err := checkControls(line); err != nil {
			return nil, fmt.Errorf("line %d: %w", n, err)
		}
		out = append(out, line...)
	}
	return out, nil
}

// GuessedLine returns the number of the first line that has bytes that are not UTF-8 outside a
// comment, or 0. Decode reads them as Windows-1252, which is wrong for Cyrillic, for example.
func GuessedLine(data []byte) int {
	if _, isWide := detectWide(data); isWide {
		return 0
	}
	n := 0
	for line := range bytes.Lines(withLF(data)) {
		n++
		if !utf8.Valid(beforeComment(line)) {
			return n
		}
	}
	return 0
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
	line = bytes.TrimPrefix(bytes.ReplaceAll(line, []byte(byteOrderMark), nil), []byte(misreadMark))
	out := make([]byte, 0, len(line))
	isIndent := true
	for len(line) > 0 {
		r, size := utf8.DecodeRune(line)
		if r == utf8.RuneError && size == 1 {
			r = charmap.Windows1252.DecodeByte(line[0])
		}
		if isIndent = isIndent && (r == '\t' || unicode.Is(unicode.Zs, r)); isIndent && r != '\t' {
			r = ' '
		}
		out, line = utf8.AppendRune(out, r), line[size:]
	}
	return out
}

// beforeComment cuts a line at a # that begins it or follows a blank.
func beforeComment(line []byte) []byte {
	line = bytes.TrimPrefix(line, []byte(byteOrderMark))
	for i, b := range line {
		if b == '#' && (i == 0 || line[i-1] == ' ' || line[i-1] == '\t') {
			return line[:i]
		}
	}
	return line
}

var errZeroByte = errors.New("has a zero byte: the file is binary or damaged, or a part of it is UTF-16, as after >> in PowerShell; save it as plain text in UTF-8")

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
	_, isWide := detectWide(head)
	return !isWide && bytes.IndexByte(head, 0) >= 0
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
