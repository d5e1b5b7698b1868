package operate

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
)

// writeMembers prints one line for each node, and the reason if moves of replicas have to
// wait.
func writeMembers(out io.Writer, o *report.Overview) error {
	if len(o.Members) == 0 {
		_, err := fmt.Fprintln(out, "this node has not joined the cluster yet: shoal cluster status says what it waits for")
		return err
	}
	w := cli.NewTableWriter(out)
	fmt.Fprintln(w, "NODE\tSTATE\tREADY\tLEADS\tREPLICAS\tDISK FREE\tBUILD\tVERSION\tBOOT\tDISK\tMQTT\tHTTP\tHOST")
	for _, m := range o.Members {
		state := m.State
		if m.Wish != "" {
			state += ", " + m.Wish
		}
		ready := yesNo(m.Ready)
		switch {
		case m.Reason != "":
			ready += ": " + m.Reason
		case m.Ready && m.Wish != "" && slices.ContainsFunc(o.Members, func(x report.Member) bool { return x.Ready && x.Wish == "" }):
			ready = "no: " + m.Wish // its /readyz says so while other nodes take its clients
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%d\t%s\t%s\t%d\t%d\t%s\t%s\t%s\t%s\n", m.Node, state, ready, m.Leads, m.Replicas,
			diskFree(m.DiskFree), orDash(m.Build), m.Version, m.Boot, m.Disk, orDash(m.MQTT), orDash(m.HTTP), orDash(hostText(m)))
	}
	if err := w.Flush(); err != nil {
		return err
	}
	if err := writeRoundTrips(out, o); err != nil {
		return err
	}
	if err := writeCutLinks(out, o); err != nil {
		return err
	}
	return writeRedundancy(out, o)
}

// writeRoundTrips prints a table of the round trips between the nodes that answer.
func writeRoundTrips(out io.Writer, o *report.Overview) error {
	up := slices.DeleteFunc(slices.Clone(o.Members), func(m report.Member) bool { return m.State != "up" })
	if len(up) < 2 || !slices.ContainsFunc(up, func(m report.Member) bool { return len(m.RoundTrips) > 0 }) {
		return nil
	}
	w := cli.NewTableWriter(out)
	fmt.Fprint(w, "\nROUND TRIP")
	for _, to := range up {
		fmt.Fprint(w, "\tto ", to.Node)
	}
	for _, from := range up {
		fmt.Fprint(w, "\nfrom ", from.Node)
		for _, to := range up {
			if ms, known := from.RoundTrips[to.Node]; known {
				fmt.Fprintf(w, "\t%.1f ms", ms)
			} else {
				fmt.Fprint(w, "\t-")
			}
		}
	}
	fmt.Fprintln(w)
	return w.Flush()
}

// writeCutLinks names the links between nodes that do not work.
func writeCutLinks(out io.Writer, o *report.Overview) error {
	var lines string
	for _, m := range o.Members {
		for _, l := range m.CutLinks {
			way := "relayed by " + l.Via
			if l.Via == "" {
				way = "no relay through other nodes"
			}
			if l.LosesLargePackets {
				way += "; only large packets are lost: check the MTU"
			}
			lines += fmt.Sprintf("cut link: %s -> %s, %s\n", l.From, l.To, way)
		}
	}
	if lines == "" {
		return nil
	}
	_, err := fmt.Fprint(out, "\n", lines)
	return err
}

// writeDownNodes names the nodes that downNodes has returned.
func writeDownNodes(out io.Writer, nodes []string) error {
	if len(nodes) == 0 {
		return nil
	}
	_, err := fmt.Fprintf(out, "\nnot asked, because they do not answer: %s. Their data is missing here.\n", strings.Join(nodes, ", "))
	return err
}

// hostText returns a node's host and zone.
func hostText(m report.Member) string {
	if m.Zone == "" {
		return m.Host
	}
	return orDash(m.Host) + " (" + m.Zone + ")"
}

// diskFree formats a number of bytes.
func diskFree(n uint64) string {
	switch {
	case n == 0:
		return "-"
	case n < 10<<30:
		return fmt.Sprintf("%d MiB", n>>20)
	}
	return fmt.Sprintf("%d GiB", n>>30)
}

func writeWaiting(out io.Writer, o *report.Overview) error {
	if o.Waiting == "" {
		return nil
	}
	_, err := fmt.Fprintf(out, "\nwaiting: %s\n", o.Waiting)
	return err
}

// writeShards prints one line for each shard.
func writeShards(out io.Writer, o *report.Overview) error {
	w := cli.NewTableWriter(out)
	fmt.Fprintln(w, "SHARD\tLEADER\tSLOTS\tSESSIONS\tQUEUED\tRETAINED\tOUTBOX\tREPLICAS")
	for _, s := range o.Shards {
		var replicas []string
		for _, r := range s.Replicas {
			replicas = append(replicas, replicaText(r))
		}
		fmt.Fprintf(w, "%s\t%s\t%d\t%d\t%d\t%d\t%d\t%s\n", s.Shard, orDash(s.Leader), s.Slots, s.Sessions, s.Queued, s.Retained, s.Outbox,
			strings.Join(replicas, ", "))
	}
	if err := w.Flush(); err != nil {
		return err
	}
	return writeRedundancy(out, o)
}

// replicaText returns the node of a replica, and what is unusual about the replica.
func replicaText(r report.Replica) string {
	var more []string
	if r.State != "leader" && r.State != "follower" {
		more = append(more, r.State)
	}
	if r.Change != "" {
		more = append(more, r.Change)
	}
	if r.Behind > maxNormalLag {
		more = append(more, fmt.Sprintf("%d behind", r.Behind))
	}
	if len(more) == 0 {
		return r.Node
	}
	return r.Node + " (" + strings.Join(more, ", ") + ")"
}

// maxNormalLag is the largest lag, in entries, that is not shown. Such a lag is normal, because
// nodes are asked one after the other while they apply entries.
const maxNormalLag = 1000
