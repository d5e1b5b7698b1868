# make run    a node on 127.0.0.1:1883 with its store in ./data
# make test   everything that must pass, after installing what it needs
# The other targets are parts of these, or longer runs of the same tests.

GO          ?= go
STATICCHECK  = honnef.co/go/tools/cmd/staticcheck@v0.8.2
GOVULNCHECK  = golang.org/x/vuln/cmd/govulncheck@v1.11.0
HELM         = helm.sh/helm/v3/cmd/helm@v3.22.1 helm.sh/helm/v4/cmd/helm@v4.3.2
FUZZTIME    ?= 20s

# Tests of whole processes time things; the race detector would slow them
# twentyfold on two cores and sees only one process anyway.
PROCESS_TESTS = ./cmd/shoal/e2e/...

# Tests with several nodes in one process mostly wait, for elections and leases, so eight of
# them share two cores. Under the race detector two cores are too few for all of them: make
# test gives it the scenarios that do most at a time, make race all.
CLUSTER_TESTS = ./cluster ./cmd/shoal/conformance

# These packages have no goroutines, so the race detector would find nothing and slow them
# tenfold. Their few tests that start some have Beside in their names.
PLAIN_TESTS   = ./cluster/shard/... ./cluster/directory ./cluster/lease ./cluster/stream ./broker/topic ./broker/session ./broker/packet

RACED         = ^TestScenario(Random|QoS2|Shared|Wills|ReplayLive|FrozenOwner)$$|Beside

# These tests take one step after the other, very many times, or read files of this repository.
# The race detector makes them take minutes, so only make race gives them to it.
SINGLE_PACKAGES = ./storage ./broker ./broker/auth ./cmd/shoal
SINGLE_TESTS    = LogAgainstModel StateAgainstModel EveryRowIsCovered FlippedBits FlippedHeaders TornCheckpoint TornLog PowerCutAfterKill \
                  TopicsTakeBoundedMemory ReplayLarge CutAtEveryByte Passwords PasswordsReload PasswordsWithByteOrderMark PasswordsStandIn \
                  IdleConnections User Links TestsOfPages CommandsOfPages ChartRefuses ChartStarts
SINGLE          = ^Test($(subst $() ,|,$(SINGLE_TESTS)))$$

# The other packages wait for clocks and disks as well: four at a time keep two cores busy.
# The slowest begin first.
OTHER_TESTS   = -p 4 -parallel 4 ./storage ./cmd/shoal ./broker $$($(GO) list ./... | grep -vxF "$$($(GO) list $(PROCESS_TESTS) $(CLUSTER_TESTS) $(PLAIN_TESTS))")

# A package that takes this long hangs: several times what the slowest takes on two
# cores that have other work as well.
HANGS = 1h

# The race detector needs a C compiler; .ci/setup installs one where it can.
RACE = $(if $(shell command -v $$($(GO) env CC)),-race)

.PHONY: run build test test-clusters test-plain test-raced test-processes test-analyses setup check format vet lint generated licences notice tidy proto console bench microbench chaos e2e-k8s race fuzz vuln openapi release helm-check clean

run: build
	bin/shoal serve --data-dir ./data

build:
	$(GO) build -trimpath -o bin/shoal ./cmd/shoal

# Tests that often wait run beside work that never does.
test: setup format tidy generated licences
	$(MAKE) --no-print-directory -j2 test-clusters test-plain
	$(MAKE) --no-print-directory test-raced
	$(MAKE) --no-print-directory -j2 test-processes test-analyses

test-clusters:
	$(TEST) -parallel 8 -skip '$(RACED)' $(CLUSTER_TESTS)

test-plain:
	$(TEST) -p 1 -skip '$(RACED)' $(PLAIN_TESTS)
	$(TEST) -p 1 -run '$(SINGLE)' $(SINGLE_PACKAGES)

test-raced:
	$(TEST) $(RACE) -skip '$(SINGLE)' $(OTHER_TESTS)
	$(TEST) $(RACE) -run '$(RACED)' ./cluster ./cluster/shard

test-processes:
	$(TEST) -parallel 6 $(PROCESS_TESTS)

test-analyses:
	nice $(MAKE) --no-print-directory vet lint

# The tests are vetted with everything else.
TEST = $(GO) test -vet=off -shuffle=on -timeout $(HANGS)

setup:
	.ci/setup

# check looks without running: format, vet, linter, tidy module, generated code.
# The import floors are a test: cmd/shoal/floors_test.go.
check: format vet lint tidy generated licences

format:
	@unformatted=$$(gofmt -l $$(git ls-files -co --exclude-standard '*.go')); \
	if [ -n "$$unformatted" ]; then echo "run gofmt -w on: $$unformatted"; exit 1; fi

vet:
	$(GO) vet ./...
	$(GO) vet $(RACE) ./broker/lockorder

lint:
	$(GO) run $(STATICCHECK) ./...

tidy:
	$(GO) mod tidy -diff

generated:
	.ci/check-generated

proto:
	proto/generate.sh

# console builds what browsers load from the sources in web. It needs npm; go build does not.
console:
	cd cmd/shoal/console/web && npm ci --silent && npm run --silent build

licences:
	@.ci/notice | cmp -s - NOTICE || { echo "NOTICE lacks licences of what is linked in: run make notice"; exit 1; }

notice:
	.ci/notice >NOTICE

# bench measures Shoal beside other brokers, and writes docs/PERFORMANCE.md, which says how to
# choose what is measured. BENCH has flags.
bench:
	$(GO) build -trimpath -buildvcs=auto -o bin/ ./cmd/shoal ./cmd/bench
	bin/bench $(BENCH)

# microbench runs the benchmarks of single functions.
microbench:
	$(GO) test -run '^$$' -bench . -benchmem ./...

# chaos is the long run of what make test does briefly: nodes are killed,
# frozen and cut off under load.
chaos:
	SHOAL_CHAOS=long $(GO) test -count=1 -timeout 2h -v -run 'TestChaos|TestOrder' ./cmd/shoal/e2e/...
	SHOAL_CHAOS=long $(GO) test -count=1 -timeout 2h -run 'TestScenario|TestBacklog' ./cluster ./cluster/shard
	SHOAL_CHAOS=long $(GO) test -count=1 -timeout 2h ./cmd/shoal/conformance

# e2e-k8s tries the chart on the Kubernetes of KUBECONFIG, see docs/TESTING.md. The
# programs are static: their images have nothing else.
e2e-k8s:
	CGO_ENABLED=0 $(GO) test -count=1 -timeout 4h -v -run TestKubernetes ./cmd/shoal/e2e

# race is what make test runs without the race detector, except whole processes: an hour on
# two cores.
race: setup
	$(GO) test $(RACE) -shuffle=on -p 1 -timeout 2h $(CLUSTER_TESTS) $(PLAIN_TESTS)
	$(GO) test $(RACE) -shuffle=on -timeout $(HANGS) -run '$(SINGLE)' $(SINGLE_PACKAGES)

# fuzz runs every fuzz target for FUZZTIME.
fuzz:
	@$(GO) list ./... | while read -r pkg; do \
		for target in $$($(GO) test -list '^Fuzz' "$$pkg" | grep '^Fuzz'); do \
			echo "$$pkg $$target"; \
			$(GO) test -run '^$$' -fuzz "^$$target\$$" -fuzztime $(FUZZTIME) "$$pkg" || exit 1; \
		done; \
	done

# vuln looks for known vulnerabilities in code that is used. It is not part of check:
# it takes a minute and asks vuln.go.dev, which not every machine reaches (GOVULNDB
# names a copy); then it fails and says so.
vuln:
	$(GO) run $(GOVULNCHECK) ./cmd/shoal

# release makes bin/release: programs, lists of their modules, checksums.
release:
	.ci/release $(VERSION)

# openapi checks the document of the HTTP API as others would. It is not part of check: npx
# downloads the program.
openapi:
	npx --yes @redocly/cli@2.83.0 lint cmd/shoal/admin/openapi.json

# helm-check is not part of test: compiling helm takes more than a minute.
helm-check:
	GO="$(GO)" .ci/helm-check $(HELM)

clean:
	rm -rf bin
