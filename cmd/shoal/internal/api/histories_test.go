package api

import (
	"context"
	"time"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
)

// willingHistories accepts each request of TestRoles.
type willingHistories struct{ Histories }

func (willingHistories) List(context.Context) (p report.Page[histories.Status], err error) { return }
func (willingHistories) Status(context.Context, string) (s histories.Status, err error)    { return }
func (willingHistories) Add(context.Context, histories.Definition) (s histories.Status, err error) {
	return
}
func (willingHistories) Change(context.Context, histories.Change) (s histories.Status, err error) {
	return
}
func (willingHistories) Preview(context.Context, histories.Change) (p histories.Preview, err error) {
	return
}
func (willingHistories) Remove(context.Context, histories.Removal) (s histories.Status, err error) {
	return
}
func (willingHistories) Messages(context.Context, histories.Query, int) (m histories.Messages, err error) {
	return
}
func (willingHistories) Stats(context.Context, histories.Query, string, time.Duration) (s histories.Stats, err error) {
	return
}
func (willingHistories) Samples(context.Context, histories.Query, []string, int) (s histories.Samples, err error) {
	return
}

func (willingConnectors) Rewind(context.Context, connector.Rewind) (s connector.Status, err error) {
	return
}
