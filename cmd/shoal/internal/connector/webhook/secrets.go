package webhook

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// excerptBytes is how much of an answer is searched, and excerptRunes how much of it is shown.
const excerptBytes, excerptRunes = 2048, 300

// publicParameters are those of InfluxDB whose values help to understand its errors.
var publicParameters = []string{"db", "rp", "org", "bucket", "precision"}

func secretsOf(u *url.URL, isPathSecret bool, headers http.Header) (all target.Secrets) {
	for name, values := range headers {
		if name != "Content-Type" {
			for _, v := range values {
				all = append(all, v, v[strings.LastIndexByte(v, ' ')+1:]) // also without "Bearer"
			}
		}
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
	all = slices.DeleteFunc(all, func(s string) bool { return len(s) < target.MinSecretBytes }) // they would only garble the answer
	inURL, _ := u.User.Password()
	user, inHeader, _ := (&http.Request{Header: headers}).BasicAuth()
	// A user without a password is a token.
	return slices.Concat(all, target.Password(cmp.Or(inURL, u.User.Username())), target.Password(cmp.Or(inHeader, user)), target.Password(u.Query().Get("p")))
}

// excerpt returns the beginning of an answer as one line without secrets.
func excerpt(answer string, secrets target.Secrets) string {
	text := secrets.Mask(answer[:min(len(answer), excerptBytes)])
	return fmt.Sprintf("%.*s", excerptRunes, strings.Join(strings.Fields(strings.ToValidUTF8(text, "?")), " "))
}
