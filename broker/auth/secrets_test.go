package auth

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/acl"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestJWTKeysFromFileAndURL: keys from a file do not hide those from the URL, as while an issuer
// changes from one to the other. Nor does a URL that fails keep out who has a key in a file.
func TestJWTKeysFromFileAndURL(t *testing.T) {
	issuer := newBackend(t)
	later := issuerKeys()[jose.ES256]
	first, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	issuer.behave(say(200, "application/json", keySet(t, jose.JSONWebKey{Key: later.Public(), KeyID: "later"})))
	now := &clock{at: today}
	j := newTestJWT(t, func(c *JWTConfig) {
		c.Algorithms, c.Now = []string{"ES256"}, now.now
		c.Keys = KeysConfig{KeyFiles: []string{writeFile(t, "first", publicPEM(t, first.Public()))}, JWKSURL: issuer.URL}
	})
	claims := map[string]any{"sub": "d", "exp": in(time.Hour)}
	fromFile := sign(t, jose.ES256, first, claims, nil)
	fromURL := sign(t, jose.ES256, later, claims, map[string]any{"kid": "later"})
	for what, token := range map[string]string{"file": fromFile, "URL": fromURL} {
		if _, err := j.Authenticate(context.Background(), bring(token)); err != nil {
			t.Errorf("a token by the key of the %s: %v", what, err)
		}
	}
	if _, err := j.Authenticate(context.Background(), bring(fromURL[:len(fromURL)-8]+"AAAAAAAA")); !errors.Is(err, access.ErrBadCredentials) {
		t.Errorf("a forged token: %v", err)
	}
	issuer.behave(misbehaviours["500"])
	now.advance(25 * time.Hour)
	late := sign(t, jose.ES256, first, map[string]any{"sub": "d", "exp": in(30 * time.Hour)}, nil)
	if _, err := j.Authenticate(context.Background(), bring(late)); err != nil {
		t.Errorf("the URL fails, and the key is in the file: %v", err)
	}
}

// TestTokenAsUserNameIsNotLogged: a client sends its token as User Name (from: username). The token
// is good, and the client is refused for another reason. The log must not have the token.
func TestTokenAsUserNameIsNotLogged(t *testing.T) {
	key := issuerKeys()[jose.ES256]
	token := sign(t, jose.ES256, key, map[string]any{"sub": "d", "device": "c", "exp": in(time.Hour)}, nil)
	for name, client := range map[string]string{"refused by the part": "other", "refused by the rules": "c"} {
		var said strings.Builder
		t.Run(name, func(t *testing.T) {
			log := slog.New(slog.NewTextHandler(&said, nil))
			j := newTestJWT(t, func(c *JWTConfig) {
				c.Algorithms, c.FromUsername, c.ClientIDClaim = []string{"ES256"}, true, "device"
				c.Keys = KeysConfig{KeyFiles: []string{writeFile(t, "key", publicPEM(t, key.Public()))}}
			})
			rules := acl.NewSet(writeFile(t, "rules", "default: allow\nrules:\n- deny: [connect]\n"), acl.ParseYAML, log)
			if err := rules.Load(); err != nil {
				t.Fatal(err)
			}
			addr := serve(t, func(c *broker.Config) { c.Log, c.Authenticator, c.Authorizer = log, Chain{j}, rules })
			ack := mqtttest.DialTest(t, addr, packet.V5).TryConnect(mqtttest.ID(client), func(p *packet.Connect) {
				p.HasUsername, p.Username = true, token
			})
			if ack.Code != packet.CodeNotAuthorized {
				t.Errorf("CONNACK %s", ack.Code)
			}
		})
		if !strings.Contains(said.String(), "refused") || strings.Contains(said.String(), token) {
			t.Errorf("%s: the log has the token, or nothing:\n%s", name, &said)
		}
	}
}

// TestQueryOfURLIsNotLogged: the query of a back end's URL may be a secret, so errors, which are
// logged, do not have it.
func TestQueryOfURLIsNotLogged(t *testing.T) {
	var said strings.Builder
	url := "http://127.0.0.1:1/mqtt?key=hush"
	b := newTestCallback(t, CallbackConfig{URL: url})
	_, err := b.Authenticate(context.Background(), bring("x"))
	if err == nil || strings.Contains(err.Error(), "hush") {
		t.Errorf("callback: %v", err)
	}
	j := newTestJWT(t, func(c *JWTConfig) {
		c.Log, c.Algorithms, c.Keys = slog.New(slog.NewTextHandler(&said, nil)), []string{"ES256"}, KeysConfig{JWKSURL: url}
	})
	token := sign(t, jose.ES256, issuerKeys()[jose.ES256], map[string]any{"sub": "d"}, nil)
	_, err = j.Authenticate(context.Background(), bring(token))
	if err == nil || strings.Contains(err.Error()+said.String(), "hush") {
		t.Errorf("keys: %v\n%s", err, &said)
	}
}

// TestCallbackOfOneAddress: hundreds of logins from one address do not make others wait for a slow
// back end.
func TestCallbackOfOneAddress(t *testing.T) {
	const tries = 10 * maxCallbacks
	server := newBackend(t)
	next := make(chan struct{})
	server.behave(func(w http.ResponseWriter, r *http.Request) {
		<-next
		say(200, "application/json", `{"result":"deny"}`)(w, r)
	})
	b := newTestCallback(t, CallbackConfig{URL: server.URL, Timeout: time.Minute})
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var through atomic.Int64
	var logins sync.WaitGroup
	for i := range tries {
		logins.Go(func() {
			b.Authenticate(ctx, loginFrom("192.0.2.1", "u", fmt.Sprint(i)))
			through.Add(1)
		})
	}
	awaitLogins(t, b.logins.queue, tries-maxCallbacks)
	done := make(chan int64, 1)
	logins.Go(func() {
		b.Authenticate(ctx, loginFrom("192.0.2.2", "u", "x"))
		done <- through.Load()
	})
	awaitLogins(t, b.logins.queue, tries-maxCallbacks+1)
	first := int64(-1)
	for answers := int64(1); first < 0; answers++ { // the back end gives one after the other
		next <- struct{}{}
		for first < 0 && through.Load() < answers {
			select {
			case first = <-done:
			case <-time.After(time.Millisecond):
			}
		}
	}
	if first > tries/2 {
		t.Errorf("%d logins of another address came first", first)
	}
	cancel()
	close(next)
	logins.Wait()
}

// TestCertificateClientIDForPassword: the certificate has the Client Identifier, the password the
// user. A client that sends no Client Identifier gets that of its certificate.
func TestCertificateClientIDForPassword(t *testing.T) {
	device, err := NewCertificates("", "cn")
	if err != nil {
		t.Fatal(err)
	}
	c := login("u", "secret")
	c.ClientID, c.Assigned, c.Peer = "made-up", true, &access.Peer{CommonName: "device-7"}
	who, err := Chain{device, newTestPasswords(t, "u:"+quickHash(t, "secret")+"\n")}.Authenticate(context.Background(), c)
	if err != nil || who.ClientID != "device-7" {
		t.Errorf("%+v, %v", who, err)
	}
}

// TestCertificateClientIDForToken: the rights in a token are for the Client Identifier that the client
// gets from its certificate, and a token for another one does not fit.
func TestCertificateClientIDForToken(t *testing.T) {
	device, err := NewCertificates("", "cn")
	if err != nil {
		t.Fatal(err)
	}
	key := issuerKeys()[jose.ES256]
	for _, claimed := range []string{"", "device-8"} {
		j := newTestJWT(t, func(c *JWTConfig) {
			c.Algorithms, c.ACLClaim = []string{"ES256"}, "acl"
			if claimed != "" {
				c.ClientIDClaim = "device"
			}
			c.Keys = KeysConfig{KeyFiles: []string{writeFile(t, "key", publicPEM(t, key.Public()))}}
		})
		token := sign(t, jose.ES256, key, map[string]any{
			"sub": "d", "device": claimed, "exp": in(time.Hour), "acl": map[string]any{"pub": []string{"devices/%c/#"}},
		}, nil)
		c := bring(token)
		c.ClientID, c.Assigned, c.Peer = "made-up", true, &access.Peer{CommonName: "device-7"}
		who, err := Chain{device, j}.Authenticate(context.Background(), c)
		switch {
		case claimed != "":
			if !errors.Is(err, access.ErrNotAuthorized) {
				t.Errorf("the token of another device: %+v, %v", who, err)
			}
		case err != nil || who.ClientID != "device-7" || len(who.Grants) != 1 || who.Grants[0].Filter != "devices/device-7/#":
			t.Errorf("%+v, %v", who, err)
		}
	}
}

// TestSecretsOfABackEndAreNotInErrors: a mistake in the configuration of a back end stops the node, and the error is
// logged. It must not have the headers or the secrets in the URL.
func TestSecretsOfABackEndAreNotInErrors(t *testing.T) {
	for name, c := range map[string]CallbackConfig{
		"a header without colon":    {URL: "https://people.example.com/mqtt", Client: HTTPConfig{HeadersFile: writeFile(t, "h1", "Authorization Bearer hush\n")}},
		"a header with a blank":     {URL: "https://people.example.com/mqtt", Client: HTTPConfig{HeadersFile: writeFile(t, "h2", " Authorization: Bearer hush\n")}},
		"a second one":              {URL: "https://people.example.com/mqtt", Client: HTTPConfig{HeadersFile: writeFile(t, "h3", "A: b\nhush\n")}},
		"no TLS, and a query":       {URL: "http://people.example.com/mqtt?key=hush"},
		"no TLS, and a password":    {URL: "http://shoal:hush@people.example.com/mqtt"},
		"no scheme, and a password": {URL: "people.example.com/mqtt?key=hush"},
		"a wrong escape":            {URL: "https://people.example.com/%zz?key=hush"},
		"a wrong port":              {URL: "https://shoal:hush@people.example.com:x/"},
	} {
		b, err := NewCallback(c)
		if err == nil {
			b.Close()
			t.Errorf("%s: no error", name)
		} else if strings.Contains(err.Error(), "hush") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
