// Package section declares and validates the settings of connectors' targets: the sections postgres, kafka and mqtt of
// a connector's configuration. They are apart from their drivers, so that a command can read a configuration without
// importing a database client. The section http is in package webhook, which needs only the standard library's client.
package section

import (
	"context"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/mapping"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// Checker is the part of connector.Kind that needs no node.
type Checker interface {
	// Check connects and reports what would keep the connector from working. It changes nothing.
	Check(ctx context.Context) error
}

// Driver is all that a real target must implement. The models of tests implement only target.Target.
type Driver interface {
	target.Target
	target.FileChecker
	target.Previewer
	Mapping() *mapping.Mapping
}

// Drivers returns the Checker of a *config.Connector, for its method Kind. It is nil in a program without package kinds.
var Drivers func(connector any) (Checker, error)
