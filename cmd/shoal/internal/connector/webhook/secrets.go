package webhook

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

const (
	// minSecretBytes: to mask shorter values would only garble the answer.
	minSecretBytes = 4
	// pieceBytes is the length from which a part of a secret is masked too. Servers shorten and escape what they quote.
	pieceBytes = 8
	// excerptBytes is how much of an answer is searched, and excerptRunes how much of it is shown.
	excerptBytes, excerptRunes = 2048, 300
)

// secrets are removed from answers, because servers quote requests in their errors.
type secrets []string

// publicParameters are those of InfluxDB whose values help to understand its errors.
var publicParameters = []string{"db", "rp", "org", "bucket", "precision"}

func secretsOf(u *url.URL, isPathSecret bool, headers http.Header) (all secrets) {
	for name, values := range headers {
		if name != "Content-Type" {
			for _, v := range values {
				all = append(all, v, v[strings.LastIndexByte(v, ' ')+1:]) // also without "Bearer"
			}
		}
	}
	password, _ := u.User.Password()
	if all = append(all, password); password == "" {
		all = append(all, u.User.Username()) // it is a token
	}
	for parameter := range strings.SplitSeq(u.RawQuery, "&") {
		if name, _, _ := strings.Cut(parameter, "="); !slices.Contains(publicParameters, name) {
			value := strings.TrimPrefix(parameter, name+"=")
			plain, _ := url.QueryUnescape(value)
			all = append(all, value, plain)
		}
	}
	if isPathSecret {
		all = append(all, u.Path, u.EscapedPath())
	}
	return slices.DeleteFunc(all, func(s string) bool { return len(s) < minSecretBytes })
}

// excerpt returns the beginning of an answer as one line without secrets.
func (all secrets) excerpt(answer string) string {
	var text strings.Builder
	maskedUntil := -1
	for i := range min(len(answer), excerptBytes) {
		if n := all.match(answer[i:]); n > 0 {
			if i > maskedUntil {
				text.WriteString("***")
			}
			maskedUntil = max(maskedUntil, i+n)
		} else if i >= maskedUntil {
			text.WriteByte(answer[i])
		}
	}
	return fmt.Sprintf("%.*s", excerptRunes, strings.Join(strings.Fields(strings.ToValidUTF8(text.String(), "?")), " "))
}

// match returns the length of the secret, or of the piece of one, with which text begins; 0 for none.
func (all secrets) match(text string) (n int) {
	for _, secret := range all {
		if size := min(len(secret), pieceBytes); len(text) >= size && strings.Contains(secret, text[:size]) {
			n = max(n, size)
		}
	}
	return n
}
