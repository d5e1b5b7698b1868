package server

import (
	"fmt"
	"slices"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cmd/shoal/internal/devices"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

// addKeptOut adds the clients that this node keeps out, and the users that it soon will.
func (s *Server) addKeptOut(f *health.NodeFacts) {
	f.KeptOut = map[string]health.Clients{}
	for _, x := range s.devices.Refusals() {
		if !health.IsOngoing(x.Since, x.Last, x.Count, f.Time) {
			continue
		}
		c := f.KeptOut[string(x.Cause)]
		if c.Add(x.Client, x.Count, x.Since) {
			c.Example = refusalExample(&x)
		}
		f.KeptOut[string(x.Cause)] = c
	}
	for _, x := range s.access.logins.Guesses.UsedUp() {
		f.Guessed.Add(x.User, 0, x.Since)
	}
	byIsKnown := map[bool][]health.LockOut{}
	for _, x := range s.access.logins.Guesses.LockedOut() {
		byIsKnown[x.IsKnown] = append(byIsKnown[x.IsKnown], health.LockOut{User: x.User, Address: x.Host, Logins: x.Logins, Since: x.Since})
	}
	f.LockedOut = health.LockedOut{Known: health.NewLockOuts(byIsKnown[true]), Others: health.NewLockOuts(byIsKnown[false])}

	var takenOver, closed []health.Closing
	for _, x := range s.devices.Closings() {
		c := health.Closing{Client: health.Clip(x.Client), Reason: x.Reason, Count: x.Count, Since: x.Since, IsAnonymous: x.User == ""}
		if x.Cause == devices.TakenOver {
			takenOver = append(takenOver, c)
		} else if !slices.Contains(f.Denied.Named, c.Client) { // which names the topic too
			closed = append(closed, c)
		}
	}
	f.TakenOver, f.Closed = health.NewClosings(takenOver), health.NewClosings(closed)

	now := s.env.now()
	s.node.Users().EachEnd(now.UnixMilli()+1, now.Add(health.UserWarningTime).UnixMilli(), func(u directory.UserEnd) {
		end := time.UnixMilli(u.ExpiresMs)
		f.Expiring.Add(u.Name, end.Sub(now), end.Sub(time.UnixMilli(u.CreatedMs)))
	})
}

// refusalExample names the user where the advice needs it.
func refusalExample(x *devices.Denial) string {
	switch x.Cause {
	case devices.OthersGuesses:
		return fmt.Sprintf("others have sent too many wrong passwords for user %q, and the client has a new address", health.Clip(x.User))
	case devices.RefusedCertificate:
		return fmt.Sprintf("the certificate no longer stands for user %q", health.Clip(x.User))
	default:
		return x.Reason
	}
}
