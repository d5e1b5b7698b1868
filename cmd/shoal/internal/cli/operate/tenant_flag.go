package operate

import (
	"errors"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
)

// commandsInTenant take a client or a topic, and so have the flag --tenant.
var commandsInTenant = []string{
	"client list", "client show", "client forget", "client ended", "client kick", "client ban",
	"session list", "session show", "session limit", "session delete", "subscription list",
	"queue show", "queue cut", "queue skip", "retained list", "retained show", "retained delete",
	"ban add", "ban remove", "rule check", "history read", "history stats", "history replay", "readings", "explain", "trace",
}

// selectsNames is the annotation of that flag. Other commands have a --tenant that means something else.
const selectsNames = "selects-names"

// withTenantFlag adds --tenant to those of some commands and their subcommands that are in commandsInTenant.
func withTenantFlag(commands []*cobra.Command) []*cobra.Command {
	for _, top := range commands {
		for _, cmd := range append([]*cobra.Command{top}, top.Commands()...) {
			if slices.Contains(commandsInTenant, cmd.CommandPath()) {
				cmd.Flags().String("tenant", "", "work within this tenant, with its own names for clients and topics")
				cmd.Flag("tenant").Annotations = map[string][]string{selectsNames: {}}
			}
		}
	}
	return commands
}

// inTenant adds the value of --tenant to the path of a request, unless that is about the nodes.
func (a *apiClient) inTenant(path string) (string, error) {
	if a.cmd == nil {
		return path, nil
	}
	f := a.cmd.Flag("tenant")
	route, query, _ := strings.Cut(path, "?")
	switch {
	case f == nil || f.Annotations[selectsNames] == nil || !f.Changed || route == "/api/v1/cluster" || route == "/api/v1/status":
		return path, nil
	case f.Value.String() == "": // an unset variable of a script must not select what is the operator's
		return "", cli.Usage(errors.New("--tenant is empty: give a name, or leave the flag out"))
	}
	return route + "?" + strings.TrimPrefix(query+"&tenant="+url.QueryEscape(f.Value.String()), "&"), nil
}
