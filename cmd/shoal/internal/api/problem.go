package api

import (
	"encoding/json"
	"net/http"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

func writeProblem(w http.ResponseWriter, detail string, status int) {
	body, err := json.Marshal(types.Problem{Title: http.StatusText(status), Status: status, Detail: detail})
	if err != nil { // cannot fail: strings and a number
		panic(err)
	}
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	w.Write(append(body, '\n')) // if the write fails, the client has gone
}
