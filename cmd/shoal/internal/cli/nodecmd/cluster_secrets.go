package nodecmd

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cluster/trust"
)

func clusterSecretsCommand() *cobra.Command {
	var days int
	cmd := &cobra.Command{
		Use:   "secrets DIR [HOST...]",
		Short: "Create the certificates and the gossip key for the connections between nodes",
		Long: `Create the certificates and the gossip key for the connections between nodes.

HOST is the name or address at which other nodes reach a node: its
--advertise-host. The command writes ca.crt, ca.key and gossip.key into DIR, and
HOST.crt and HOST.key for each host. It keeps a CA and a gossip key that exist:
run it again for more nodes, or to renew certificates.

Each node gets ca.crt, gossip.key and its own two files:

  shoal serve --cluster-ca=ca.crt --cluster-cert=HOST.crt --cluster-key=HOST.key \
    --gossip-key-file=gossip.key ...

ca.key can sign certificates for new nodes: do not store it on a node.`,
		Args: cobra.MinimumNArgs(1),
	}
	cmd.Flags().IntVar(&days, "days", 825, "days that the nodes' certificates are valid")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		written, err := trust.Create(args[0], trust.EachOne(args[1:]), time.Duration(days)*24*time.Hour)
		for _, path := range written {
			fmt.Fprintln(cmd.OutOrStdout(), path)
		}
		if end, endErr := trust.AuthorityEnd(args[0]); err == nil && endErr == nil && len(args) > 1 && time.Until(end).Hours()/24 < float64(days-1) {
			cmd.PrintErrf("note: the CA expires on %s, so the new certificates last less than %d days; replace the CA before then\n", end.Format(time.DateOnly), days)
		}
		return err
	}
	return cmd
}
