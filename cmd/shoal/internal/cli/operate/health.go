package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

func healthCommand() *cobra.Command {
	var status health.Severity
	cmd := apiCommand("health", "List the present problems of the cluster, and what to do", func(a *apiClient, ctx context.Context) (*health.Report, error) {
		r, err := a.health(ctx)
		status = r.Status
		return r, err
	}, writeHealth)
	cmd.Long = `List the present problems of the cluster: since when, whom they affect, and what to do.

Any node answers for the whole cluster. Critical problems and warnings need action; notices
do not. A node that does not answer is a problem. Lost messages stay listed for a minute.

Exit codes: 0 nothing needs action, 3 something does, 1 if nobody could answer.`
	show := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := show(cmd, args); err != nil || status == health.Healthy {
			return err
		}
		return cli.Silent(cli.ExitNo)
	}
	return cmd
}

func (a *apiClient) health(ctx context.Context) (*health.Report, error) {
	r := new(health.Report)
	err := a.call(ctx, "check the cluster's health", http.MethodGet, "/api/v1/health", nil, r)
	if err == nil && r.Status == "" {
		err = errors.New("check the cluster's health: the answer is not that of a node (--http-addr names a node to ask)")
	}
	return r, err
}

// healthHeadline returns the status, and counts the problems that need action.
func healthHeadline(r *health.Report) (text string, urgent int) {
	for _, p := range r.Problems {
		if p.NeedsAction() {
			urgent++
		}
	}
	switch {
	case len(r.Problems) == 0:
		text = "no problems"
	case urgent == 0:
		text = "nothing needs action"
	case urgent == 1:
		text = "1 problem needs action"
	default:
		text = fmt.Sprint(urgent, " problems need action")
	}
	if !r.Complete {
		text += ", and the list is incomplete"
	}
	return visibleLine(string(r.Status)) + ": " + text, urgent
}

func writeHealth(out io.Writer, r *health.Report) error {
	var b strings.Builder
	headline, _ := healthHeadline(r)
	fmt.Fprintln(&b, headline)
	for _, p := range r.Problems {
		var affected []string
		for _, who := range p.Affected {
			affected = append(affected, who.String())
		}
		if p.MoreAffected > 0 {
			affected = append(affected, fmt.Sprintf("and at least %d more", p.MoreAffected))
		}
		fmt.Fprintf(&b, "\n%s\n  since   %s (%s)\n  affects %s\n  to do   %s\n", problemLine(&p), p.Since.Local().Format(time.DateTime+" MST"),
			health.Span(time.Duration(p.SinceSeconds)*time.Second), visibleLine(strings.Join(affected, ", ")), visibleLine(p.Action))
	}
	if q := r.LongestBacklog; q != nil && q.FullInSeconds > 0 {
		fmt.Fprintf(&b, "\nThe longest queue is that of %s, with %d messages. It has room for about %s.\n",
			quoteName(q.Client), q.Queued, health.Span(time.Duration(q.FullInSeconds)*time.Second))
	}
	if at := r.LastBackup; !at.IsZero() {
		fmt.Fprintf(&b, "\nThe last backup was taken at %s, %s ago.\n", at.Local().Format(time.DateTime+" MST"), health.Span(max(r.Time.Sub(at), 0)))
	}
	_, err := io.WriteString(out, b.String())
	return err
}

func problemLine(p *health.Problem) string {
	return visibleLine(fmt.Sprintf("%-9s %s", strings.ToUpper(string(p.Severity)), p.Summary))
}

// healthLines returns the worst problems, for top. That is useful without them.
func (a *apiClient) healthLines(ctx context.Context) string {
	const most, columns = 3, 80
	r, err := a.health(ctx)
	if err != nil {
		return "health unknown (see shoal health)"
	}
	text, urgent := healthHeadline(r)
	if len(r.Problems) > 0 {
		text += " (see shoal health)"
	}
	for _, p := range r.Problems[:min(urgent, most)] {
		line := []rune(problemLine(&p))
		if len(line) > columns {
			line = append(line[:columns-1], '…')
		}
		text += "\n" + string(line)
	}
	return text
}

// visibleLine keeps a text of a client or a target from passing for further lines of the output.
func visibleLine(text string) string {
	return cli.Visible(strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r == '\n' || r == '\t' }), " "))
}
