package command

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
)

const (
	// upgradeCheckTimeout is how long the check waits for nodes that are not ready: they may be restarting.
	upgradeCheckTimeout = 20 * time.Second
	// probeTimeout equals the timeout of the chart's readiness probe.
	probeTimeout = 3 * time.Second

	skipCheckHint = "To go on anyway, set upgradeCheck.enabled=false, or give helm rollback --no-hooks"
)

// WithUpgradeCheck makes the version command check an upgrade if the chart's job asks for it. The job
// has no command of its own, because it also has to pass with the image of a release that lacks one.
func WithUpgradeCheck(version *cobra.Command) *cobra.Command {
	version.PostRunE = func(cmd *cobra.Command, _ []string) error {
		u := upgradeFromEnv(os.Getenv)
		if u.set == "" {
			return nil
		}
		k, err := inCluster()
		if err != nil {
			return fmt.Errorf("check the upgrade: %w. %s", err, skipCheckHint)
		}
		return u.await(cmd.Context(), k, upgradeCheckTimeout, cmd.OutOrStdout())
	}
	return version
}

// upgrade describes the StatefulSet as the chart is about to change it.
type upgrade struct {
	set      string // the StatefulSet's name
	checksum string // checksum of the pods' template
	image    string
}

// upgradeFromEnv reads the variables of the chart's job.
func upgradeFromEnv(getenv func(string) string) upgrade {
	return upgrade{set: getenv("SHOAL_UPGRADE_STATEFULSET"), checksum: getenv("SHOAL_UPGRADE_CHECKSUM"), image: getenv("SHOAL_UPGRADE_IMAGE")}
}

// await returns nil if the upgrade is safe. While nodes are not ready, it watches them until the
// timeout. A danger that it sees once is enough to refuse, because in a cluster without a spare node all
// nodes may be unready for a moment, which would hide the danger.
func (u upgrade) await(ctx context.Context, k *kubernetes, timeout time.Duration, out io.Writer) error {
	var danger error
	for end := time.Now().Add(timeout); ; time.Sleep(time.Second) {
		r, err := u.read(ctx, k)
		if err == nil && !slices.Contains(r.ready, false) {
			_, err = fmt.Fprintf(out, "the upgrade may go on: it restarts %d pods, and none of them is down\n", len(r.ready))
			return err
		}
		danger = cmp.Or(r.danger(), danger)
		if time.Now().Before(end) && ctx.Err() == nil {
			continue
		}
		if err = cmp.Or(err, danger); err != nil {
			return fmt.Errorf("%w. %s", err, skipCheckHint)
		}
		_, err = fmt.Fprintln(out, "the upgrade may go on: it begins with a node that is not ready")
		return err
	}
}

// statefulSet and nodePod contain the fields of Kubernetes' objects that the check uses.
type statefulSet struct {
	Metadata struct{ Labels map[string]string }
	Spec     struct {
		Replicas int
		Template nodePod
	}
	Status struct{ CurrentRevision, UpdateRevision string }
}

type nodePod struct {
	Metadata struct{ DeletionTimestamp string }
	Spec     struct {
		Containers []struct {
			Name, Image string
			Ports       []struct {
				Name          string
				ContainerPort int
			}
		}
	}
	Status struct {
		PodIP      string
		Conditions []podCondition
	}
}

type podCondition struct{ Type, Status string }

func (p *nodePod) isReady() bool {
	return p.Metadata.DeletionTimestamp == "" && slices.Contains(p.Status.Conditions, podCondition{"Ready", "True"})
}

// node returns the image of the pod's node, and the address of its HTTP listener.
func (p *nodePod) node() (image, addr string) {
	for _, c := range p.Spec.Containers {
		if c.Name != "shoal" {
			continue
		}
		image = c.Image
		for _, port := range c.Ports {
			if port.Name == "http" && p.Status.PodIP != "" {
				addr = net.JoinHostPort(p.Status.PodIP, strconv.Itoa(port.ContainerPort))
			}
		}
	}
	return image, addr
}

// read returns the state of the pods that the upgrade restarts: all of them, or none.
func (u upgrade) read(ctx context.Context, k *kubernetes) (rollout, error) {
	var set statefulSet
	code, err := k.call(ctx, http.MethodGet, "/apis/apps/v1/namespaces/"+k.namespace+"/statefulsets/"+u.set, nil, &set)
	if code == http.StatusNotFound { // the first installation
		return rollout{}, nil
	}
	if err != nil {
		return rollout{}, fmt.Errorf("ask Kubernetes for the StatefulSet %s, which network policies must allow: %w", u.set, err)
	}
	if image, _ := set.Spec.Template.node(); image == u.image && set.Metadata.Labels["checksum/pods"] == u.checksum {
		return rollout{}, nil
	}
	pods := make([]nodePod, set.Spec.Replicas)
	for i := range pods {
		name := fmt.Sprint(u.set, "-", i)
		if code, err := k.call(ctx, http.MethodGet, k.path("pods", name), nil, &pods[i]); err != nil && code != http.StatusNotFound {
			return rollout{}, fmt.Errorf("ask Kubernetes for the pod %s: %w", name, err)
		}
	}
	return rollout{set: u.set, ready: readyPods(ctx, pods), unfinished: set.Status.CurrentRevision != set.Status.UpdateRevision}, nil
}

// readyPods reports which pods are ready. It also asks the nodes themselves, because Kubernetes takes
// up to a minute to notice a lost host. If no node confirms, a network policy may be blocking the probes,
// so only the status in Kubernetes counts.
func readyPods(ctx context.Context, pods []nodePod) []bool {
	listed, confirmed := make([]bool, len(pods)), make([]bool, len(pods))
	var probes sync.WaitGroup
	for i := range pods {
		listed[i] = pods[i].isReady()
		if _, addr := pods[i].node(); listed[i] && addr != "" {
			probes.Go(func() { confirmed[i] = probeReady(ctx, addr) })
		}
	}
	probes.Wait()
	if slices.Contains(confirmed, true) {
		return confirmed
	}
	return listed
}

// probeReady asks /readyz, which all releases answer without a token.
func probeReady(ctx context.Context, addr string) bool {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/readyz", nil)
	if err != nil {
		return false
	}
	direct := http.Client{Timeout: probeTimeout, Transport: &http.Transport{DisableKeepAlives: true}}
	answer, err := direct.Do(r)
	if err != nil {
		return false
	}
	defer answer.Body.Close()
	return answer.StatusCode == http.StatusOK
}

// rollout is the state of a StatefulSet whose pods are to be replaced.
type rollout struct {
	set        string
	ready      []bool // by the number of the pod
	unfinished bool   // an earlier update has not reached all pods
}

// danger returns an error if Kubernetes would stop a ready node while another one is down. It replaces
// the pods from the highest number down and waits for each, but does not look at those below. An update
// that is stuck at the highest pod may always be followed by another, which is how it is repaired. The
// template shoal.checkRollout has the same rule.
func (r rollout) danger() error {
	var down []string
	stopped := ""
	for i, ready := range r.ready {
		if name := fmt.Sprint(r.set, "-", i); !ready {
			down = append(down, name)
		} else if len(down) > 0 {
			stopped = name
		}
	}
	if stopped == "" || r.unfinished && !r.ready[len(r.ready)-1] {
		return nil
	}
	return fmt.Errorf("the upgrade would stop %s while other nodes are not ready (%s), and the cluster could lose its majority. Nothing was changed. "+
		"Bring them back first: see A lost host in docs/kubernetes.md. If this upgrade repairs them, set updateStrategy.type=OnDelete and delete their pods",
		stopped, strings.Join(down, ", "))
}
