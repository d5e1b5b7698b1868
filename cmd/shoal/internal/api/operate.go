package api

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// operations are the commands of POST /api/v1/cluster/{operation}. The first six need a node.
var operations = []string{"drain", "undrain", "remove", "readmit", "retire", "unretire", "rebalance", "shards", "replicas"}

// checkOperation returns an error if the fields do not fit the command.
func checkOperation(o *types.Operation, command string) error {
	switch {
	case command == "replicas" && (o.Node != "" || o.Replicas != 3 && o.Replicas != 5), command != "replicas" && o.Replicas != 0:
		return &Refusal{http.StatusBadRequest, "body: the operation replicas needs 3 or 5 replicas and no node; other operations take no replicas"}
	case (o.Node == "") != (command == "rebalance" || command == "shards" || command == "replicas"):
		return &Refusal{http.StatusBadRequest, "body: rebalance, shards and replicas take no node; other operations need a node"}
	case (o.Shards > 0) != (command == "shards"):
		return &Refusal{http.StatusBadRequest, "body: the operation shards needs a number of shards; other operations take none"}
	case o.Clients != "" && (command != "rebalance" || o.Clients != types.MoveClients && o.Clients != types.StopClients):
		return &Refusal{http.StatusBadRequest, "clients: want move or stop, and only for rebalance"}
	case o.Rate < 0 || o.Rate > 0 && o.Clients != types.MoveClients:
		return &Refusal{http.StatusBadRequest, "rate: want how many clients may be moved per second, and only if clients are moved"}
	}
	return nil
}

// operate carries out an operator's command, or answers 409 with the reason if the
// cluster refuses it.
func operate(r *request, o types.Operation) (types.Operated, error) {
	command := r.PathValue("operation")
	if !slices.Contains(operations, command) {
		return types.Operated{}, &Refusal{http.StatusNotFound, fmt.Sprintf("unknown operation %q: want %s", command, strings.Join(operations, ", "))}
	}
	if err := checkOperation(&o, command); err != nil {
		return types.Operated{}, err
	}
	if !slices.Contains([]string{"drain", "undrain", "rebalance"}, command) || o.Force { // shards cannot be taken away again
		if err := r.token.checkRole(Admin); err != nil {
			r.logChange(err, "member", o.Node, "force", o.Force)
			return types.Operated{}, err
		}
	}
	text, err := runOperation(r, command, o)
	r.logChange(err, "member", o.Node, "force", o.Force, "clients", o.Clients, "shards", o.Shards, "replicas", o.Replicas)
	switch {
	case errors.Is(err, directory.ErrNoLeader): // it may work later
		return types.Operated{}, err
	case err != nil:
		return types.Operated{}, &Refusal{http.StatusConflict, err.Error()}
	}
	return types.Operated{Text: text}, nil
}

// runOperation passes a checked operation to the node. It also starts or stops a move of clients if o says so.
func runOperation(r *request, command string, o types.Operation) (text string, err error) {
	switch {
	case command == "shards":
		return r.backend.Cluster.AddShards(r.Context(), o.Shards, o.Force)
	case command == "replicas":
		return r.backend.Cluster.SetReplicas(r.Context(), o.Replicas)
	case o.Clients == types.StopClients:
		return r.backend.Nodes.MoveClients(r.Context(), 0, true)
	}
	text, err = r.backend.Cluster.Operate(r.Context(), command, o.Node, o.Force)
	if err != nil || o.Clients == "" {
		return text, err
	}
	more, err := r.backend.Nodes.MoveClients(r.Context(), o.Rate, false)
	return text + "; " + more, err
}
