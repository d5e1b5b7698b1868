package api

import (
	"context"
	"errors"
	"net/http"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
)

func TestStatusOfRefusedUsers(t *testing.T) {
	r := &request{Request: new(http.Request), backend: &Backend{Users: struct{ Users }{}}}
	refuse := func(_ Users, _ context.Context, cause users.Cause) (any, error) {
		return nil, &users.Refusal{Cause: cause, Reason: "why"}
	}
	for cause, status := range map[users.Cause]int{users.Invalid: 400, users.NotFound: 404, users.Conflict: 409, users.TooLarge: 413} {
		_, err := withUsers(r, refuse, cause)
		if got, ok := errors.AsType[*Refusal](err); !ok || *got != (Refusal{status, "why"}) {
			t.Errorf("cause %d: got %#v, want status %d", cause, err, status)
		}
	}
}
