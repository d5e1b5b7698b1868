package definitions

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// noSecrets serves a run that creates no user.
type noSecrets struct{ Secrets }

func (noSecrets) Pending() (map[string]string, error) { return nil, nil }

func TestErrorSaysWhetherAPartIsCarriedOut(t *testing.T) {
	for text, want := range map[string]bool{types.NothingChanged + "the plan would delete messages": false, "stopped after 3 changes": true, "no answer": true} {
		r := Run{Set: &Set{}, Secrets: noSecrets{}, Post: func(_ context.Context, path string, _, _ any) error {
			if strings.HasSuffix(path, "/plan") {
				return nil
			}
			return errors.New(text)
		}}
		if _, err := r.Do(t.Context()); err == nil || strings.Contains(err.Error(), "may be carried out") != want {
			t.Errorf("%s: %v", text, err)
		}
	}
}
