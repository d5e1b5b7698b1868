// Package kafkatest runs Apache Kafka for tests, and reads the committed records of it and of kfake.
package kafkatest

import (
	"bytes"
	"context"
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

var (
	//go:embed testdata/pom.xml
	pom []byte
	//go:embed testdata/Consume.java
	consumer []byte
)

// WantsApache reports whether SHOAL_INTEROP allows tests to download and run Apache Kafka.
func WantsApache() bool {
	chosen := strings.Fields(os.Getenv("SHOAL_INTEROP"))
	return slices.Contains(chosen, "all") || slices.Contains(chosen, "kafka")
}

// Apache is one process of Apache Kafka on loopback. It creates missing topics, with three partitions.
type Apache struct {
	addr, classPath, dir string
	process              *targettest.Process
}

// StartApache runs a broker at addr until the test ends. It tells its clients to connect to advertised.
func StartApache(t testing.TB, addr, advertised string) *Apache {
	t.Helper()
	a := &Apache{addr: addr, classPath: install(t), dir: t.TempDir()}
	config := fmt.Appendf(nil, `process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://%s,CONTROLLER://%s
advertised.listeners=PLAINTEXT://%s
controller.listener.names=CONTROLLER
controller.quorum.voters=1@%[2]s
log.dirs=data
num.partitions=3
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
log.cleaner.dedupe.buffer.size=2097152
`, addr, targettest.UnusedAddr(t), advertised)
	targettest.Must(t, os.WriteFile(filepath.Join(a.dir, "config"), config, 0o600))
	targettest.Must(t, os.WriteFile(filepath.Join(a.dir, "Consume.java"), consumer, 0o600))
	output(t, a.java("kafka.tools.StorageTool", "format", "--cluster-id", "c2hvYWwtaW50ZXJvcC0wMQ", "--config", "config"))
	t.Cleanup(a.Crash)
	a.Resume(t)
	return a
}

// install fetches Kafka's jars into the user's cache, and returns the class path.
func install(t testing.TB) string {
	cache, err := os.UserCacheDir()
	targettest.Must(t, err)
	dir := filepath.Join(cache, "shoal-interop", fmt.Sprintf("kafka-%.4x", sha256.Sum256(pom)))
	if _, err := os.Stat(dir); err != nil {
		t.Logf("installing into %s", dir)
		output(t, exec.Command("mvn", "--batch-mode", "--quiet", "--file", targettest.File(t, string(pom)),
			"dependency:copy-dependencies", "-DoutputDirectory="+dir+".new"))
		targettest.Must(t, os.Rename(dir+".new", dir))
	}
	return filepath.Join(dir, "*")
}

func output(t testing.TB, cmd *exec.Cmd) []byte {
	t.Helper()
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%.4000s%s", cmd, err, out, &stderr)
	}
	return out
}

func (a *Apache) java(args ...string) *exec.Cmd {
	cmd := exec.Command("java", append([]string{"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m", "-cp", a.classPath}, args...)...)
	cmd.Dir = a.dir
	return cmd
}

// Crash kills the broker.
func (a *Apache) Crash() {
	if a.process != nil {
		a.process.Stop(os.Kill)
		a.process = nil
	}
}

// Resume starts the broker after Crash, and waits until it listens. It takes transactions only some time later.
func (a *Apache) Resume(t testing.TB) {
	t.Helper()
	a.process = targettest.StartProcess(t, a.java("kafka.Kafka", "config"), filepath.Join(a.dir, "log"), targettest.Listens(a.addr))
}

// Committed reads a topic with Kafka's own consumer. The records have only their key, their value, and the header shoal-id.
func (a *Apache) Committed(t testing.TB, topic string) (all []*kgo.Record) {
	t.Helper()
	for line := range bytes.Lines(output(t, a.java("Consume.java", a.addr, topic))) {
		var parts [3][]byte
		for i, text := range bytes.SplitN(line, []byte(" "), len(parts)) {
			var err error
			parts[i], err = base64.StdEncoding.AppendDecode(nil, text)
			targettest.Must(t, err)
		}
		all = append(all, &kgo.Record{Headers: []kgo.RecordHeader{{Key: "shoal-id", Value: parts[0]}}, Key: parts[1], Value: parts[2]})
	}
	return all
}

// Committed returns the committed records of a topic of kfake. It finds the end of each partition by a record
// without a key.
func Committed(t testing.TB, fake *kfake.Cluster, topic string) (all []*kgo.Record) {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(fake.ListenAddrs()...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableIdempotentWrite(),
		kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100*time.Millisecond))
	targettest.Must(t, err)
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	ends := map[int32]int64{}
	for i := range fake.PartitionInfos(topic) {
		end := &kgo.Record{Topic: topic, Partition: int32(i)}
		targettest.Must(t, client.ProduceSync(ctx, end).FirstErr())
		ends[end.Partition] = end.Offset
	}
	for len(ends) > 0 {
		fetches := client.PollFetches(ctx)
		targettest.Must(t, fetches.Err())
		for r := range fetches.RecordsAll() {
			if r.Key != nil {
				all = append(all, r)
			} else if r.Offset == ends[r.Partition] {
				delete(ends, r.Partition)
			}
		}
	}
	return all
}
