package users

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/cluster/task"
)

const (
	// pageProofs bounds one answer to some hundred kilobytes.
	pageProofs = 2000
	// fetchPause is the least time between two rounds of fetches. Without news, a round comes every fetchInterval.
	fetchPause    = 300 * time.Millisecond
	fetchInterval = 30 * time.Second
	// startPatience is how long a node that starts keeps its clients waiting for the first round.
	startPatience = 5 * time.Second
	// lagPatience is how long a page waits for this node's users to be as new as the sender's.
	lagPatience = 2 * time.Second
)

// ProofsQuery asks a node for the proofs that it has added after a number. If Run is not that of its process, it asks
// for all.
type ProofsQuery struct {
	Run   string
	After uint64
	// HasNews asks the node to fetch in turn.
	HasNews bool
}

// Proofs is the answer to a ProofsQuery. It must reach no disk, log or operator.
type Proofs struct {
	// Run and Last are for the next query.
	Run  string
	Last uint64
	// Revision is that of users who had all these secrets.
	Revision uint64
	List     []SharedProof
}

// SharedProof lets a node recognise a password without its slow hash.
type SharedProof struct {
	User   string
	Secret uint64 // a directory.SecretSum
	Seal   []byte
}

func (p *SharedProof) id() secretID { return secretID{p.User, p.Secret} }

// Peers are the other nodes.
type Peers interface {
	Up() ([]string, error)
	// Proofs must give up on a node that does not answer.
	Proofs(ctx context.Context, node string, q ProofsQuery) (Proofs, error)
}

// Sharing copies the proofs of slow passwords between nodes, and forgets void ones. Safe for concurrent use.
type Sharing struct {
	logins *Logins
	peers  Peers // nil if nothing is shared
	run    string

	// began returns when this node first had the cluster's users.
	began      func() time.Time
	hasBegun   chan struct{}
	hasFetched atomic.Bool

	// Owned by the goroutine of Run.
	next      map[string]*ProofsQuery // by node
	announced uint64                  // remembered.hashed at the last round
}

// NewSharing returns the Sharing of l. peers must be nil unless all connections between nodes have mutual TLS.
func NewSharing(l *Logins, peers Peers) *Sharing {
	s := &Sharing{logins: l, peers: peers, run: rand.Text(), hasBegun: make(chan struct{}), next: map[string]*ProofsQuery{}}
	s.began = sync.OnceValue(func() time.Time {
		close(s.hasBegun)
		return time.Now()
	})
	return s
}

// Starting returns an error while a node that is otherwise ready should take no clients yet. The first call starts the
// fetches. A rolling restart waits for each node, so it cannot end the last process that has a proof.
func (s *Sharing) Starting() error {
	if time.Since(s.began()) >= startPatience || s.peers == nil || s.hasFetched.Load() {
		return nil
	}
	return errors.New("fetching the proofs of logins from other nodes")
}

// Answer answers another node.
func (s *Sharing) Answer(q ProofsQuery) Proofs {
	if s.peers == nil {
		return Proofs{}
	}
	if q.HasNews {
		s.logins.remembered.news.Set()
	}
	if q.Run != s.run {
		q.After = 0
	}
	list, last := s.logins.remembered.page(q.After)
	return Proofs{Run: s.run, Last: last, Revision: s.logins.Cluster.Users().Revision(), List: list}
}

// Run works until ctx ends.
func (s *Sharing) Run(ctx context.Context) {
	select {
	case <-s.hasBegun:
	case <-ctx.Done():
	}
	var cleaned cleaning
	for ctx.Err() == nil {
		s.fetchFromAll(ctx)
		s.hasFetched.Store(true)
		s.cleanIfDue(&cleaned)
		task.Pause(ctx, fetchPause)
		select {
		case <-s.logins.remembered.news:
		case <-task.NextBeat(fetchInterval):
		case <-ctx.Done():
		}
	}
}

// cleaning says when void proofs were last removed, and which state of the users that has covered.
type cleaning struct {
	at       time.Time
	lastEdit uint64
	// isSettled: it was the second time at lastEdit. A hash that ran during a change may add a void proof after the first.
	isSettled bool
}

func (s *Sharing) cleanIfDue(c *cleaning) {
	lastEdit := s.logins.Cluster.Users().LastEdit()
	if time.Since(c.at) >= fetchInterval/2 && (lastEdit != c.lastEdit || !c.isSettled) {
		*c = cleaning{at: time.Now(), lastEdit: lastEdit, isSettled: lastEdit == c.lastEdit}
		s.logins.remembered.forgetVoid(s.logins.Cluster.Users)
	}
}

// fetchFromAll is one round. What a node fails to answer is fetched in a later one, or from another node.
func (s *Sharing) fetchFromAll(ctx context.Context) {
	if s.peers == nil {
		return
	}
	nodes, err := s.peers.Up()
	if err != nil {
		return
	}
	hashed := s.logins.remembered.hashed.Load()
	next := make(map[string]*ProofsQuery, len(nodes))
	var fetching sync.WaitGroup
	for _, node := range nodes {
		q := cmp.Or(s.next[node], &ProofsQuery{})
		next[node], q.HasNews = q, q.HasNews || hashed != s.announced
		fetching.Go(func() { s.fetch(ctx, node, q) })
	}
	fetching.Wait()
	s.next, s.announced = next, hashed
}

// fetch takes a node's new proofs, and advances q.
func (s *Sharing) fetch(ctx context.Context, node string, q *ProofsQuery) {
	for {
		page, err := s.peers.Proofs(ctx, node, *q)
		if err != nil || len(page.List) > 0 && !s.awaitRevision(ctx, page.Revision) {
			return
		}
		all := s.logins.Cluster.Users()
		for _, p := range page.List {
			if len(p.Seal) == len(seal{}) && p.id().isIn(all) {
				s.logins.remembered.add(p.id(), seal(p.Seal))
			}
		}
		if *q = (ProofsQuery{Run: page.Run, After: page.Last}); len(page.List) < pageProofs {
			return
		}
	}
}

// awaitRevision reports whether this node's users reach a revision in time. Before, it would take the proof of a new
// secret for a void one.
func (s *Sharing) awaitRevision(ctx context.Context, revision uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, lagPatience)
	defer cancel()
	for {
		changed := s.logins.Cluster.UsersChanged()
		if s.logins.Cluster.Users().Revision() >= revision {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}
