package api

import (
	"encoding/json"
	"net/http"
	"regexp"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

var (
	rpcPrefix = regexp.MustCompile(`rpc error: code = \w+ desc = `)
	// rpcSilence matches what gRPC itself says when a call gets no answer.
	rpcSilence = regexp.MustCompile(rpcPrefix.String() + `(connection error|error reading from server|(closing )?transport|context |keepalive|stream terminated|grpc: |received context error|latest balancer).*`)
)

// withoutRPC words the error of a call between nodes for people.
func withoutRPC(text string) string {
	return rpcPrefix.ReplaceAllString(rpcSilence.ReplaceAllString(text, "another node does not answer"), "")
}

func writeProblem(w http.ResponseWriter, detail string, status int) {
	body, err := json.Marshal(types.Problem{Title: http.StatusText(status), Status: status, Detail: detail})
	if err != nil { // cannot fail: strings and a number
		panic(err)
	}
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	w.Write(append(body, '\n')) // if the write fails, the client has gone
}
