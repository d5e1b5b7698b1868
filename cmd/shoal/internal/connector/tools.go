package connector

import (
	"context"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Tools defines, tests and repairs connectors. The methods of Manager and defined.Service say what each does.
type Tools interface {
	Add(context.Context, Draft) (Status, error)
	Edit(context.Context, Draft) (Status, error)
	Source(ctx context.Context, name string) (Source, error)
	Restore(context.Context, *shoalpb.StoredConnector) error
	Preview(context.Context, Draft, *target.Message) (Tested, error)
	Test(ctx context.Context, name string, m *target.Message) (Tested, error)
	Skip(context.Context, Skip) (Skipped, error)
	Rewind(context.Context, Rewind) (Status, error)
	LatestBirth(context.Context, sparkplug.Topic) sparkplug.Birth
}
