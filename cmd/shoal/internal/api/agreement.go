package api

import (
	"context"
	"fmt"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/agreement"
)

// Agreement compares the users, rules, tokens and limits of the nodes.
type Agreement interface {
	Compare(context.Context) agreement.Comparison
}

func differences(r *request) (agreement.Comparison, error) {
	if r.backend.Agreement == nil {
		return agreement.Comparison{Differences: []agreement.Difference{}, NotCompared: []agreement.Skipped{}}, nil
	}
	return r.backend.Agreement.Compare(r.Context()), nil
}

// FingerprintTokens returns the fingerprint of tokens, with their roles and names.
func FingerprintTokens(tokens []Token) access.Fingerprint {
	items := make([]string, len(tokens))
	for i, t := range tokens {
		items[i] = fmt.Sprintf("%s %q %q", t.Role, t.Name, t.secret)
	}
	return access.NewFingerprint(items)
}
