package main

import (
	"slices"

	"github.com/spf13/cobra"
)

// commandGroups are the headings of shoal --help, in the order in which a new user needs them.
var commandGroups = []struct {
	title    string
	commands []string
}{
	{"Run a cluster", []string{"config", "dev", "fencing-agent", "init", "serve"}},
	{"Send and receive messages", []string{"bench", "demo", "pub", "sub"}},
	{"Control access", []string{"ban", "rule", "tenant", "user"}},
	{"Keep and forward messages", []string{"connector", "erase", "history", "retained"}},
	{"Manage clients", []string{"client", "queue", "session", "subscription"}},
	{"Watch and troubleshoot", []string{"explain", "health", "readings", "top", "trace"}},
	{"Maintain a cluster", []string{"apply", "backup", "cluster", "export", "restore"}},
	{"About this program", []string{"completion", "help", "version"}},
}

// groupCommands puts the commands below their headings.
func groupCommands(root *cobra.Command) {
	for _, g := range commandGroups {
		root.AddGroup(&cobra.Group{ID: g.title, Title: g.title + ":"})
		for _, cmd := range root.Commands() {
			if slices.Contains(g.commands, cmd.Name()) {
				cmd.GroupID = g.title
			}
		}
		if slices.Contains(g.commands, "help") { // cobra adds this command later
			root.SetHelpCommandGroupID(g.title)
		}
	}
}
