package connector

import (
	"errors"

	"github.com/shoalmq/shoal/broker/session"
)

// errSetAsideFull lacks the target's reason: that may quote the payload, and the role view reads this error in the status.
var errSetAsideFull = errors.New("the target rejects a message, and there is no room to set more aside; with queue-overflow block " +
	"none is dropped, so retry or discard some, or raise max-queued-messages, max-queued-bytes or max-backlog-bytes")

// setAsideError explains why ACTION_SET_ASIDE has failed. partly says that an earlier command has finished entries of the
// same batch, which must be fetched again then.
func setAsideError(err error, partly bool) error {
	switch {
	case !errors.Is(err, session.ErrQuota):
		return err
	case partly:
		return sessionError{errSetAsideFull}
	}
	return errSetAsideFull
}
