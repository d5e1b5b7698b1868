// Package auth authenticates clients with a chain of access.Authenticators. Each of them
// handles one kind of proof.
//
// A part of the chain accepts the client (an Identity), refuses it (access.ErrBadCredentials,
// access.ErrNotAuthorized), or returns ErrNotMine: then the next part is asked. Any other
// error means that the part could not decide. Then the client is refused and no other part is
// asked. So a back end that fails never admits a client, and never leaves its decision to a
// weaker part.
//
// The cluster's users are no part of this package. Their part of the chain checks passwords with a
// Verifier, which also reads generated secrets and the hashes of other brokers (stored.go).
//
// Secrets are compared in constant time. They are not logged, and not kept in clear text longer than
// the CONNECT with which they came. Caches store only a digest with a key of this process. A right
// password of a password file is kept encrypted while it is the user's (proof.go).
//
// Each part may be called from any goroutine, and has its own locks, which guard memory only. The only
// goroutine fetches the keys of tokens (jwks.go); JWT.Close waits for it.
package auth

import "errors"

// ErrNotMine means that a part of the chain does not know this client, or, with an Identity, only
// its Client Identifier.
var ErrNotMine = errors.New("the authenticator does not know this client")
