package api

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/shoalmq/shoal/storage/durable"
)

// LocalAccounts keeps the other accounts of this machine out of an API that has no token file. Root and the node's own
// account can read the data directory anyway. Others need the token that lies there. Safe for concurrent use.
type LocalAccounts struct {
	// IsOwn reports whether root or the node's account has made a connection.
	IsOwn func(net.Conn) (bool, error)
	// TokenFile is in the data directory. PrintToken is a command that prints it.
	TokenFile, PrintToken string

	tokens atomic.Pointer[[]Token]
}

// OpenToken reads the token, and creates it first if need be. Until then, only IsOwn admits a request.
func (a *LocalAccounts) OpenToken() error {
	tokens, err := ReadTokens(a.TokenFile)
	if errors.Is(err, fs.ErrNotExist) {
		if err = durable.ReplaceFile(os.OpenFile, a.TokenFile, []byte(rand.Text()+"\n")); err == nil {
			tokens, err = ReadTokens(a.TokenFile)
		}
	}
	if err == nil {
		a.tokens.Store(&tokens)
	}
	return err
}

// isOwnKey is the key of a connection's func() (bool, error) in its context.
type isOwnKey struct{}

// withAccount is part of http.Server.ConnContext. a may be nil.
func (a *LocalAccounts) withAccount(ctx context.Context, c net.Conn) context.Context {
	if a == nil {
		return ctx
	}
	return context.WithValue(ctx, isOwnKey{}, sync.OnceValues(func() (bool, error) { return a.IsOwn(c) }))
}

// identify is guard.identify for a request over loopback.
func (a *LocalAccounts) identify(r *http.Request) (by Token, why string, status int) {
	isOwn, err := r.Context().Value(isOwnKey{}).(func() (bool, error))()
	if isOwn {
		return loopbackToken, "", http.StatusOK
	}
	given, bearer := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	if tokens := a.tokens.Load(); bearer && tokens != nil {
		if by, err = findToken(*tokens, given); err != nil {
			return by, err.Error(), http.StatusUnauthorized
		}
		by.Name = "api-token"
		return by, "", http.StatusOK
	}
	why = "this node has logins, so only root and the node's own account may use its API without a token"
	if err != nil {
		why = "this node has logins, and cannot tell which account is asking (" + err.Error() + ")"
	}
	return by, fmt.Sprintf("no token: %s. In the node's container, or as root on its machine, `%s` prints one", why, a.PrintToken), http.StatusUnauthorized
}
