package access

import (
	"context"
	"errors"
	"fmt"

	"github.com/shoalmq/shoal/broker/packet"
)

// Authenticator decides who may connect. It is called from a goroutine of the connection, may
// block, and must be safe for concurrent use. A client is admitted only if the error is nil,
// so an Authenticator must return every failure as an error.
type Authenticator interface {
	// Authenticate returns who the client is; a nil Identity stands for the User Name
	// of CONNECT and nothing else. It returns ErrBadCredentials or ErrNotAuthorized,
	// possibly wrapped, if the client may not connect. Any other error refuses the
	// client too (0x88) and is logged. c is valid during the call; ctx ends with the
	// connection. An Identity beside ErrNotAuthorized says that the client has proved
	// who it is, and is refused all the same.
	Authenticate(ctx context.Context, c *Credentials) (*Identity, error)
}

// EnhancedAuthenticator provides methods of enhanced authentication (MQTT 5 §4.12). It is
// safe for concurrent use.
type EnhancedAuthenticator interface {
	// Begin starts an exchange with the method c.Method. It returns ErrUnknownMethod,
	// possibly wrapped, if there is no such method (0x8C, [MQTT-4.12.0-1]). c stays valid
	// until the exchange ends.
	Begin(ctx context.Context, c *Credentials) (Exchange, error)
}

// Exchange is one client's challenge and response with a method of enhanced authentication, such as SCRAM. The broker calls
// Step for each packet of the client, one call after the other.
type Exchange interface {
	// Step gets the Authentication Data of CONNECT or AUTH, nil for none, and returns the
	// server's data. If it returns an Identity, the exchange has succeeded, and reply is sent
	// with CONNACK or AUTH 0x00; otherwise reply is sent with AUTH 0x18. It returns the same
	// errors as Authenticate.
	Step(ctx context.Context, data []byte) (reply []byte, who *Identity, err error)
}

// Credentials are what a CONNECT says about its sender, and what the server knows about the
// connection.
type Credentials struct {
	// ClientID is never empty; Assigned says that the server assigned it.
	ClientID string
	Assigned bool
	Version  packet.Version
	// HasUsername distinguishes an empty User Name from none.
	HasUsername bool
	Username    string
	HasPassword bool
	Password    []byte
	// Method is the Authentication Method, empty for none.
	Method string
	// Proved is the client's present identity if it re-authenticates; nil at CONNECT.
	Proved *Identity
	Peer   *Peer
	// GaveUp reports whether the client no longer waits for an answer. The connection is closed then, so the client
	// learns nothing of the result. It is for the moment before slow work begins, and may be nil.
	GaveUp func() bool
}

var (
	// ErrBadCredentials: CONNACK 0x86 (3.1.1: 0x04).
	ErrBadCredentials = errors.New("bad user name or password")
	// ErrNotAuthorized: CONNACK 0x87 (3.1.1: 0x05).
	ErrNotAuthorized = errors.New("not authorized")
	// ErrAnonymous is an ErrNotAuthorized for a client that has sent nothing that is checked here. An
	// Identity that comes with it has only a Client Identifier. It holds if anonymous clients may connect.
	ErrAnonymous = fmt.Errorf("%w: the client has no user name, password or certificate that this listener checks", ErrNotAuthorized)
	// ErrClientIDReserved: CONNACK 0x85 (3.1.1: 0x02).
	ErrClientIDReserved = errors.New("the Client Identifier is reserved for another user")
	// ErrBanned: CONNACK 0x8A (3.1.1: 0x05).
	ErrBanned = errors.New("banned")
	// ErrTooManyGuesses: CONNACK 0x89 (3.1.1: 0x03). The password was not checked, because others have sent wrong ones
	// for the user. So it is no failed login of this client.
	ErrTooManyGuesses = errors.New("too many wrong passwords for this user")
	// ErrUnknownMethod: CONNACK 0x8C.
	ErrUnknownMethod = errors.New("unknown authentication method")
)

// ReasonCode returns the Reason Code for an error of an Authenticator or Authorizer. Errors
// other than those above give 0x88.
func ReasonCode(err error) packet.Code {
	switch {
	case errors.Is(err, ErrBadCredentials):
		return packet.CodeBadUserNameOrPassword
	case errors.Is(err, ErrNotAuthorized):
		return packet.CodeNotAuthorized
	case errors.Is(err, ErrClientIDReserved):
		return packet.CodeClientIdentifierNotValid
	case errors.Is(err, ErrBanned):
		return packet.CodeBanned
	case errors.Is(err, ErrTooManyGuesses):
		return packet.CodeServerBusy
	case errors.Is(err, ErrUnknownMethod):
		return packet.CodeBadAuthenticationMethod
	}
	return packet.CodeServerUnavailable
}
