package operate

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/migrate/userfile"
)

func userExportCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "export [FILE]", Short: "Write the users to a file, with their hashes and rules", Args: cobra.MaximumNArgs(1),
		Long: `Write the users to a file that "shoal user import" reads, or to standard output. The file
has the hashes of all secrets, so only you can read it.

JSON has one user in each line, after the rules of groups and of everybody. CSV is for
spreadsheets, and has only the users with their own rules. There, an apostrophe stands
before each string that a spreadsheet would take for a formula, a number or a date. The
import removes it.`,
	}
	a := apiFlags(cmd)
	format := cmd.Flags().String("format", "", "json or csv (default: csv if FILE ends with .csv, else json)")
	prefix := cmd.Flags().String("prefix", "", "export only names that begin with this")
	group := cmd.Flags().String("group", "", "export only members of this group")
	tenant := cmd.Flags().String("tenant", "", "export only users of this tenant")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		path := strings.Join(args, "")
		e := exporter{api: a, query: url.Values{}, progress: newProgress(cmd, 0), isCSV: strings.EqualFold(filepath.Ext(path), ".csv")}
		setParam(e.query, "prefix", *prefix)
		setParam(e.query, "group", *group)
		setParam(e.query, "tenant", *tenant)
		switch *format = strings.ToLower(*format); {
		case *format == "csv" || *format == "json":
			e.isCSV = *format == "csv"
		case *format != "":
			return cli.Usage(fmt.Errorf("--format %q: want json or csv", *format))
		case strings.HasPrefix(strings.ToLower(filepath.Ext(path)), ".xls"):
			return cli.Usage(fmt.Errorf("%s: the command writes no workbooks; spreadsheets open a file that ends with .csv", path))
		}
		write := func(w io.Writer) error { return e.write(cmd.Context(), w) }
		if path == "" || path == "-" {
			err = write(cmd.OutOrStdout())
		} else {
			err = writePrivateFile(path, write)
		}
		if e.progress.end(); err != nil {
			return err
		}
		if e.isCSV && e.lists > 0 {
			printNote(cmd, "CSV does not have the rules of groups and of everybody; an export as JSON has them")
		}
		fmt.Fprintf(cmd.ErrOrStderr(), "%d exported\n", e.progress.done)
		return nil
	}
	return cmd
}

// writePrivateFile replaces a file only when write has succeeded. Only the owner can read the result.
func writePrivateFile(path string, write func(io.Writer) error) error {
	if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file; without FILE the command writes to standard output", path)
	}
	f, err := os.CreateTemp(filepath.Dir(path), ".shoal-export-*")
	if err != nil {
		return fmt.Errorf("write %s: %w", path, errors.Unwrap(err))
	}
	defer os.Remove(f.Name())
	if err := errors.Join(write(f), f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

// exporter writes the cluster's users.
type exporter struct {
	api      *apiClient
	query    url.Values
	isCSV    bool
	progress *userProgress
	lists    int // how many lists of groups and everybody have rules
}

func (e *exporter) write(ctx context.Context, out io.Writer) error {
	lists, err := e.ruleLists(ctx)
	if err != nil {
		return err
	}
	resp, err := e.api.send(ctx, "export users", http.MethodGet, "/api/v1/users/export?"+e.query.Encode(), nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	w := bufio.NewWriterSize(out, 64<<10) // Flush reports the errors of earlier writes
	encoder := json.NewEncoder(cli.JSONWriter(w))
	writeUser := func(u *types.UserRecord) error { return encoder.Encode(u) }
	if e.lists = len(lists); e.isCSV {
		w.WriteString(userfile.CSVHeader)
		lists, writeUser = nil, func(u *types.UserRecord) error { return userfile.WriteCSV(w, u) }
	}
	for _, list := range lists {
		encoder.Encode(list)
	}
	for decoder := json.NewDecoder(resp.Body); ; e.progress.add(1) {
		var u types.UserRecord
		if err := decoder.Decode(&u); errors.Is(err, io.EOF) {
			return w.Flush()
		} else if err != nil {
			return fmt.Errorf("export users: the answer was cut short after %d users: %w", e.progress.done, err)
		}
		if err := writeUser(&u); err != nil {
			return err
		}
	}
}

// ruleLists returns the lists of everybody and of the groups, unless they are empty.
func (e *exporter) ruleLists(ctx context.Context) (lists []userfile.RuleList, err error) {
	groups, err := fetchList[types.Group](ctx, e.api, "groups", url.Values{}, "", math.MaxInt)
	if err != nil {
		return nil, err
	}
	owners := []ruleOwner{{}}
	for _, g := range groups.Items {
		if g.RuleCount > 0 {
			owners = append(owners, ruleOwner{group: g.Name})
		}
	}
	for _, owner := range owners {
		list, err := e.api.rules(ctx, owner)
		if err != nil {
			return nil, err
		}
		if len(list.Rules) > 0 || list.Default != "" {
			lists = append(lists, userfile.RuleList{Group: owner.group, Everybody: owner.group == "", Default: list.Default, Rules: list.Rules})
		}
	}
	return lists, nil
}
