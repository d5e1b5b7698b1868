package target

import (
	"errors"

	"github.com/shoalmq/shoal/broker/lazyregexp"
)

var namePattern = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

// CheckConnectorName returns an error unless a connector may have this name. The name is part of a Client
// Identifier, and of identifiers in targets.
func CheckConnectorName(name string) error {
	if !namePattern.MatchString(name) {
		return errors.New("want 1 to 63 letters, digits, '.', '_' or '-', beginning with a letter or digit")
	}
	return nil
}
