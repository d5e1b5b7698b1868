package admin

import (
	"encoding/json"
	"net/http"
)

// Problem: every error has this form (RFC 9457).
type Problem struct {
	// Title is the HTTP status in words.
	Title  string `json:"title"`
	Status int    `json:"status"`
	// Detail is what is wrong, and what to do.
	Detail string `json:"detail"`
}

func writeProblem(w http.ResponseWriter, detail string, status int) {
	body, err := json.Marshal(Problem{http.StatusText(status), status, detail})
	if err != nil { // cannot fail: strings and a number
		panic(err)
	}
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	w.Write(append(body, '\n')) // if the write fails, the client has gone
}
