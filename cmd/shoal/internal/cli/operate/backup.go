package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cluster/backup"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	shoalpb "github.com/shoalmq/shoal/proto"
)

func backupCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup FILE",
		Short: "Take a backup of the running cluster",
		Long: `Take a backup of the running cluster.

The cluster serves its clients meanwhile. The backup has the persistent sessions with
their subscriptions and queues, retained messages, Wills, and the state of QoS 2
exchanges. It has every message that was acknowledged before the command began.
Messages that are published later may be missing. It has the cluster's users with
their hashes, its rules, and its connectors, with their secrets if secrets-key-file
encrypts them. It has the histories; with --histories=false, only their definitions
and the messages that a connector or a persistent session has not read. The lines
"left out" say what it lacks.

FILE appears when the backup is complete. If it is the backup of another cluster, that
one is kept as FILE.ID, with the id of its cluster. If no replica can read a file of a
history, the command warns, and keeps the former backup as FILE.ID, with that backup's
id. With - the backup goes to the standard output; then check the exit code, or the
result with --check.

Each node needs free disk space for a copy of the shards that it leads, without the
files of long queues.`,
		Args: cobra.ExactArgs(1),
	}
	a := apiFlags(cmd)
	check := cmd.Flags().Bool("check", false, "check FILE and show what is in it; this needs no cluster")
	keep := cmd.Flags().Int("keep", 1, "how many backups to keep: former ones become FILE.1, FILE.2 and so on")
	cmd.Flags().Bool("histories", true, "include all messages of histories; false for only the unread ones")
	retry := cmd.Flags().Duration("retry-for", 0, "how long to try again while no node can begin the backup (SHOAL_API_RETRY_FOR)")
	output := cli.OutputFlag(cmd, "table")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if text := os.Getenv("SHOAL_API_RETRY_FOR"); text != "" && !cmd.Flags().Changed("retry-for") {
			var err error
			if *retry, err = time.ParseDuration(text); err != nil {
				return cli.Usage(fmt.Errorf("SHOAL_API_RETRY_FOR %q: want a duration such as 5m", text))
			}
		}
		a.retryUntil = time.Now().Add(*retry)
		if *keep < 1 {
			return cli.Usage(fmt.Errorf("--keep %d: want 1 or more", *keep))
		}
		write := func(c *backup.Contents, out io.Writer) error {
			return output.Write(out, summarizeBackup(c), func(w io.Writer) error { return writeBackupSummary(w, c) })
		}
		switch {
		case *check:
			file, c, err := openBackup(args[0], cmd.ErrOrStderr())
			if err != nil {
				return err
			}
			return errors.Join(write(c, cmd.OutOrStdout()), file.Close())
		case args[0] == "-":
			c, err := a.download(cmd.Context(), "the standard output", cmd.OutOrStdout())
			if err != nil {
				return err
			}
			a.confirmBackup(cmd.Context())
			return write(c, cmd.ErrOrStderr())
		}
		c, err := a.downloadTo(cmd.Context(), args[0], *keep)
		if err != nil {
			return err
		}
		a.confirmBackup(cmd.Context())
		return write(c, cmd.OutOrStdout())
	}
	return cmd
}

// confirmBackup tells the cluster that a backup is stored. The backup is good also if that fails.
func (a *apiClient) confirmBackup(parent context.Context) {
	ctx, cancel := context.WithTimeout(parent, 10*time.Second)
	defer cancel()
	_ = a.call(ctx, "confirm the backup", http.MethodPost, "/api/v1/backup/confirm", struct{}{}, new(struct{}))
}

func restoreCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Load a backup into a new cluster",
		Long: `Load a backup into a new cluster.

The cluster may have another number of nodes and shards than the one of the backup.
It must have no sessions or messages: start the nodes with empty data directories and
--await-restore, which holds clients and connectors until the restore has ended. The
command first reads the whole file and changes nothing if it is damaged. If it is
interrupted, run it again with the same file. The backup's users, rules and connectors
replace those of the same names. "shoal connector list" shows which lack their secrets.

What clients notice:
- What happened after the backup is forgotten: messages, subscriptions, sessions.
  Users that were removed or disabled since then can log in again.
- Messages that subscribers have acknowledged since the backup come again, also with
  QoS 2. A QoS 2 message comes once if its PUBREC was stored before the backup.
- A publisher that repeats a QoS 2 message which got its PUBREC before the backup
  does not duplicate it. If the message was sent later, it may arrive twice.
- All clients count as disconnected: Wills are published, unless their clients come
  back within the Will Delay Interval. Session Expiry Intervals begin anew.
  With client-status, those that were connected at the backup are announced as offline.
- Message Expiry Intervals have gone on since the backup.`,
		Args: cobra.ExactArgs(1),
	}
	a := apiFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		file, c, err := openBackup(args[0], cmd.ErrOrStderr())
		if err != nil {
			return err
		}
		defer file.Close()
		out := cmd.OutOrStdout()
		if err := writeBackupSummary(out, c); err != nil {
			return err
		}
		var slots types.Slots
		look := func(ctx context.Context) ([]uint32, []uint32, error) {
			slots = types.Slots{}
			err := a.call(ctx, "ask for the shards", http.MethodGet, "/api/v1/restore", nil, &slots)
			return slots.Slots, slots.Retained, err
		}
		if _, _, err := look(cmd.Context()); err != nil {
			return err
		}
		if c.HasFiles() && !slots.Files {
			return errors.New("this backup needs a cluster whose nodes all run this release. Nothing was restored: upgrade them, and try again")
		}
		if c.HasTenants() { // an older node would take their users for the operator's
			if err := a.call(cmd.Context(), "restore tenants", http.MethodGet, "/api/v1/tenants?limit=1", nil, new(struct{})); err != nil {
				return err
			}
		}
		r := &backup.Restore{File: file, Contents: c, Slots: slots.Slots, Retained: slots.Retained, Look: look, Load: a.loadPart, LoadUsers: a.loadUsers, Progress: func(text string) { fmt.Fprintln(out, "restoring:", text) }}
		r.Replaces = slots.Awaited
		r.BacklogProgress = newMeter(out).backlog("restoring")
		if slots.WallMs != 0 {
			r.Now = time.UnixMilli(slots.WallMs)
		}
		if err := r.Run(cmd.Context()); err != nil {
			return addRestoreAdvice(err)
		}
		if r.Replaces {
			a.awaitReady(cmd.Context())
		}
		text := "restored"
		if r.Before {
			text = "the cluster was restored from this backup before: nothing was changed"
		}
		_, err = fmt.Fprintln(out, text)
		return err
	}
	return cmd
}

// awaitReady gives a node that has awaited a restore the time to notice its end, so that a script can go on.
func (a *apiClient) awaitReady(parent context.Context) {
	ctx, cancel := context.WithTimeout(parent, 10*time.Second)
	defer cancel()
	base, client, err := a.target()
	for err == nil && ctx.Err() == nil && probe(ctx, client, base+"/readyz") != http.StatusOK {
		task.Pause(ctx, 50*time.Millisecond)
	}
}

// addRestoreAdvice adds to the error of a restore what the operator can do.
func addRestoreAdvice(err error) error {
	if errors.Is(err, backup.ErrNotEmpty) {
		return fmt.Errorf("%w. Nothing was restored. Start the nodes with empty data directories and --await-restore, which keeps clients and bridges out, and try again", err)
	}
	return fmt.Errorf("%w. The cluster refuses clients until the backup is restored: run the command again, or begin anew with empty data directories", err)
}

// openBackup opens a file and checks all of it.
func openBackup(name string, progress io.Writer) (*os.File, *backup.Contents, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, nil, err
	}
	c, err := backup.ReadWithProgress(file, newMeter(progress).backlog("checking"))
	if err != nil {
		file.Close()
		return nil, nil, fmt.Errorf("%s: %w", name, err)
	}
	return file, c, nil
}

const (
	// maxLoadAttempts is how often a part is sent while no node answers, at intervals of api.pollInterval.
	maxLoadAttempts = 60

	// minLoadBytesPerSecond is the lowest rate at which a slow connection and a slow disk are expected to take a
	// part. A part may have a message of 256 MiB.
	minLoadBytesPerSecond = 1 << 20
)

// loadUsers loads some of the users and rules of a backup.
func (a *apiClient) loadUsers(ctx context.Context, part *shoalpb.BackupUsers) error {
	data, err := part.MarshalVT()
	if err == nil {
		_, err = a.load(ctx, types.Restore{Users: data})
	}
	return err
}

// loadPart loads a part of a backup into a shard.
func (a *apiClient) loadPart(ctx context.Context, shard uint32, part *shoalpb.Load) (*shoalpb.LoadReply, error) {
	body := types.Restore{Shard: shard}
	if part != nil {
		var err error
		if body.Part, err = part.MarshalVT(); err != nil {
			return nil, err
		}
	}
	return a.load(ctx, body)
}

// load sends a part of a backup. It tries again if the node does not answer.
func (a *apiClient) load(ctx context.Context, body types.Restore) (*shoalpb.LoadReply, error) {
	for try := 1; ; try++ {
		var r types.Restored
		limited, cancel := context.WithTimeout(ctx, requestTimeout+time.Duration(len(body.Part)/minLoadBytesPerSecond)*time.Second)
		err := a.callWithoutTimeout(limited, "restore a part of the backup", http.MethodPost, "/api/v1/restore", body, &r)
		cancel()
		if err == nil {
			return &shoalpb.LoadReply{Refused: r.Refused, Outbox: r.Outbox, Left: r.Left, Loaded: r.Loaded, TailRecords: r.TailRecords}, nil
		}
		if !errors.As(err, new(unreachableError)) || try == maxLoadAttempts {
			return nil, err
		}
		select {
		case <-time.After(a.pollInterval):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// backupSummary is what a backup contains, as JSON.
type backupSummary struct {
	ID              string    `json:"id"`
	ClusterID       string    `json:"cluster_id"`
	Build           string    `json:"build"`
	Taken           time.Time `json:"taken"`
	Bytes           int64     `json:"bytes"`
	Shards          int       `json:"shards"`
	Sessions        uint64    `json:"sessions"`
	Subscriptions   uint64    `json:"subscriptions"`
	Queued          uint64    `json:"queued"`
	Retained        uint64    `json:"retained"`
	Wills           uint64    `json:"wills"`
	Exchanges       uint64    `json:"qos2_exchanges"`
	Users           uint64    `json:"users,omitempty"`
	Rules           uint64    `json:"rules,omitempty"`
	Histories       uint64    `json:"histories,omitempty"`
	HistoryMessages uint64    `json:"history_messages,omitempty"`
	// LeftOutMessages and Unreadable are those of histories. WithoutSecrets names connectors.
	LeftOutMessages uint64   `json:"left_out_history_messages,omitempty"`
	Unreadable      uint64   `json:"unreadable_history_messages,omitempty"`
	WithoutSecrets  []string `json:"connectors_without_secrets,omitempty"`
	// Again lists the shards that are in the file more than once, because a node was lost while it sent.
	Again []uint32 `json:"again,omitempty"`
}

func summarizeBackup(c *backup.Contents) backupSummary {
	x := backupSummary{
		ID: c.Head.Id, ClusterID: c.Head.ClusterId, Build: c.Head.Build, Taken: time.UnixMilli(c.Head.AtMs).UTC(), Bytes: c.Bytes, Shards: len(c.Shards),
		Sessions: c.Counts.Sessions, Subscriptions: c.Counts.Subscriptions, Queued: c.Counts.Queued, Retained: c.Counts.Retained,
		Wills: c.Counts.Wills, Exchanges: c.Counts.Exchanges, Users: c.Counts.Users, Rules: c.Counts.Rules,
		Histories: c.Counts.Histories, HistoryMessages: c.Counts.HistoryMessages, WithoutSecrets: c.WithoutSecrets,
		LeftOutMessages: c.LeftOutMessages, Unreadable: c.UnreadableMessages,
	}
	for _, s := range c.Shards {
		if s.Again > 0 {
			x.Again = append(x.Again, s.Begin.Shard)
		}
	}
	return x
}

func writeBackupSummary(out io.Writer, c *backup.Contents) error {
	x := summarizeBackup(c)
	w := cli.NewTableWriter(out)
	fmt.Fprintf(w, "backup\t%s\ntaken\t%s, by version %s\ncluster\t%s, %d shards\nsize\t%d bytes\n",
		x.ID, x.Taken.Format(time.RFC3339), orDash(x.Build), orDash(x.ClusterID), x.Shards, x.Bytes)
	fmt.Fprintf(w, "sessions\t%d\nsubscriptions\t%d\nqueued messages\t%d\nretained messages\t%d\nWills\t%d\nQoS 2 exchanges\t%d\n",
		x.Sessions, x.Subscriptions, x.Queued, x.Retained, x.Wills, x.Exchanges)
	if x.Users+x.Rules > 0 {
		fmt.Fprintf(w, "users\t%d\nrules\t%d\n", x.Users, x.Rules)
	}
	if x.Histories > 0 {
		fmt.Fprintf(w, "histories\t%d, with %s\n", x.Histories, messagesText(x.HistoryMessages))
	}
	if len(x.Again) > 0 {
		fmt.Fprintf(w, "begun again\tshards %v: a node failed during the transfer\n", x.Again)
	}
	if x.LeftOutMessages > 0 {
		fmt.Fprintf(w, "left out\t%s of histories: --histories=true includes them\n", messagesText(x.LeftOutMessages))
	}
	if x.Unreadable > 0 {
		fmt.Fprintf(w, "left out\t%s of histories, in files that no replica could read\n", messagesText(x.Unreadable))
	}
	if len(x.WithoutSecrets) > 0 {
		fmt.Fprintf(w, "left out\tthe secrets of these connectors, which no secrets-key-file encrypts: %s\n", strings.Join(x.WithoutSecrets, ", "))
	}
	fmt.Fprintln(w, "left out\tbans, and the nodes' files: keep a copy of their configuration, certificates and keys")
	return w.Flush()
}
