package e2e

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// otherProducts are the only reason not to run a command of the manual: it begins with one of these programs.
var otherProducts = map[string]string{
	"kubectl": "Kubernetes", "helm": "Kubernetes", "docker": "Docker", "timedatectl": "systemd", "apt": "a package manager",
	"go": "Go", "make": "Go", "keytool": "Java", "kafka-console-consumer.sh": "Kafka", "fail2ban-client": "fail2ban",
}

// sourceEnv counts as a command also within a sentence. A page that does not say it gets no variables.
const sourceEnv = ". shoal-cluster/env"

var (
	blockOrEnv   = regexp.MustCompile("(?m)^ *```(\\w*)\n((?s:.*?))^ *```$|^\n((?:    .*\n)+)|`" + regexp.QuoteMeta(sourceEnv) + "`")
	firstProgram = regexp.MustCompile(`^(?:for [^;]*; do\s+|\w+=\$\()?(\S+)`)
	callsShoal   = regexp.MustCompile(`(?m)(?:^|[;&|(]|\bdo) *shoal [a-z]`)
	onMachine    = regexp.MustCompile(`^# On (each node|[\d.]+\d)`)
)

// typedCommand is one command of a page. A crontab or a script counts as one.
type typedCommand struct {
	block int    // the line at which its block begins; 0 within a sentence
	text  string // as on the page
	shell string // what runs it, on the operator's machine
}

// needs returns the product without which the command cannot run, or "".
func (c typedCommand) needs() string {
	if callsShoal.MatchString(c.text) {
		return ""
	}
	return otherProducts[firstProgram.FindStringSubmatch(c.text)[1]]
}

func shellQuote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }

// commandsOfPage takes each block for shell, unless its fence names another language.
func commandsOfPage(page string) (all []typedCommand, err error) {
	for _, at := range blockOrEnv.FindAllStringSubmatchIndex(page, -1) {
		part := func(template string) string { return string(blockOrEnv.ExpandString(nil, template, page, at)) }
		language, body, line := part("$1"), part("$2$3"), strings.Count(page[:at[0]], "\n")+2
		indent := body[:len(body)-len(strings.TrimLeft(body, " "))]
		body = strings.ReplaceAll("\n"+body, "\n"+indent, "\n")[1:]
		var texts []string
		runner := ""
		switch {
		case body == "":
			texts, line = []string{sourceEnv}, 0
		case language == "crontab":
			texts, runner = []string{body}, "run-crontab "
		case language == "zabbix":
			_, command, _ := strings.Cut(body, ",")
			texts, runner = []string{command}, "env -i /bin/sh -c "
		case strings.HasPrefix(body, "#!/bin/sh\n"):
			texts, runner = []string{body}, "env -i /bin/sh -c "
		case slices.Contains([]string{"", "sh", "bash", "shell", "console"}, language):
			if texts, err = splitCommands(body); err != nil {
				return nil, fmt.Errorf("line %d: %w", line, err)
			}
		case callsShoal.MatchString(body):
			return nil, fmt.Errorf("line %d: a block of %s has a command, which would not be run", line, language)
		}
		machine := onMachine.FindStringSubmatch(strings.TrimPrefix(body, "#!/bin/sh\n"))
		for _, text := range texts {
			c := typedCommand{line, text, text}
			if runner != "" {
				c.shell = runner + shellQuote(c.shell)
			}
			if machine != nil {
				hosts := strings.Replace(machine[1], "each node", "10.0.0.1 10.0.0.2 10.0.0.3", 1)
				c.shell = fmt.Sprintf("for machine in %s; do ssh root@$machine %s; done", hosts, shellQuote(c.shell))
			}
			all = append(all, c)
		}
	}
	return all, nil
}

// splitCommands lets bash say where each command ends. In a block with prompts, the other lines are output.
func splitCommands(block string) (all []string, err error) {
	hasPrompts, text := strings.Contains("\n"+block, "\n$ "), ""
	for line := range strings.Lines(block) {
		line, isPrompt := strings.CutPrefix(line, "$ ")
		if text == "" && (hasPrompts && !isPrompt || line[0] == '#' || strings.TrimSpace(line) == "") {
			continue
		}
		text += line
		if out, err := exec.Command("bash", "-nc", text).CombinedOutput(); err == nil && len(out) == 0 && !strings.HasSuffix(text, "\\\n") {
			all, text = append(all, strings.TrimSpace(text)), ""
		}
	}
	if text != "" {
		return nil, fmt.Errorf("bash cannot read this; if it is no command, put it into a fence with its language:\n%s", text)
	}
	return all, nil
}

// TestNoCommandHidesFromTheManualTest: neither the form of a block nor another product beside it keeps a command from being run.
func TestNoCommandHidesFromTheManualTest(t *testing.T) {
	for _, page := range []string{
		"Text\n\n    shoal wrong\n",
		"1. Text\n\n       shoal wrong\n",
		"```\nshoal wrong\n```\n",
		"* Text\n\n  ```sh\n  shoal wrong\n  ```\n",
		"```text\nshoal wrong\n```\n",
		"\n    $ shoal wrong\n    it's output\n",
		"\n    kubectl get pods\n    shoal wrong\n",
		"\n    kubectl get pods && shoal wrong\n",
		"\n    shoal wrong    # as with kubectl\n",
		"\n    for i in 1 2; do\n      shoal wrong\n",
	} {
		all, err := commandsOfPage(page)
		isRun := func(c typedCommand) bool { return c.needs() == "" && strings.Contains(c.shell, "shoal wrong") }
		if err == nil && !slices.ContainsFunc(all, isRun) {
			t.Errorf("%q is neither run nor refused: %v", page, all)
		}
	}
}
