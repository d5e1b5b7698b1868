// Package auth has the ways in which a client proves who it is: a password file, a certificate, a JSON Web Token,
// SCRAM, and a request to an HTTP service. A Chain combines those that a listener has into one access.Authenticator.
//
// Each authenticator of a chain accepts the client (an Identity), refuses it (access.ErrBadCredentials,
// access.ErrNotAuthorized), or returns ErrNotMine: then the next one is asked. Any other error means that it could not
// decide. Then the client is refused and no other is asked. So a back end that fails never admits a client, and never
// leaves its decision to a weaker authenticator.
//
// The users that the cluster stores have their authenticator in package users of cmd/shoal. It checks passwords with
// this package's Verifier, which also reads generated secrets and the hashes of other brokers (stored.go).
//
// Secrets are compared in constant time. They are not logged, and not kept in clear text longer than
// the CONNECT with which they came. Caches store only a digest with a key of this process. A right
// password of a password file is kept encrypted while it is the user's (proof.go).
//
// Each authenticator may be called from any goroutine, and has its own locks, which guard memory only. The only
// goroutine fetches the keys of tokens (jwks.go); JWT.Close waits for it.
package auth

import "errors"

// ErrNotMine means that a part of the chain does not know this client, or, with an Identity, only
// its Client Identifier.
var ErrNotMine = errors.New("the authenticator does not know this client")
