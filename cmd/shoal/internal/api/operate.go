package api

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cluster/directory"
)

// operations are the commands of POST /api/v1/cluster/{operation}. The first six need a node.
var operations = []string{"drain", "undrain", "remove", "readmit", "retire", "unretire", "rebalance", "shards", "replicas"}

// Operation is the body of a request to change the cluster.
type Operation struct {
	// Node: for all operations but rebalance, shards and replicas.
	Node string `json:"node,omitempty"`
	// Force: skip checks that only protect from mistakes.
	Force bool `json:"force,omitempty"`
	// Shards is how many shards the cluster is to have: for shards only.
	Shards uint32 `json:"shards,omitempty"`
	// Replicas is how many replicas each shard is to have, 3 or 5: for replicas only.
	Replicas uint32 `json:"replicas,omitempty"`
	// For rebalance: move disconnects clients of the nodes that have most, so that they connect to others; stop ends
	// that, and changes nothing else. Without it, clients stay where they are.
	Clients string `json:"clients,omitempty" jsonschema:"enum=move,enum=stop"`
	// Rate is how many clients the whole cluster may disconnect per second; as configured if it is missing.
	Rate int `json:"rate,omitempty"`
}

// Values of Operation.Clients.
const (
	MoveClients = "move"
	StopClients = "stop"
)

// check returns an error if the fields do not fit the command.
func (o *Operation) check(command string) error {
	switch {
	case command == "replicas" && (o.Node != "" || o.Replicas != 3 && o.Replicas != 5), command != "replicas" && o.Replicas != 0:
		return &Refusal{http.StatusBadRequest, "body: the operation replicas needs 3 or 5 replicas and no node; other operations take no replicas"}
	case (o.Node == "") != (command == "rebalance" || command == "shards" || command == "replicas"):
		return &Refusal{http.StatusBadRequest, "body: rebalance, shards and replicas take no node; other operations need a node"}
	case (o.Shards > 0) != (command == "shards"):
		return &Refusal{http.StatusBadRequest, "body: the operation shards needs a number of shards; other operations take none"}
	case o.Clients != "" && (command != "rebalance" || o.Clients != MoveClients && o.Clients != StopClients):
		return &Refusal{http.StatusBadRequest, "clients: want move or stop, and only for rebalance"}
	case o.Rate < 0 || o.Rate > 0 && o.Clients != MoveClients:
		return &Refusal{http.StatusBadRequest, "rate: want how many clients may be moved per second, and only if clients are moved"}
	}
	return nil
}

// Operated is the answer to an Operation.
type Operated struct {
	// Text describes what happens next.
	Text string `json:"text"`
}

// operate carries out an operator's command, or answers 409 with the reason if the
// cluster refuses it.
func operate(r *request, o Operation) (Operated, error) {
	command := r.PathValue("operation")
	if !slices.Contains(operations, command) {
		return Operated{}, &Refusal{http.StatusNotFound, fmt.Sprintf("unknown operation %q: want %s", command, strings.Join(operations, ", "))}
	}
	if err := o.check(command); err != nil {
		return Operated{}, err
	}
	if !slices.Contains([]string{"drain", "undrain", "rebalance"}, command) || o.Force { // shards cannot be taken away again
		if err := r.token.checkRole(Admin); err != nil {
			r.logChange(err, "member", o.Node, "force", o.Force)
			return Operated{}, err
		}
	}
	text, err := runOperation(r, command, o)
	r.logChange(err, "member", o.Node, "force", o.Force, "clients", o.Clients, "shards", o.Shards, "replicas", o.Replicas)
	switch {
	case errors.Is(err, directory.ErrNoLeader): // it may work later
		return Operated{}, err
	case err != nil:
		return Operated{}, &Refusal{http.StatusConflict, err.Error()}
	}
	return Operated{text}, nil
}

// runOperation passes a checked operation to the node. It also starts or stops a move of clients if o says so.
func runOperation(r *request, command string, o Operation) (text string, err error) {
	switch {
	case command == "shards":
		return r.backend.Placement.AddShards(r.Context(), o.Shards, o.Force)
	case command == "replicas":
		return r.backend.Placement.SetReplicas(r.Context(), o.Replicas)
	case o.Clients == StopClients:
		return r.backend.Nodes.MoveClients(r.Context(), 0, true)
	}
	text, err = r.backend.Placement.Operate(r.Context(), command, o.Node, o.Force)
	if err != nil || o.Clients == "" {
		return text, err
	}
	more, err := r.backend.Nodes.MoveClients(r.Context(), o.Rate, false)
	return text + "; " + more, err
}
