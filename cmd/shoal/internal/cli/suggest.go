package cli

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

// commandSynonyms are words that mean the same. They only lead to a suggestion, and are no aliases. If a group has
// several commands of one row, the first is suggested. If it has none, then a command of otherwise is.
var commandSynonyms = []struct{ words, otherwise []string }{
	{words: []string{"add", "create", "new", "make", "define"}},
	{words: []string{"change", "edit", "set", "update", "modify", "alter", "configure"}, otherwise: []string{"limit"}},
	{words: []string{"remove", "delete", "rm", "del", "drop", "destroy", "forget"}, otherwise: []string{"cut"}},
	{words: []string{"cut", "purge", "clear", "flush"}, otherwise: []string{"delete"}}, // not remove, which takes more than the messages
	{words: []string{"list", "ls"}, otherwise: []string{"members", "show"}},
	{words: []string{"show", "status", "get", "describe", "info", "inspect", "view"}, otherwise: []string{"list"}},
	{words: []string{"check", "test", "validate", "verify", "lint"}},
	{words: []string{"pause", "disable", "stop", "suspend", "lock"}},
	{words: []string{"resume", "enable", "start", "unpause", "unlock"}},
	{words: []string{"read", "cat", "tail"}},
	{words: []string{"kick", "disconnect", "kill"}},
	{words: []string{"passwd", "password"}},
	{words: []string{"serve", "start", "run", "server", "broker"}},
	{words: []string{"pub", "publish"}},
	{words: []string{"sub", "subscribe"}},
	{words: []string{"client", "device", "connection"}},
	{words: []string{"rule", "acl"}},
	{words: []string{"members", "node"}, otherwise: []string{"cluster"}},
}

// suggestCommand returns the commands that may be meant below cmd, or "". words begins with the unknown one.
func suggestCommand(cmd *cobra.Command, words []string) string {
	word, next := strings.ToLower(words[0]), ""
	if len(words) > 1 {
		next = strings.ToLower(words[1])
	}
	if word == "unban" {
		return "shoal ban remove"
	}
	meant := sameMeaning(cmd, word)
	if len(meant) == 0 {
		if deeper := suggestDeeper(cmd, word, next); len(deeper) > 0 {
			return strings.Join(deeper, ", or ")
		}
		meant = mistyped(cmd, word)
	}
	var names []string
	for _, sub := range meant {
		name := sub.Name()
		if verb := sameMeaning(sub, next); len(verb) > 0 { // users ls
			name += " " + verb[0].Name()
		}
		names = append(names, name)
	}
	return strings.Join(names, ", or ")
}

// suggestDeeper returns what a verb may mean that lacks its group, or that comes before it.
func suggestDeeper(cmd *cobra.Command, verb, next string) []string {
	groups := cmd.Commands()
	if named := sameMeaning(cmd, next); len(named) > 0 { // list users
		groups = named
	}
	var exact, similar []string
	for _, group := range groups {
		for _, sub := range sameMeaning(group, verb) {
			path := group.Name() + " " + sub.Name()
			if similar = append(similar, path); sameWord(sub.Name(), verb) {
				exact = append(exact, path)
			}
		}
	}
	if len(exact) > 0 {
		return exact
	}
	return similar
}

// sameMeaning returns the commands below cmd that a word names: as it is, in the singular or plural, or by a synonym.
func sameMeaning(cmd *cobra.Command, word string) (meant []*cobra.Command) {
	add := func(names ...string) {
		for _, name := range names {
			for _, sub := range cmd.Commands() {
				if !sub.Hidden && sub.Name() == name {
					if !slices.Contains(meant, sub) {
						meant = append(meant, sub)
					}
					return
				}
			}
		}
	}
	if add(word); len(meant) > 0 {
		return meant
	}
	for _, sub := range cmd.Commands() {
		if sameWord(sub.Name(), word) {
			add(sub.Name())
		}
	}
	for _, row := range commandSynonyms {
		if slices.ContainsFunc(row.words, func(w string) bool { return sameWord(w, word) }) {
			add(slices.Concat(row.words, row.otherwise)...)
		}
	}
	return meant
}

// sameWord reports whether two words are equal, or one is the plural of the other.
func sameWord(a, b string) bool {
	if len(a) > len(b) {
		a, b = b, a
	}
	return b == a || b == a+"s" || b == a+"es" || b == strings.TrimSuffix(a, "y")+"ies"
}

// minMistypedSynonym is the length from which a word may be a mistyped synonym. A shorter one is near too many of them.
const minMistypedSynonym = 5

// mistyped returns the commands below cmd whose name or synonym is spelled almost like a word.
func mistyped(cmd *cobra.Command, word string) []*cobra.Command {
	var synonyms []string
	for _, row := range commandSynonyms {
		synonyms = append(synonyms, row.words...)
	}
	if word == "" || slices.Contains(synonyms, word) { // "queue set" is no typo of "queue cut"
		return nil
	}
	cmd.SuggestionsMinimumDistance = 2
	nearest := cmp.Or(config.Nearest(word, cmd.SuggestionsFor(word)), config.Similar(word, []string{"help"})) // Cobra leaves help out
	if nearest == "" && len(word) >= minMistypedSynonym {
		nearest = config.Similar(word, synonyms)
	}
	if !isSlip(word, nearest) {
		return nil
	}
	return sameMeaning(cmd, nearest)
}

// isSlip reports whether a word begins a name, or has its letters but for one. Else it is another word, as restart is beside restore.
func isSlip(word, name string) bool {
	missing, extra := name, 0
	for _, letter := range word {
		before, after, found := strings.Cut(missing, string(letter))
		if missing = before + after; !found {
			extra++
		}
	}
	return strings.HasPrefix(name, word) || extra <= 1 && len(missing) <= 1
}
