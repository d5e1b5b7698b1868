package auth

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"unicode/utf8"

	"github.com/xdg-go/scram"
	"github.com/xdg-go/stringprep"

	"github.com/shoalmq/shoal/broker/access"
)

// scramMethod is the Authentication Method.
const scramMethod = "SCRAM-SHA-256"

// SCRAM is an access.EnhancedAuthenticator for the method SCRAM-SHA-256 (RFC 5802, RFC 7677).
// Client and server prove to each other that they know a password, or keys derived from it,
// without sending it. The users are the lines of a password file that have such a hash; the
// file may have other lines too. Load can read it again at any time.
//
// Channel binding is not supported: a client that demands it ("p=") is refused.
//
// Without the password nobody can find out which users exist. The exchange with an unknown
// user continues to its end and is refused there. Its salt is always the same, on all nodes
// whose files have the same first user. (Only that user could detect these salts, because
// they are derived from its key.)
type SCRAM struct {
	// Guesses may be set before the first login.
	Guesses GuessLimit

	path  string
	users atomic.Pointer[scramFile]
	nonce scram.NonceGeneratorFcn // nil for the library's generator; tests set their own
}

// scramFile is the contents of a file.
type scramFile struct {
	// users are by the name as SCRAM prepares it, which may differ from the one in the file.
	users map[string]*scramUser
	// model is the hash of the first user. Invented hashes of unknown users have the same
	// form, and are derived from secret.
	model  *scramHash
	secret []byte
	// fingerprint is set when it is first needed.
	fingerprint atomic.Pointer[access.Fingerprint]
}

// scramUser is a line of the file.
type scramUser struct {
	name string // as in the file
	*scramHash
}

var (
	_ access.Authenticator         = (*SCRAM)(nil)
	_ access.EnhancedAuthenticator = (*SCRAM)(nil)
)

// NewSCRAM returns a SCRAM without users; Load reads them.
func NewSCRAM(path string) *SCRAM {
	s := &SCRAM{path: path}
	s.users.Store(newSCRAMFile(nil))
	return s
}

// Load reads the file. After an error the old users stay in use.
func (s *SCRAM) Load() error {
	f, err := readPasswords(s.path)
	if err != nil {
		return err
	}
	s.users.Store(newSCRAMFile(f))
	return nil
}

// Has reports whether a client can log in as a user.
func (s *SCRAM) Has(user string) bool {
	name, _ := prepareName(user)
	u := s.users.Load().users[name]
	return u != nil && u.name == user
}

// Names visits the users of the file that have a hash for SCRAM, in no order.
func (s *SCRAM) Names(yield func(string) bool) {
	for _, u := range s.users.Load().users {
		if !yield(u.name) {
			return
		}
	}
}

// newSCRAMFile selects the users that have a hash for SCRAM.
func newSCRAMFile(f *passwordFile) *scramFile {
	s := &scramFile{users: make(map[string]*scramUser)}
	first := ""
	if f != nil {
		for name, e := range f.users {
			h, ok := e.hash.(*scramHash)
			if !ok {
				continue
			}
			s.add(&scramUser{name, h})
			if first == "" || name < first {
				first, s.model = name, h
			}
		}
	}
	if s.model == nil {
		s.model = &scramHash{scram.StoredCredentials{KeyFactors: scram.KeyFactors{Salt: string(newSalt()), Iters: scramIterations}}}
		s.secret = []byte(rand.Text())
		return s
	}
	s.secret = s.model.ServerKey // known only to that user and to those who can read the file
	return s
}

// add adds a user under its prepared name. If several users have the same prepared name, the one whose name in the file
// is already prepared wins, or else the first in alphabetical order.
func (f *scramFile) add(u *scramUser) {
	name, err := prepareName(u.name)
	if err != nil { // no client can send it
		return
	}
	if other := f.users[name]; other == nil || u.name == name || other.name != name && u.name < other.name {
		f.users[name] = u
	}
}

// credentials returns the keys of a user. For an unknown user it invents keys that no proof
// matches.
func (f *scramFile) credentials(name string) scram.StoredCredentials {
	derive := func(what string) []byte {
		m := hmac.New(sha256.New, f.secret)
		fmt.Fprintf(m, "shoal SCRAM %s of %s", what, name)
		return m.Sum(nil)
	}
	size := len(f.model.Salt)
	salt := slices.Concat(derive("salt"), derive("more salt"))[:size]
	stored, server := derive("stored key"), derive("server key") // also for a known user, so that both take the same time
	if h := f.users[name]; h != nil {
		return h.StoredCredentials
	}
	return scram.StoredCredentials{KeyFactors: scram.KeyFactors{Salt: string(salt), Iters: f.model.Iters}, StoredKey: stored, ServerKey: server}
}

// Authenticate is part of access.Authenticator, so that SCRAM can be in a Chain. It leaves
// every client to the next part.
func (s *SCRAM) Authenticate(context.Context, *access.Credentials) (*access.Identity, error) {
	return nil, ErrNotMine
}

// Begin is part of access.EnhancedAuthenticator.
func (s *SCRAM) Begin(_ context.Context, c *access.Credentials) (access.Exchange, error) {
	if c.Method != scramMethod {
		return nil, fmt.Errorf("%w: want %s", access.ErrUnknownMethod, scramMethod)
	}
	file := s.users.Load()
	x := &scramExchange{scram: s, credentials: c}
	server, err := scram.SHA256.NewServer(func(name string) (scram.StoredCredentials, error) {
		var err error
		if x.name, err = prepareName(name); err != nil {
			return scram.StoredCredentials{}, err
		}
		x.keys = file.credentials(x.name)
		return x.keys, nil
	})
	if err != nil {
		return nil, fmt.Errorf("begin SCRAM: %w", err)
	}
	if s.nonce != nil {
		server.WithNonceGenerator(s.nonce)
	}
	x.conversation = server.NewConversation()
	return x, nil
}

// prepareName returns a name prepared with SASLprep (RFC 5802 §5.1).
func prepareName(name string) (string, error) {
	name, err := stringprep.SASLprep.Prepare(name)
	if err != nil || name == "" || len(name) > access.MaxNameBytes {
		return "", errors.New("no user name")
	}
	return name, nil
}

// scramExchange is the state of one exchange.
type scramExchange struct {
	scram        *SCRAM
	credentials  *access.Credentials
	conversation *scram.ServerConversation
	asked        bool // the client was asked for its first message
	answered     bool // the first message was answered
	name         string
	keys         scram.StoredCredentials
}

// errSCRAM is the error for invalid messages. It helps an engineer, but reveals nothing about
// users.
var errSCRAM = fmt.Errorf("%w: the %s message is malformed, or asks for channel binding", access.ErrNotAuthorized, scramMethod)

// Step is part of access.Exchange.
func (x *scramExchange) Step(ctx context.Context, data []byte) (reply []byte, who *access.Identity, err error) {
	if len(data) == 0 && !x.asked && !x.answered { // the client has sent no data yet, so ask for it
		x.asked = true
		return nil, nil, nil
	}
	if len(data) > maxSCRAMBytes || !utf8.Valid(data) {
		return nil, nil, errSCRAM
	}
	response, err := x.conversation.Step(string(data))
	if x.answered {
		if err := x.countGuess(ctx, data, err == nil && x.conversation.Valid()); err != nil {
			return nil, nil, err
		}
	}
	switch {
	case err != nil && !x.answered:
		return nil, nil, errSCRAM
	case err != nil || x.answered && !x.conversation.Valid():
		return nil, nil, access.ErrBadCredentials
	case x.answered:
		who, err = x.identity()
		if err != nil {
			return nil, nil, err
		}
	default:
		x.answered = true
	}
	return []byte(response), who, nil
}

// countGuess counts the client's proof. Proofs differ in each exchange, so a key stands for the right password: otherwise many
// clients of one user could use up its guesses for a moment.
func (x *scramExchange) countGuess(ctx context.Context, proof []byte, isRight bool) error {
	g := Guess{User: x.name, Host: x.credentials.Peer.Host(), Client: x.credentials.ClientID, Password: proof, IsDecoy: true}
	if u := x.scram.users.Load().users[x.name]; u != nil {
		g.User, g.IsDecoy = u.name, false
	}
	if isRight {
		g.Password = x.keys.StoredKey
	}
	return x.scram.Guesses.try(ctx, g, func() bool { return isRight })
}

// identity returns the Identity after a correct proof. It checks the user again, because the
// file may have been read again meanwhile.
func (x *scramExchange) identity() (*access.Identity, error) {
	h := x.scram.users.Load().users[x.name]
	if h == nil || !hmac.Equal(h.StoredKey, x.keys.StoredKey) {
		return nil, access.ErrBadCredentials
	}
	if other := x.conversation.AuthzID(); other != "" && !x.isUser(other) {
		return nil, fmt.Errorf("%w to act as another user", access.ErrNotAuthorized)
	}
	if x.credentials.HasUsername && !x.isUser(x.credentials.Username) {
		if x.credentials.Proved != nil {
			return nil, fmt.Errorf("%w: re-authentication as another user of %s", access.ErrNotAuthorized, scramMethod)
		}
		return nil, fmt.Errorf("%w: the User Name differs from the user in the %s exchange", access.ErrNotAuthorized, scramMethod)
	}
	return &access.Identity{Username: h.name, By: scramMethod, Proof: &scramProof{x.scram, x.name, h.StoredKey}}, nil
}

// isUser reports whether a name is that of the exchange's user.
func (x *scramExchange) isUser(name string) bool {
	name, err := prepareName(name)
	return err == nil && name == x.name
}
