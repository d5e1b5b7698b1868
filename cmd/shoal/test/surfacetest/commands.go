package surfacetest

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// commands returns the commands below root and their flags. An alias counts as a command, so a
// command may get a new name if it keeps the old one as an alias.
func commands(root *cobra.Command) Surface {
	s := Surface{}
	s.addCommand(root.Name(), root)
	return s
}

func (s Surface) addCommand(path string, cmd *cobra.Command) {
	s.add("command " + path)
	keys := keyFlags()
	addFlag := func(f *pflag.Flag) {
		item := "flag " + path + " --" + f.Name
		s.add(item, f.Value.Type())
		if keys.Lookup(f.Name) == nil || f.DefValue != "" { // a key has its default once, not in each command
			s.addDefault(item, f.DefValue)
		}
		if f.Value.Type() == "stringArray" && f.DefValue == "[]" { // it takes whatever an empty string flag took
			s.add(item, "string")
			s.addDefault(item, "")
		}
		if f.Shorthand != "" {
			s.add(item, "-"+f.Shorthand)
		}
	}
	cmd.LocalFlags().VisitAll(addFlag)
	cmd.InheritedFlags().VisitAll(addFlag)
	for _, sub := range cmd.Commands() {
		for _, name := range append([]string{sub.Name()}, sub.Aliases...) {
			s.addCommand(path+" "+name, sub)
		}
	}
}
