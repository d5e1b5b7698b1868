package users

import (
	"errors"
	"iter"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/acl"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/cluster/directory"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Listener says who can log in at a listener, and which rules apply there.
type Listener struct {
	Name string
	// Chain is nil for a listener without authentication.
	Chain          []Part
	AllowAnonymous bool
	// UsesCluster: Chain has the part cluster, and Rules asks the cluster's rules first.
	UsesCluster bool
	// Rules are those that the broker asks. RuleFile is their file, "" for none.
	Rules    *acl.Set
	RuleFile string
	// Preview is broker.Broker.Preview for this listener.
	Preview func(*access.Client) (clientID string, _ *admission.Limits, _ error)
	// Tenant is that of all its clients, or "".
	Tenant string
}

// Part is a part of a chain of authentication that can name a client's user.
type Part struct {
	Kind PartKind
	// File is a password file, Has reports whether it has a user, and Names has all. They are set for PasswordFile and SCRAM.
	File  string
	Has   func(user string) bool
	Names iter.Seq[string]
	// The rest is for Certificate and ClusterCertificate. IsRequired: every client has one. IsCommonName and IsClientID say what else the
	// user name is.
	IsRequired, IsCommonName, IsClientID bool
	// IsFromProxy: the listener sees no certificates, but only the names that a proxy reports.
	IsFromProxy bool
}

// PartKind is the kind of a Part, as operators read it.
type PartKind string

// The kinds of parts.
const (
	ClusterUsers PartKind = "cluster"
	PasswordFile PartKind = "password file"
	SCRAM        PartKind = "SCRAM file"
	Certificate  PartKind = "certificate"
	Token        PartKind = "token"
	BackEnd      PartKind = "HTTP back end"
	anonymous    PartKind = "anonymous"
	// ClusterCertificate is a certificate that stands for the secret of a cluster's user.
	ClusterCertificate PartKind = "cluster, by certificate"
)

func (p *Part) String() string {
	if p.File != "" {
		return string(p.Kind) + " " + p.File
	}
	return string(p.Kind)
}

func (p *Part) isByCertificate() bool { return p.Kind == Certificate || p.Kind == ClusterCertificate }

// admitsAnyName reports whether somebody else decides which users the part has.
func (p *Part) admitsAnyName() bool {
	return p.Kind == Certificate || p.Kind == Token || p.Kind == BackEnd
}

// partsFor returns the parts that may judge a client of a user. name is "" for an anonymous client.
func (l *Listener) partsFor(all *directory.Users, name string) (parts []Part) {
	hasPassword, hasSCRAM := false, false // of each kind, the chain asks no further than the first part that decides
	for _, p := range l.Chain {
		judges := name != "" || p.Kind == BackEnd
		switch p.Kind {
		case ClusterUsers:
			judges = !hasPassword && all.Find(name) != ""
			hasPassword = hasPassword || judges
		case ClusterCertificate:
			if all.Find(name) == "" && name != "" { // the password decides
				continue
			}
		case PasswordFile:
			judges = !hasPassword && p.Has(name)
			hasPassword = hasPassword || judges
		case SCRAM:
			judges, hasSCRAM = !hasSCRAM && p.Has(name), true
		}
		if judges {
			parts = append(parts, p)
		}
		if p.IsRequired {
			return parts
		}
	}
	if l.AllowAnonymous && (name == "" || l.Chain == nil) { // without a chain, the User Name counts for nothing
		return []Part{{Kind: anonymous}}
	}
	return parts
}

// client returns the client that the part makes of a login with the right credentials. user is the cluster's record
// of that name, or nil.
func (p *Part) client(name string, user *shoalpb.User, clientID string, from access.Peer) (*access.Client, error) {
	if err := whyCertificateRefused(user, proxiedCertificate); err != nil && p.isByCertificate() && (p.IsFromProxy || user.Certificate == noCertificate) {
		return nil, err
	}
	who := &access.Identity{Username: name}
	switch {
	case p.Kind == anonymous:
		who.Username = ""
	case p.Kind == ClusterUsers, p.Kind == ClusterCertificate:
		if err := whyLocked(user, clientID); err != nil {
			return nil, err
		}
		if len(user.Secrets) == 0 && p.Kind == ClusterUsers {
			return nil, errors.New("the user has no secret")
		}
		who.Proof = assumedProof{rightsOf(name, user)}
	case p.IsClientID && clientID != name:
		return nil, errors.New("the certificate is for another Client Identifier")
	}
	if p.IsCommonName {
		from.CommonName = name
	}
	return &access.Client{ID: clientID, Identity: who, Peer: &from}, nil
}
