// Package drivers links the clients of PostgreSQL, Kafka and MQTT. A program imports it for its side effect, as with
// database/sql, if it calls Check on the result of config.Connector.Kind.
package drivers

import _ "github.com/shoalmq/shoal/cmd/shoal/internal/connector/kinds" // registers them
