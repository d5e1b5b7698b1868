package api

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

func TestErrorsBetweenNodesAreInPlainWords(t *testing.T) {
	t.Parallel()
	for want, cause := range map[string]error{
		`"read: another node does not answer"`: status.Error(codes.Unavailable, `connection error: desc = "transport: Error while dialing"`),
		`"read: shard-1 has no leader"`:        status.Error(codes.FailedPrecondition, "shard-1 has no leader"),
	} {
		s := New(Config{Log: slog.New(slog.DiscardHandler)})
		s.attachFake(fakeNode{Message: func(context.Context, string) (*types.RetainedMessage, error) {
			return nil, fmt.Errorf("read: %w", cause)
		}})
		if code, body := do(t, http.MethodGet, start(t, s)+"/api/v1/retained/message?topic=a", ""); code != http.StatusServiceUnavailable || !strings.Contains(body, want) {
			t.Errorf("%d %s; want %s", code, body, want)
		}
	}
}
