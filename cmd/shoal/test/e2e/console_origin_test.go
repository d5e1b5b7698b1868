package e2e

import "testing"

// TestConsoleSaysWhatComesFromAFile: in lists, on pages, and in each dialog that edits or removes such a thing.
//
//test:long
func TestConsoleSaysWhatComesFromAFile(t *testing.T) {
	skipIfShort(t)
	const fromFile = "This comes from a file of shoal apply with the name plant"
	c := newCluster(t, 1, 1)
	n := c.nodes[0]
	n.configure("histories: [{name: declared, topics: [d/#]}]\n")
	c.serve()
	n.shoal("apply", "--no-check", scratchFile(t, "plant.yaml", `name: plant
users: [{name: press, groups: [presses], rules: [{allow: [subscribe], topics: [press/#]}]}]
groups: [{name: presses, rules: [{allow: [publish], topics: [plant/#]}]}]
rules: [{allow: [subscribe], topics: [news]}]
limits: {groups: {presses: {publish-rate: 200}}}
histories: [{name: week, topics: [plant/#], max-age: 7d}]
connectors: [{name: hook, topics: [plant/#], http: {url: "http://`+n.http+`/none"}}]
`))
	n.shoal("user", "add", "by-hand")
	p := openConsole(t, n.http)
	for _, page := range []struct {
		list, path, title string
		dialogs           []string
	}{
		{"users", "users/press", "press", []string{"Edit…", "Remove…", "Add rule…"}},
		{"rules", "rules/presses", "Group presses", []string{"Edit as YAML…", "Add rule…", "Remove rule 1"}},
		{"rules", "rules", "Rules", []string{"Edit as YAML…", "Change…"}},
		{"histories", "histories/week", "week", []string{"Change…", "Device and time…", "Remove…"}},
		{"connectors", "connectors/hook", "hook", []string{"Edit…", "Remove…"}},
	} {
		p.visit("#/overview")
		p.lacks("main", "file: plant")
		p.visit("#/" + page.list)
		p.shows("main", "file: plant")
		p.look("list from a file")
		p.visit("#/" + page.path)
		p.shows("h1", page.title)
		p.shows("main", fromFile)
		for i, button := range page.dialogs {
			p.click(button)
			if p.shows("dialog", fromFile); i == 0 {
				p.look("dialog for " + page.title + " from a file")
			}
			p.click("Cancel")
			p.lacks("body", "Cancel")
		}
	}

	p.visit("#/users/press")
	for _, text := range []string{"publish-rate", "200", "group presses", "the apply plant"} {
		p.shows("main", text)
	}
	p.look("user with limits")
	p.visit("#/histories")
	p.shows("main", "file: configuration")
	p.visit("#/users/by-hand")
	p.shows("h1", "by-hand")
	p.click("Edit…")
	p.shows("dialog", "Edit this user")
	p.lacks("body", "This comes from")
}
