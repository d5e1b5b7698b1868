package auth

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/shoalmq/shoal/broker/access"
)

// JWTConfig says which tokens (RFC 7519) are accepted, and which claims are used.
type JWTConfig struct {
	Log *slog.Logger
	// FromUsername takes the token from the User Name instead of the Password.
	FromUsername bool
	// Algorithms are the accepted signature algorithms (RFC 7518 §3.1); there is no default.
	// A key is only used with algorithms of its own type.
	Algorithms []string
	// Keys says where the public keys and secrets are.
	Keys KeysConfig
	// Issuer and Audience, if not empty, must be equal to those of the token. If the token
	// has several audiences, one must be equal.
	Issuer, Audience string
	// Leeway is how much the clocks of the issuer and this node may differ: 0 to 5 minutes.
	Leeway time.Duration
	// AllowEndless accepts tokens that never expire (without the claim exp).
	AllowEndless bool
	// Required are claims that the token must have, with these values. In a value %c is the
	// Client Identifier and %u the User Name of CONNECT.
	Required map[string]string
	// UsernameClaim is the claim with the user name: "sub" if empty.
	UsernameClaim string
	// ClientIDClaim, if not empty, is the claim with the Client Identifier. It applies if the
	// client sent none in CONNECT. A CONNECT with a different one is refused.
	ClientIDClaim string
	// TenantClaim, if not empty, is the claim with the client's tenant. A token without it is refused.
	TenantClaim string
	// GroupsClaim is the claim with a list of groups, or with one group.
	GroupsClaim string
	// ACLClaim, if not empty, is the claim with the client's permissions (grants.go). A token
	// without this claim allows nothing.
	ACLClaim string
	// Now returns the time; time.Now if nil.
	Now func() time.Time
}

// ErrTokenExpired refuses a token that was valid once.
var ErrTokenExpired = fmt.Errorf("%w: the token has expired", access.ErrNotAuthorized)

// JWT is an Authenticator for signed tokens. If the client has sent no token, it returns
// ErrNotMine. A client with an invalid token is refused, even if it has another proof.
type JWT struct {
	config     JWTConfig
	algorithms []jose.SignatureAlgorithm
	keys       *keyring
}

// NewJWT checks the configuration and reads the files in it. Call Close when the JWT is no
// longer needed.
func NewJWT(c JWTConfig) (*JWT, error) {
	if c.Log == nil {
		c.Log = slog.Default()
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.UsernameClaim == "" {
		c.UsernameClaim = "sub"
	}
	if c.Leeway < 0 || c.Leeway > maxLeeway {
		return nil, fmt.Errorf("jwt: leeway %s: want 0 to %s", c.Leeway, maxLeeway)
	}
	j := &JWT{config: c}
	if len(c.Algorithms) == 0 {
		return nil, fmt.Errorf("jwt: algorithms: name those that your issuer signs with, such as RS256; known are %s", strings.Join(algorithmNames(), ", "))
	}
	for _, name := range c.Algorithms {
		if _, ok := algorithms[jose.SignatureAlgorithm(name)]; !ok {
			return nil, fmt.Errorf("jwt: algorithms: %q: want some of %s", name, strings.Join(algorithmNames(), ", "))
		}
		j.algorithms = append(j.algorithms, jose.SignatureAlgorithm(name))
	}
	var err error
	if j.keys, err = newKeyring(c.Keys, c.Log, c.Now); err != nil {
		return nil, fmt.Errorf("jwt: %w", err)
	}
	return j, nil
}

// Files returns the files with the keys.
func (j *JWT) Files() []string { return j.config.Keys.Files() }

// Load reads the files again. After an error the old keys stay in use.
func (j *JWT) Load() error { return j.keys.read() }

// Failures says whether the keys cannot be fetched from their URL.
func (j *JWT) Failures() []Failure {
	if j.keys.remote == nil {
		return nil
	}
	return j.keys.remote.failures()
}

// Close stops fetching keys.
func (j *JWT) Close() { j.keys.close() }

// Authenticate is part of access.Authenticator.
func (j *JWT) Authenticate(ctx context.Context, c *access.Credentials) (*access.Identity, error) {
	text := string(c.Password)
	if j.config.FromUsername {
		text = c.Username
	}
	if !access.IsToken(text) {
		return nil, ErrNotMine
	}
	if len(text) > maxTokenBytes {
		return nil, fmt.Errorf("%w: the token has %d KiB: want at most %d KiB; let its issuer send only the groups that are needed",
			access.ErrNotAuthorized, (len(text)+1023)>>10, maxTokenBytes>>10)
	}
	token, err := jwt.ParseSigned(text, j.algorithms)
	if err != nil {
		return nil, &unverifiedError{err}
	}
	if len(token.Headers) != 1 {
		return nil, &unverifiedError{errors.New("the token must have exactly one signature")}
	}
	id, algorithm := token.Headers[0].KeyID, jose.SignatureAlgorithm(token.Headers[0].Algorithm)
	claims, registered, err := verify(token, j.keys.inFiles(id, algorithm))
	if err != nil && j.keys.remote != nil { // a key in a file without an id fits every token
		keys, failed := j.keys.fromURL(ctx, id, algorithm)
		if failed != nil {
			return nil, fmt.Errorf("jwt: %w", failed)
		}
		claims, registered, err = verify(token, keys)
	}
	if err != nil {
		return nil, &unverifiedError{err}
	}
	return j.identityFromClaims(c, claims, registered)
}

// unverifiedError is the error for an invalid token. Only the log has the reason, so that an
// attacker does not learn it.
type unverifiedError struct{ why error }

func (e *unverifiedError) Error() string {
	return access.ErrBadCredentials.Error() + ": the token cannot be verified"
}

func (e *unverifiedError) Unwrap() error { return access.ErrBadCredentials }

// LogValue is part of slog.LogValuer.
func (e *unverifiedError) LogValue() slog.Value {
	return slog.StringValue(fmt.Sprintf("%v: %.200s", e, e.why.Error()))
}

// verify tries the keys that may have signed the token.
func verify(token *jwt.JSONWebToken, keys []key) (map[string]any, *jwt.Claims, error) {
	err := error(errNoKey)
	for _, k := range keys {
		claims, registered := map[string]any{}, &jwt.Claims{}
		if err = token.Claims(k.material, &claims, registered); err == nil {
			return claims, registered, nil
		}
	}
	return nil, nil, err
}

// identityFromClaims returns the Identity for the claims of a verified token.
func (j *JWT) identityFromClaims(c *access.Credentials, claims map[string]any, registered *jwt.Claims) (*access.Identity, error) {
	expected := jwt.Expected{Issuer: j.config.Issuer, Time: j.config.Now()}
	if j.config.Audience != "" {
		expected.AnyAudience = jwt.Audience{j.config.Audience}
	}
	if registered.Expiry == nil && !j.config.AllowEndless {
		return nil, fmt.Errorf("%w: the token has no expiry time (claim exp)", access.ErrNotAuthorized)
	}
	registered.IssuedAt = nil // RFC 7519 §4.1.6: iat is no reason to refuse; nbf is
	if err := registered.ValidateWithLeeway(expected, j.config.Leeway); errors.Is(err, jwt.ErrExpired) {
		return nil, ErrTokenExpired
	} else if err != nil {
		return nil, fmt.Errorf("%w: %s", access.ErrNotAuthorized, strings.TrimPrefix(err.Error(), "go-jose/go-jose/jwt: "))
	}
	texts, err := textClaims(claims)
	if err != nil {
		return nil, err
	}
	who := &access.Identity{By: "jwt", Claims: texts}
	if registered.Expiry != nil {
		who.Expires = registered.Expiry.Time().Add(j.config.Leeway)
	}
	for _, step := range []func(*access.Credentials, *access.Identity, map[string]any) error{j.copyNames, j.checkRequired, j.copyGrants} {
		if err := step(c, who, claims); err != nil {
			return nil, err
		}
	}
	return who, nil
}

// copyNames copies user name, Client Identifier, tenant and groups from the claims.
func (j *JWT) copyNames(c *access.Credentials, who *access.Identity, claims map[string]any) error {
	var ok bool
	if who.Username, ok = asString(claim(claims, j.config.UsernameClaim)); !ok || who.Username == "" {
		return fmt.Errorf("%w: the token has no user name (claim %s)", access.ErrNotAuthorized, j.config.UsernameClaim)
	}
	if j.config.ClientIDClaim != "" {
		who.ClientID, ok = asString(claim(claims, j.config.ClientIDClaim))
		if !ok || who.ClientID == "" {
			return fmt.Errorf("%w: the token has no client identifier (claim %s)", access.ErrNotAuthorized, j.config.ClientIDClaim)
		}
		if !c.Assigned && c.ClientID != who.ClientID {
			return fmt.Errorf("%w: the token is for another client identifier", access.ErrNotAuthorized)
		}
	}
	if j.config.TenantClaim != "" {
		if who.Tenant, ok = asString(claim(claims, j.config.TenantClaim)); !ok || who.Tenant == "" {
			return fmt.Errorf("%w: the token has no tenant (claim %s)", access.ErrNotAuthorized, j.config.TenantClaim)
		}
	}
	if j.config.GroupsClaim != "" {
		// OpenID Connect Core §5.6.2. Entra ID does this above 200 groups, and no rule for a group would apply.
		if claim(claims, j.config.GroupsClaim) == nil && claim(claims, "_claim_names."+j.config.GroupsClaim) != nil {
			return fmt.Errorf("%w: the issuer has left the claim %s out of the token, as it does for too many groups; let it send only those that are needed",
				access.ErrNotAuthorized, j.config.GroupsClaim)
		}
		if who.Groups, ok = claimValues(claims, j.config.GroupsClaim); !ok {
			return fmt.Errorf("%w: claim %s of the token is not a list of names", access.ErrNotAuthorized, j.config.GroupsClaim)
		}
	}
	return validateNames(who)
}

// checkRequired checks the required claims.
func (j *JWT) checkRequired(c *access.Credentials, _ *access.Identity, claims map[string]any) error {
	names := strings.NewReplacer("%c", c.ClientID, "%u", c.Username)
	for name, want := range j.config.Required {
		if !claimMatches(claims, name, want, names) {
			return fmt.Errorf("%w: claim %s of the token does not have the required value", access.ErrNotAuthorized, name)
		}
	}
	return nil
}

// copyGrants copies the client's permissions from the claims.
func (j *JWT) copyGrants(c *access.Credentials, who *access.Identity, claims map[string]any) (err error) {
	if j.config.ACLClaim == "" {
		return nil
	}
	attributes, _ := claims["client_attrs"].(map[string]any)
	if who.Grants, err = readGrants(claim(claims, j.config.ACLClaim), grantPlaceholderValues(c, who, attributes)); err != nil {
		return fmt.Errorf("%w: claim %s of the token: %w", access.ErrNotAuthorized, j.config.ACLClaim, err)
	}
	return nil
}
