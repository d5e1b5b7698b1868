package access

import (
	"encoding/base64"
	"encoding/json"
	"strings"
)

// maxTokenHeaderBytes is more than the header of any token needs.
const maxTokenHeaderBytes = 16 << 10

// IsToken distinguishes a JWS in compact form (RFC 7515 §7.1) from a password or a name: it has
// three parts, and the first is a JSON object with an algorithm.
func IsToken(text string) bool {
	head, rest, ok := strings.Cut(text, ".")
	if !ok || strings.Count(rest, ".") != 1 || len(head) > maxTokenHeaderBytes {
		return false
	}
	raw, err := base64.RawURLEncoding.DecodeString(head)
	if err != nil {
		return false
	}
	var header struct {
		Alg *string `json:"alg"`
	}
	return json.Unmarshal(raw, &header) == nil && header.Alg != nil
}

// maxLoggedBytes is how many bytes of an untrusted text go into a log line.
const maxLoggedBytes = 200

// Logged shortens an untrusted text, so that nobody can fill the log with it.
func Logged(text string) string {
	if len(text) > maxLoggedBytes {
		return strings.ToValidUTF8(text[:maxLoggedBytes], "") + "…"
	}
	return text
}

// LoggedName returns a User Name of CONNECT in a form that is safe to log. Clients can send a
// token as User Name, and a token is a secret.
func LoggedName(user string) string {
	if IsToken(user) {
		return "(a token)"
	}
	return Logged(user)
}
