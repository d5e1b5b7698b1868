package kube

import (
	"cmp"
	"context"
	"encoding/json"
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

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

const (
	// upgradeCheckTimeout is how long the check waits for nodes that are not ready: they may be restarting.
	upgradeCheckTimeout = 20 * time.Second
	// probeTimeout equals the timeout of the chart's readiness probe.
	probeTimeout = 3 * time.Second
	// defaultJobTimeout is the deadline of a job that is told none.
	defaultJobTimeout = 180 * time.Second
	// jobMargin lets the job end with its reason before its deadline, at which Kubernetes deletes the pod and its log.
	jobMargin = kubernetesTimeout + 5*time.Second

	skipCheckHint = "To go on anyway, set upgradeCheck.enabled=false, or give helm rollback --no-hooks"
	// Helm leaves a rollback pending if its hook fails. The job cannot tell a rollback from an upgrade.
	rollbackHint = "If this was a rollback, Helm now refuses upgrades (pending-rollback). To end that, delete its record: " +
		"`kubectl delete secret -n %s -l owner=helm,name=%s,status=pending-rollback`\n"
)

// WithUpgradeCheck makes the version command check an upgrade if the chart's job asks for it.
func WithUpgradeCheck(version *cobra.Command, check ConfigCheck) *cobra.Command {
	removes := version.Flags().Bool("remove-surplus-nodes", false, "for the job of the Helm chart")
	version.Flags().Lookup("remove-surplus-nodes").Hidden = true
	version.PostRunE = func(cmd *cobra.Command, _ []string) error {
		u := upgradeFromEnv(os.Getenv)
		u.checkConfig = check
		if u.removes = *removes; u.set == "" {
			return nil
		}
		err := u.run(cmd.Context(), cmd.OutOrStdout())
		if err != nil && u.release != "" {
			fmt.Fprintf(cmd.OutOrStdout(), rollbackHint, u.namespace, u.release)
		}
		return err
	}
	return version
}

// upgrade describes the StatefulSet as the chart is about to change it.
type upgrade struct {
	set string // the name of the StatefulSet
	// isUnchecked: the restarts of its pods need no check.
	isUnchecked bool

	release, namespace string

	checksum string // checksum of the pods' template
	image    string
	args     []string // of shoal serve

	checkConfig ConfigCheck // for args

	secrets      map[string]string // the names of the node's secrets, by the folder of their files
	ignoreSecret string            // the value upgradeCheck.ignoreSecret
	jobTimeout   time.Duration

	replicas    int // in the manifest; 0 if it leaves the number to the autoscaler
	maxReplicas int // 0 without autoscaling
	removes     bool
	token       string // of the HTTP API; may be empty
	reserve     uint64 // the disk space that a node must have left after it has got a replica
}

// upgradeFromEnv reads the variables of the chart's job.
func upgradeFromEnv(getenv func(string) string) upgrade {
	unchecked := getenv("SHOAL_UPGRADE_UNCHECKED_STATEFULSET")
	u := upgrade{
		set: cmp.Or(getenv("SHOAL_UPGRADE_STATEFULSET"), unchecked), isUnchecked: unchecked != "",
		release: getenv("SHOAL_UPGRADE_RELEASE"), namespace: getenv("SHOAL_UPGRADE_NAMESPACE"),
		checksum: getenv("SHOAL_UPGRADE_CHECKSUM"), image: getenv("SHOAL_UPGRADE_IMAGE"),
		args: strings.FieldsFunc(getenv("SHOAL_UPGRADE_ARGS"), func(r rune) bool { return r == '\n' }),

		ignoreSecret: getenv("SHOAL_UPGRADE_IGNORE_SECRET"),
	}
	_ = json.Unmarshal([]byte(getenv("SHOAL_UPGRADE_SECRETS")), &u.secrets) // without them, each fault counts as one of the values
	seconds, _ := strconv.Atoi(getenv("SHOAL_UPGRADE_TIMEOUT_SECONDS"))
	u.jobTimeout = cmp.Or(time.Duration(seconds)*time.Second, defaultJobTimeout)
	u.replicas, _ = strconv.Atoi(getenv("SHOAL_UPGRADE_REPLICAS"))
	u.maxReplicas, _ = strconv.Atoi(getenv("SHOAL_UPGRADE_MAX_REPLICAS"))
	u.token, _ = types.ReadToken(getenv("SHOAL_HTTP_TOKEN_FILE")) // the check of the files reports a bad one
	return u
}

func (u upgrade) pod(i int) string { return fmt.Sprint(u.set, "-", i) }

// run is the whole job.
func (u upgrade) run(ctx context.Context, out io.Writer) error {
	deadline := time.Now().Add(u.jobTimeout - jobMargin)
	var faulty []string
	if len(u.args) > 0 {
		c, faults := checkNodeFiles(u.checkConfig, u.args, os.Environ(), out)
		if faulty, faults = u.splitFaults(faults, out); len(faults) > 0 {
			return fmt.Errorf("a node would not start with these values: %s. Nothing was changed. %s", strings.Join(faults, "\n"), skipCheckHint)
		}
		if c != nil {
			u.reserve = uint64(c.MinFreeBytes) * 3 / 2 // as the directory's leader counts it
		}
	}
	k, err := inCluster(deadline, out)
	if err != nil {
		return fmt.Errorf("check the upgrade: %w. %s", err, skipCheckHint)
	}
	if len(faulty) > 0 {
		if err := u.judgeSecrets(ctx, k, faulty, out); err != nil {
			return err
		}
	}
	return u.await(ctx, k, upgradeCheckTimeout, out)
}

// await returns nil when the StatefulSet may change. timeout is how long it waits for nodes that are not ready.
func (u upgrade) await(ctx context.Context, k *kubernetes, timeout time.Duration, out io.Writer) error {
	set, err := u.readSet(ctx, k)
	if err != nil {
		return fmt.Errorf("%w. %s", err, skipCheckHint)
	} else if set == nil {
		return nil
	}
	from, to := set.Spec.Replicas, u.podsAfter(set)
	nodes := &Cluster{Set: u.set, Addrs: u.podAddrs(k, from), Token: u.token, Patience: timeout, Out: out}
	if most := max(to, u.maxReplicas); u.token != "" && from > 0 {
		if u.removes {
			err = nodes.Recall(ctx, most, from)
		} else if err := nodes.Recall(ctx, most, most); err != nil { // a later revision may have had scaleDown.enabled
			fmt.Fprintln(out, err)
		}
	}
	if err == nil && !u.isUnchecked {
		err = u.awaitRollout(ctx, k, timeout, out)
	}
	if err == nil && to < from {
		err = u.lower(ctx, k, nodes, set)
	}
	return err
}

// awaitRollout returns nil if the pods may restart. While nodes are not ready, it watches them until the
// timeout. A danger that it sees once is enough to refuse, because in a cluster without a spare node all
// nodes may be unready for a moment, which would hide the danger.
func (u upgrade) awaitRollout(ctx context.Context, k *kubernetes, timeout time.Duration, out io.Writer) error {
	var danger error
	for end := time.Now().Add(timeout); ; time.Sleep(time.Second) {
		r, err := u.read(ctx, k)
		if r.oldRelease != "" {
			return u.refuseOldRelease(k.namespace, r)
		}
		if err == nil && !slices.Contains(r.ready, false) {
			_, err = fmt.Fprintf(out, "the upgrade restarts %d pods, and none of them is down\n", len(r.ready))
			return err
		}
		danger = cmp.Or(r.danger(), danger)
		if time.Now().Before(end) && ctx.Err() == nil {
			continue
		}
		if err = cmp.Or(err, danger); err != nil {
			return fmt.Errorf("%w. %s", err, skipCheckHint)
		}
		_, err = fmt.Fprintln(out, "the upgrade stops no second node: it begins with one that is not ready")
		return err
	}
}

// statefulSet and nodePod contain the fields of Kubernetes' objects that the check uses.
type statefulSet struct {
	Metadata struct {
		Labels, Annotations map[string]string
		ManagedFields       []fieldManager
	}
	Spec struct {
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
		Phase      string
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

// readSet returns nil before the first installation.
func (u upgrade) readSet(ctx context.Context, k *kubernetes) (*statefulSet, error) {
	var set statefulSet
	code, err := k.call(ctx, http.MethodGet, "/apis/apps/v1/namespaces/"+k.namespace+"/statefulsets/"+u.set, nil, &set)
	if code == http.StatusNotFound {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("ask Kubernetes for the StatefulSet %s, which network policies must allow: %w", u.set, err)
	}
	return &set, nil
}

// readPods returns the first pods; one that is missing is empty. code is the HTTP status of an error.
func (u upgrade) readPods(ctx context.Context, k *kubernetes, count int) (_ []nodePod, code int, _ error) {
	pods := make([]nodePod, count)
	for i := range pods {
		if code, err := k.call(ctx, http.MethodGet, k.path("pods", u.pod(i)), nil, &pods[i]); err != nil && code != http.StatusNotFound {
			return nil, code, fmt.Errorf("ask Kubernetes for the pod %s: %w", u.pod(i), err)
		}
	}
	return pods, 0, nil
}

// changesPods reports whether the upgrade changes the pods' template.
func (u upgrade) changesPods(set *statefulSet) bool {
	image, _ := set.Spec.Template.node()
	return image != u.image || set.Metadata.Labels["checksum/pods"] != u.checksum
}

// read returns the state of the pods that the upgrade restarts: all of them, or none.
func (u upgrade) read(ctx context.Context, k *kubernetes) (rollout, error) {
	set, err := u.readSet(ctx, k)
	if set == nil {
		return rollout{}, err
	}
	if !u.changesPods(set) {
		return rollout{}, nil
	}
	count := set.Spec.Replicas
	if u.removes && u.maxReplicas == 0 { // the others are no members by then
		count = min(count, u.replicas)
	}
	pods, _, err := u.readPods(ctx, k, count)
	if err != nil {
		return rollout{}, err
	}
	return rollout{
		set: u.set, ready: readyPods(ctx, pods), unfinished: set.Status.CurrentRevision != set.Status.UpdateRevision,
		oldRelease: oldRelease(ctx, set, pods),
	}, nil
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
	_, isOK := probe(ctx, addr, "/readyz")
	return isOK
}

// probe returns a page of a node's HTTP listener, and whether the node has answered with success.
func probe(ctx context.Context, addr, path string) (page []byte, isOK bool) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+path, nil)
	if err != nil {
		return nil, false
	}
	direct := http.Client{Timeout: probeTimeout, Transport: &http.Transport{DisableKeepAlives: true}}
	answer, err := direct.Do(r)
	if err != nil {
		return nil, false
	}
	defer answer.Body.Close()
	page, err = io.ReadAll(answer.Body)
	return page, err == nil && answer.StatusCode == http.StatusOK
}

// rollout is the state of a StatefulSet whose pods are to be replaced.
type rollout struct {
	set        string
	ready      []bool // by the number of the pod
	unfinished bool   // an earlier update has not reached all pods
	oldRelease string // a release of the pods from which no rolling upgrade starts; "" if there is none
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
