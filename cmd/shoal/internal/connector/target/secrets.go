package target

import (
	"encoding/base64"
	"errors"
	"net/url"
	"strconv"
	"strings"
	"unicode"
)

const (
	// MinSecretBytes: a shorter secret is masked only where it is a whole word.
	MinSecretBytes = 4
	// pieceBytes is the length from which a part of a secret is masked too. Servers shorten and escape what they quote.
	pieceBytes = 8
)

// Secrets are removed from the words of a server, which may quote a login or a request.
type Secrets []string

// Password returns a password in the forms in which a server may quote it.
func Password(text string) Secrets {
	if text == "" {
		return nil
	}
	quoted := strconv.Quote(text)
	return Secrets{text, quoted[1 : len(quoted)-1], url.QueryEscape(text), base64.RawStdEncoding.EncodeToString([]byte(text))}
}

// Mask returns text with *** in place of the secrets.
func (all Secrets) Mask(text string) string {
	var masked strings.Builder
	maskedUntil := -1
	for i := range len(text) {
		if n := all.match(text, i); n > 0 {
			if i > maskedUntil {
				masked.WriteString("***")
			}
			maskedUntil = max(maskedUntil, i+n)
		} else if i >= maskedUntil {
			masked.WriteByte(text[i])
		}
	}
	return masked.String()
}

// match returns the length of the secret, or of the piece of one, that begins at text[i]; 0 for none.
func (all Secrets) match(text string, i int) (n int) {
	isInWord := func(i int) bool {
		return i >= 0 && i < len(text) && unicode.In(rune(text[i]), unicode.Letter, unicode.Digit)
	}
	for _, secret := range all {
		size := min(len(secret), pieceBytes)
		if i+size <= len(text) && strings.Contains(secret, text[i:i+size]) && (size >= MinSecretBytes || !isInWord(i-1) && !isInWord(i+size)) {
			n = max(n, size)
		}
	}
	return n
}

// masked is an error with another text.
type masked struct {
	error
	text string
}

func (m masked) Error() string { return m.text }
func (m masked) Unwrap() error { return m.error }

// MaskError masks the text and the quote of an error, which may be nil.
func (all Secrets) MaskError(err error) error {
	if err == nil {
		return nil
	}
	return all.MaskQuote(masked{err, all.Mask(err.Error())})
}

// MaskQuote is MaskError for an error whose text has only Shoal's own words.
func (all Secrets) MaskQuote(err error) error {
	if q, ok := errors.AsType[quoted](err); ok {
		return quoted{err, all.Mask(q.quote)}
	}
	return err
}
