package broker

import (
	"maps"
	"net"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// A Will may become due long after its connection has ended, and on another node. So it carries what is needed to judge it.

// willLogin returns nil if the client cannot lose the right to its Will.
func (c *conn) willLogin(q *connectRequest) (l *shoalpb.Login) {
	if g := gateOf(q.identity); g != nil {
		l = g.Login()
	}
	if q.permissions == nil && usernameOr(q.identity, "") == "" {
		return l
	}
	if l == nil {
		l = &shoalpb.Login{}
	}
	l.Subject = subjectOf(q.identity, c.remotePeer())
	l.Subject.AdmittedMs = time.Now().UnixMilli()
	return l
}

// subjectOf leaves out the client's grants, because they cannot change. who may be nil.
func subjectOf(who *access.Identity, from *access.Peer) *shoalpb.Subject {
	s := &shoalpb.Subject{Listener: from.Listener, CommonName: from.CertifiedName()}
	if tcp, ok := from.Remote.(*net.TCPAddr); ok {
		s.Address = tcp.IP
	}
	if who != nil {
		s.User, s.Groups, s.Superuser = who.Username, who.Groups, who.Superuser
		for _, name := range slices.Sorted(maps.Keys(who.Claims)) {
			s.Claims = append(s.Claims, name, who.Claims[name])
		}
	}
	return s
}

// ClientOf returns the client whose Will has this subject, for a question to the access rules. They ask about a tenant's client
// by its own Client Identifier.
func ClientOf(s *shoalpb.Subject, clientID string) *access.Client {
	who := &access.Identity{Username: s.User, Groups: s.Groups, Superuser: s.Superuser, Claims: map[string]string{}}
	for pair := range slices.Chunk(s.Claims, 2) {
		who.Claims[pair[0]] = pair[len(pair)-1]
	}
	from := &access.Peer{Listener: s.Listener, CommonName: s.CommonName}
	if len(s.Address) > 0 {
		from.Remote = &net.TCPAddr{IP: s.Address}
	}
	_, own := topic.SplitTenant(clientID)
	return &access.Client{ID: own, Identity: who, Peer: from}
}
