package api

import (
	"context"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
)

func (willingHistories) StartReplay(context.Context, histories.Query, string) (r histories.Replay, err error) {
	return
}

func (willingHistories) Replay(context.Context, string, *topic.Namespace) (r histories.Replay, err error) {
	return
}

func (willingHistories) CancelReplay(context.Context, string, *topic.Namespace) (r histories.Replay, err error) {
	return
}
