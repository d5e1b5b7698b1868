package server

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/devices"
	"github.com/shoalmq/shoal/cmd/shoal/internal/plan"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
)

// This file warns of the persistent sessions that a change of rules has cut off.

const (
	// cutOffTimeout bounds the search, which delays the answer to a change.
	cutOffTimeout = 5 * time.Second
	// loginsTimeout is how long other nodes may take to tell their latest logins.
	loginsTimeout = time.Second
)

// warningUsers adds the warning to the answer of each request that can change what a client may read.
type warningUsers struct {
	api.Users
	server *Server
}

func (u warningUsers) SetRules(ctx context.Context, in types.RulesChange) (types.RuleList, error) {
	before := u.server.users.Snapshot()
	r, err := u.Users.SetRules(ctx, in)
	r.Note = users.JoinNotes(r.Note, u.server.warnOfCutOffs(ctx, before, in.User))
	return r, err
}

func (u warningUsers) AddRule(ctx context.Context, in types.NewRule) (types.RuleList, error) {
	before := u.server.users.Snapshot()
	r, err := u.Users.AddRule(ctx, in)
	r.Note = users.JoinNotes(r.Note, u.server.warnOfCutOffs(ctx, before, in.User))
	return r, err
}

func (u warningUsers) RemoveRule(ctx context.Context, in types.RuleRemoval) (types.RuleList, error) {
	before := u.server.users.Snapshot()
	r, err := u.Users.RemoveRule(ctx, in)
	r.Note = users.JoinNotes(r.Note, u.server.warnOfCutOffs(ctx, before, in.User))
	return r, err
}

func (u warningUsers) Add(ctx context.Context, in types.NewUser) (types.UserResult, error) {
	before := u.server.users.Snapshot()
	r, err := u.Users.Add(ctx, in)
	r.Note = users.JoinNotes(r.Note, u.server.warnOfCutOffs(ctx, before, in.Name))
	return r, err
}

func (u warningUsers) Change(ctx context.Context, in types.UserChange) (types.UserResult, error) {
	if in.Groups == nil && in.ClientID == nil {
		return u.Users.Change(ctx, in)
	}
	before := u.server.users.Snapshot()
	r, err := u.Users.Change(ctx, in)
	r.Note = users.JoinNotes(r.Note, u.server.warnOfCutOffs(ctx, before, in.Name))
	return r, err
}

func (u warningUsers) Import(ctx context.Context, in types.Import) (types.Imported, error) {
	before := u.server.users.Snapshot()
	r, err := u.Users.Import(ctx, in)
	r.Note = users.JoinNotes(r.Note, u.server.warnOfCutOffs(ctx, before, ""))
	return r, err
}

// warningDefinitions is warningUsers for applies.
type warningDefinitions struct {
	*plan.Planner
	server *Server
}

func (d warningDefinitions) Apply(ctx context.Context, in types.Apply) (types.Plan, error) {
	before := d.server.users.Snapshot()
	p, err := d.Planner.Apply(ctx, in)
	if note := d.server.warnOfCutOffs(ctx, before, ""); note != "" {
		p.Notes = append(p.Notes, types.Remark{Text: note})
	}
	return p, err
}

// watchRuleFiles returns the function to call after files were loaded again. Its calls must not overlap.
func (s *Server) watchRuleFiles() func() {
	last := s.users.Snapshot()
	return func() {
		before := last
		last = s.users.Snapshot()
		before.Users = last.Users
		s.loops.Run(func(ctx context.Context) { s.warnOfCutOffs(ctx, before, "") })
	}
}

// warnOfCutOffs logs and returns a note on the sessions that may read less than before. If only one user was changed,
// user names it.
func (s *Server) warnOfCutOffs(ctx context.Context, before users.Snapshot, user string) string {
	found := users.CutOffs{Before: before, After: s.users.Snapshot()}
	payer := uint64(0)
	switch {
	case !before.HasCommonRulesOf(found.After):
	case before.Users.LastEdit() == found.After.Users.LastEdit():
		return ""
	case user != "":
		payer = admission.UserPayer(user)
	}
	note := s.findCutOffs(ctx, &found, payer)
	for line := range strings.Lines(note) {
		s.log.Warn("access rules have changed", "component", "access", "node", s.config.NodeID, "effect", strings.TrimSpace(line))
	}
	return note
}

// previewCutOffs is a users.CutOffsFunc.
func (s *Server) previewCutOffs(ctx context.Context, before, after *directory.Users) string {
	found := users.CutOffs{Before: s.users.Snapshot(), After: s.users.Snapshot()}
	found.Before.Users, found.After.Users = before, after
	return s.findCutOffs(ctx, &found, 0)
}

// findCutOffs checks the sessions of one payer, or all for 0, and returns the note.
func (s *Server) findCutOffs(parent context.Context, found *users.CutOffs, payer uint64) string {
	ctx, cancel := context.WithTimeout(parent, cutOffTimeout)
	defer cancel()
	if err := s.eachSubscriber(ctx, payer, found.Check); err != nil {
		return users.JoinNotes(found.Note(), "not all persistent sessions could be checked against the new rules: "+err.Error())
	}
	return found.Note()
}

// eachSubscriber visits the persistent sessions of clients that have subscriptions: those of one payer, or all for 0.
func (s *Server) eachSubscriber(ctx context.Context, payer uint64, visit func(users.Subscriber)) error {
	var fetched sync.Once
	usersByPayer := sync.OnceValue(s.usersByPayer)
	var missing []string
	for cursor, more := "", true; more; {
		page, err := s.node.Inventory.Subscribers(ctx, payer, cursor, types.MaxLimit)
		if err != nil {
			return err
		}
		for _, x := range page.Items {
			if ctx.Err() != nil {
				return fmt.Errorf("that takes more than %v", cutOffTimeout)
			}
			if session.IsConnector(x.Client) { // no rules apply
				continue
			}
			fetched.Do(func() { s.fetchLogins(ctx, x.Client) })
			one := users.Subscriber{Client: x.Client, Queued: x.Queued, Filters: x.Filters}
			if one.User, one.Address, one.Listener, _ = s.devices.LastLogin(x.Client); one.Listener == "" {
				one.User = usersByPayer()[x.Payer]
			}
			visit(one)
		}
		cursor, more, missing = page.Next, page.Next != "", append(missing, page.Missing...)
	}
	if len(missing) > 0 {
		return fmt.Errorf("no leader answers for %s", strings.Join(missing, ", "))
	}
	return nil
}

// fetchLogins brings the table of devices up to date, which a question about any client does.
func (s *Server) fetchLogins(parent context.Context, client string) {
	ctx, cancel := context.WithTimeout(parent, loginsTimeout)
	defer cancel()
	_, _ = s.devices.List(ctx, devices.Query{Client: client, Limit: 1}) // otherwise older records have to do
}

// usersByPayer finds the users of sessions whose last login is not recorded.
func (s *Server) usersByPayer() map[uint64]string {
	names := map[uint64]string{}
	s.node.Users().Each("", func(name string, _ directory.StoredUser) bool {
		names[admission.UserPayer(name)] = name
		return true
	})
	return names
}
