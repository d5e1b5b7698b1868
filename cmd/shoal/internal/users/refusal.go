package users

import "fmt"

// Refusal is an error that the request has caused. All other errors mean that the cluster cannot answer at the moment.
type Refusal struct {
	Cause Cause
	// Reason begins with the name of a field if its value is wrong.
	Reason string
}

func (r *Refusal) Error() string { return r.Reason }

// Cause is the kind of a Refusal.
type Cause int

// The causes of refusals.
const (
	Invalid Cause = iota
	NotFound
	Conflict // with what the cluster stores
	TooLarge
)

func refusal(cause Cause, format string, args ...any) error {
	return &Refusal{cause, fmt.Sprintf(format, args...)}
}

func invalid(err error) error { return refusal(Invalid, "%v", err) }
