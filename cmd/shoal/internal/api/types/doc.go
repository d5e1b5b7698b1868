// Package types has the bodies of the requests and answers of the HTTP API. The server and the
// commands share them, and a command that imports this package does not import the server.
//
// The schemas in openapi.json are generated from these types, and the first paragraph of a doc comment
// becomes a description there. Some types also travel between nodes: see package peerquery. A feature
// whose answers only it builds, such as connectors or histories, declares them in its own package.
package types
