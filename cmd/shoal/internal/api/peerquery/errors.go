package peerquery

import "github.com/shoalmq/shoal/broker/lazyregexp"

var (
	rpcPrefix = lazyregexp.New(`rpc error: code = \w+ desc = `)
	// rpcSilence matches what gRPC itself says when a call gets no answer.
	rpcSilence = lazyregexp.New(rpcPrefix.String() + `(connection error|error reading from server|(closing )?transport|context |keepalive|stream terminated|grpc: |received context error|latest balancer).*`)
)

// WithoutRPC words the error of a call between nodes for people.
func WithoutRPC(text string) string {
	return rpcPrefix.ReplaceAllString(rpcSilence.ReplaceAllString(text, "another node does not answer"), "")
}
