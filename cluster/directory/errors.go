package directory

import "errors"

// ErrNoLeader is returned for an operator's command if no leader of the directory can be reached.
// The command may work later.
var ErrNoLeader = errors.New("the directory has no leader that can be reached")

// Refused is the error of a change that the cluster refuses, such as a ban or a new user. The change
// has had no effect.
type Refused struct {
	// Reason is meant for the operator.
	Reason string
}

func (r *Refused) Error() string { return r.Reason }
