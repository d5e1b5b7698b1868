package broker

import (
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
)

// Types that have moved to other packages.
type (
	// Deprecated: Use [access.Authenticator].
	Authenticator = access.Authenticator
	// Deprecated: Use [access.Authorizer].
	Authorizer = access.Authorizer
	// Deprecated: Use [access.Client].
	Client = access.Client
	// Deprecated: Use [access.Credentials].
	Credentials = access.Credentials
	// Deprecated: Use [access.EnhancedAuthenticator].
	EnhancedAuthenticator = access.EnhancedAuthenticator
	// Deprecated: Use [access.Exchange].
	Exchange = access.Exchange
	// Deprecated: Use [access.Grant].
	Grant = access.Grant
	// Deprecated: Use [access.Identity].
	Identity = access.Identity
	// Deprecated: Use [access.HandshakeError].
	OpenError = access.HandshakeError
	// Deprecated: Use [access.Peer].
	Peer = access.Peer
	// Deprecated: Use [access.Permissions].
	Permissions = access.Permissions
	// Deprecated: Use [admission.BanRule].
	Ban = admission.BanRule
	// Deprecated: Use [admission.Limits].
	Limits = admission.Limits
	// Deprecated: Use [admission.ListenerLimits].
	ListenerLimits = admission.ListenerLimits
	// Deprecated: Use [admission.Quota].
	Quota = admission.Quota
	// Deprecated: Use [admission.UserLimits].
	UserLimits = admission.UserLimits
)

// Errors that have moved to package access.
var (
	// Deprecated: Use [access.ErrBadCredentials].
	ErrBadCredentials = access.ErrBadCredentials
	// Deprecated: Use [access.ErrBanned].
	ErrBanned = access.ErrBanned
	// Deprecated: Use [access.ErrNotAuthorized].
	ErrNotAuthorized = access.ErrNotAuthorized
	// Deprecated: Use [access.ErrUnknownMethod].
	ErrUnknownMethod = access.ErrUnknownMethod
)

// The reasons of an OpenError.
const (
	// Deprecated: Use [access.FailedCertificate].
	OpenCertificate = access.FailedCertificate
	// Deprecated: Use [access.FailedLate].
	OpenLate = access.FailedLate
	// Deprecated: Use [access.FailedLost].
	OpenLost = access.FailedLost
	// Deprecated: Use [access.FailedNotTLS].
	OpenNotTLS = access.FailedNotTLS
	// Deprecated: Use [access.FailedProxy].
	OpenProxy = access.FailedProxy
	// Deprecated: Use [access.FailedTLS].
	OpenTLS = access.FailedTLS
	// Deprecated: Use [access.FailedWebSocket].
	OpenWebSocket = access.FailedWebSocket
)

// applyDeprecated copies each deprecated field to Client, unless Client has a value of its own.
func (c *Config) applyDeprecated() {
	setDefault(&c.Client.MaxPacketBytes, c.MaxPacketBytes)
	setDefault(&c.Client.MaxInFlight, c.MaxInFlight)
	setDefault(&c.Client.ReceiveMaximum, c.ReceiveMaximum)
	setDefault(&c.Client.MaxKeepAlive, c.MaxKeepAlive)
	setDefault(&c.Client.MaxSessionExpiry, c.MaxSessionExpiry)
	setDefault(&c.Client.MaxQueuedMessages, c.MaxQueue)
	setDefault(&c.Client.MaxQueuedBytes, c.MaxQueueBytes)
	setDefault(&c.Client.Queue, c.Queue)
}
