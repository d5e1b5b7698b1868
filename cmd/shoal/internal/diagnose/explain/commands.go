package explain

import (
	"strings"

	"github.com/shoalmq/shoal/broker/lazyregexp"
)

// command matches a command that a text suggests. Its arguments are quoted as for a shell.
const command = "(?:`shoal (?:'[^']*'|[^`])*`)"

var (
	// takesNames matches the beginning of the commands that take a client or a topic. The ban of a user or an address has no tenant.
	takesNames = lazyregexp.New("(`shoal (?:client list|client kick|session limit|rule check|history read|trace)\\b)|(`shoal ban remove)( --client|`)")
	// commandAsAside matches a command in parentheses or after a colon, without which its sentence is still complete.
	commandAsAside = lazyregexp.New(` \(` + command + `\)|: [^.:` + "`" + `]*` + command + `(?:` + command + `|[^.])*`)
	// commandSentence matches a sentence with a command.
	commandSentence = lazyregexp.New(`(?:[^.` + "`" + `]|\.\S)*` + command + `(?:` + command + `|[^.])*\.`)
)

// fitCommands adapts the commands in a text to a tenant. The operator needs --tenant, or they would act on its own client of that
// name. The tenant's users may not run them.
func (f *facts) fitCommands(text string) string {
	switch {
	case f.Tenant == nil || !strings.Contains(text, "`shoal "):
		return text
	case !f.AskedByTenant:
		return takesNames.ReplaceAllString(text, "${1}${2} --tenant "+f.Tenant.Tenant+"${3}")
	}
	rest := strings.TrimSpace(commandSentence.ReplaceAllString(commandAsAside.ReplaceAllString(text, ""), ""))
	if rest == "" {
		return "Ask the operator."
	}
	return rest + " For more, ask the operator."
}
