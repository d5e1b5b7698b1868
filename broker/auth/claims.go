package auth

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/shoalmq/shoal/broker/access"
)

// claim returns a claim by its name, or by its path through nested objects, separated by
// dots.
func claim(claims map[string]any, name string) any {
	if v, ok := claims[name]; ok {
		return v
	}
	head, rest, ok := strings.Cut(name, ".")
	if !ok {
		return nil
	}
	inner, _ := claims[head].(map[string]any)
	return claim(inner, rest)
}

// asString returns a value as text, if it is a string, boolean or number. It refuses numbers from
// 2^53 on: JSON numbers are read as floating point, where several of these have the same
// value, so two user names could become one.
func asString(v any) (string, bool) {
	switch v := v.(type) {
	case string:
		return v, true
	case bool:
		return strconv.FormatBool(v), true
	case float64:
		if math.Abs(v) >= 1<<53 {
			return "", false
		}
		return strconv.FormatFloat(v, 'f', -1, 64), true
	}
	return "", false
}

// asStrings returns a list of texts. A single value becomes a list of one, and nil an empty list.
func asStrings(v any) ([]string, bool) {
	if v == nil {
		return nil, true
	}
	if s, ok := asString(v); ok {
		return []string{s}, true
	}
	list, ok := v.([]any)
	if !ok {
		return nil, false
	}
	words := make([]string, len(list))
	for i := range list {
		if words[i], ok = asString(list[i]); !ok {
			return nil, false
		}
	}
	return words, true
}

// isScope reports whether a claim has OAuth scopes, which one string separates by spaces
// (RFC 8693 §4.2).
func isScope(name string) bool {
	name = name[strings.LastIndexAny(name, "./")+1:]
	return name == "scope" || name == "scp" || name == "scopes"
}

// claimValues returns the values of a claim that may have several.
func claimValues(claims map[string]any, name string) ([]string, bool) {
	v := claim(claims, name)
	if s, ok := v.(string); ok && isScope(name) {
		return splitScopes(s), true
	}
	return asStrings(v)
}

func splitScopes(s string) []string {
	return strings.FieldsFunc(s, func(r rune) bool { return r == ' ' })
}

// claimMatches reports whether a claim is equal to want, or is a list that contains want. For a scope
// claim, want may name several scopes, and all must be there. names fills in the placeholders of
// want.
func claimMatches(claims map[string]any, name, want string, names *strings.Replacer) bool {
	have, ok := claimValues(claims, name)
	wanted := []string{want}
	if isScope(name) {
		wanted = splitScopes(want) // split first: the client's names may contain spaces
	}
	return ok && len(wanted) > 0 && !slices.ContainsFunc(wanted, func(w string) bool { return !slices.Contains(have, names.Replace(w)) })
}

// textClaims returns the claims that rules can use. It returns an error if there are too many: without some of them, a
// rule that denies something would not apply.
func textClaims(claims map[string]any) (map[string]string, error) {
	found := make(map[string]string, min(len(claims), maxClaims))
	for name, v := range claims {
		if s, ok := asString(v); ok && len(s) <= access.MaxNameBytes {
			found[name] = s
		}
	}
	if len(found) > maxClaims {
		return nil, fmt.Errorf("%w: the token has more than %d claims", access.ErrNotAuthorized, maxClaims)
	}
	return found, nil
}

// validateNames refuses names that are not allowed in MQTT ([MQTT-1.5.4-2]), much too long, or too many.
func validateNames(who *access.Identity) error {
	if len(who.Groups) > maxGroups {
		return fmt.Errorf("%w: the user is in %d groups: want at most %d", access.ErrNotAuthorized, len(who.Groups), maxGroups)
	}
	for _, name := range append([]string{who.Username, who.ClientID}, who.Groups...) {
		switch {
		case len(name) > access.MaxNameBytes:
			return fmt.Errorf("%w: a name is longer than %d bytes", access.ErrNotAuthorized, access.MaxNameBytes)
		case !utf8.ValidString(name) || strings.ContainsRune(name, 0):
			return errors.Join(access.ErrNotAuthorized, errors.New("a name is not valid UTF-8 without U+0000"))
		}
	}
	return nil
}
