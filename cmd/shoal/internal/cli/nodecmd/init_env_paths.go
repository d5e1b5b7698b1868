package nodecmd

import (
	_ "embed"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// locateFolder is the part of env that sets shoal_dir to where the folder is now.
//
//go:embed initfiles/env.locate
var locateFolder string

// envFiles are the variables of env that name a file of the folder.
var envFiles = []envFile{{"SHOAL_API_CA", "ca.crt"}, {"SHOAL_API_TOKEN_FILE", "token"}, {"SHOAL_BROKER_CA", "ca.crt"}}

type envFile struct{ variable, name string }

func (f envFile) line() string { return "export " + f.variable + `="$shoal_dir/` + f.name + `"` }

// writtenWord matches what value.ShellWord returns.
const writtenWord = `('(?:[^']|'\\'')*'|[\w./:,+-]+)`

var folderLine = lazyregexp.New(`(?m)^shoal_dir=` + writtenWord + `$`)

func folderLines(absolute string) string {
	return "shoal_dir=" + value.ShellWord(absolute) + "\n" + locateFolder + "\n"
}

// relocateEnv returns the text of env for the folder at its present place.
func relocateEnv(text, absolute string, notes io.Writer) string {
	if folderLine.MatchString(text) {
		return folderLine.ReplaceAllLiteralString(text, "shoal_dir="+value.ShellWord(absolute))
	}
	// Releases up to 0.5.0 wrote whole paths. One that the operator has pointed to a file elsewhere stays. So does
	// one that is still right, because programs other than shells may read that plain form.
	edited := text
	for _, f := range envFiles {
		assignment := regexp.MustCompile(`(?m)^export ` + f.variable + `=` + writtenWord + `$`)
		edited = assignment.ReplaceAllStringFunc(edited, func(line string) string {
			path := strings.ReplaceAll(strings.Trim(assignment.FindStringSubmatch(line)[1], "'"), `'\''`, "'")
			former := clusterDir(filepath.Dir(path))
			if former.path() == absolute || filepath.Base(path) != f.name || former.has(f.name) && !former.has(planFile) {
				return line
			}
			fmt.Fprintf(notes, "note: %s in env now names the folder's %s, instead of %s\n", f.variable, f.name, path)
			return f.line()
		})
	}
	if edited == text {
		return text
	}
	const outdatedAdvice = " If you move the directory, delete this\n# file and run shoal init again."
	return folderLines(absolute) + strings.Replace(edited, outdatedAdvice, "", 1)
}
