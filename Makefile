# make run        a node on 127.0.0.1:1883 with its store in ./data
# make test       the fast tests, for every change; it needs only Go. PACKAGES=./cluster/... chooses packages, also slow ones;
#                 AGAIN=1 uses no earlier result
# make test-full  the rest of what must pass, after installing what it needs
# make stress     the tests that are new or changed, again and again: make stress SINCE=HEAD~3 STRESSTIME=1m
# make sim        whole nodes under faults in virtual time: make sim SIM='-time=15m -jobs=2'
# make test-long  long tests, and new seeds of the simulator

GO          ?= go
STATICCHECK  = honnef.co/go/tools/cmd/staticcheck@v0.8.2
GOVULNCHECK  = golang.org/x/vuln/cmd/govulncheck@v1.11.0
HELM         = helm.sh/helm/v3/cmd/helm@v3.22.2 helm.sh/helm/v4/cmd/helm@v4.3.3
WEB          = cmd/shoal/internal/api/console/web
FUZZTIME    ?= 20s
SIM         ?= -time=5m
INTEROP     ?= all
SINCE       ?= main
STRESSTIME  ?= 5m
NO_DWARF     = -gcflags=github.com/shoalmq/shoal/...=-dwarf=false

# Tests say themselves to which size they belong, and how they are run: see docs/contributing.md#testing.
RUNTEST = $(GO) run ./cmd/internal/runtest

# Virtual time needs these flags: see cluster/test/worldtest.
GOTEST = $(GO) test -tags=virtualtime -ldflags=-checklinkname=0

# The parts of test-full that run tests. cmd/internal/runtest/plan.go says which tests each has.
TEST_PARTS = test-slow test-race test-processes test-clients test-databases test-browser test-upgrades

# The usual folder of macOS is too long for the paths of Unix sockets.
ifeq ($(shell uname),Darwin)
export TMPDIR := /tmp
endif

# Nobody debugs the programs that these targets build, and without DWARF they compile a sixth faster.
# All of them set it, so that they share the build cache.
quick test test-full $(TEST_PARTS) test-run test-compile test-analyses test-long stress race chaos sim check surface vet lint: \
	export GOFLAGS := $(filter-out $(NO_DWARF),$(shell $(GO) env GOFLAGS)) $(NO_DWARF)

# Property tests judge each commit by the same cases. make stress, make race and make chaos draw new ones.
SEEDED = RAPID_SEED=$${RAPID_SEED:-1}

# The race detector needs a C compiler; .ci/setup installs one where it can.
RACE = $(if $(shell command -v $$($(GO) env CC)),-race)

.PHONY: run build quick test test-full $(TEST_PARTS) test-sources test-compile test-run test-analyses test-long stress setup check surface format vet lint generated licences notice tidy proto console console-check pictures bench microbench chaos sim interop e2e-k8s race fuzz vuln openapi release install-check portable helm-check clean

run: build
	bin/shoal serve --data-dir ./data

build:
	$(GO) build -trimpath -o bin/shoal ./cmd/shoal

# The introduction is here, because runtest itself has to be compiled first.
test:
ifndef PACKAGES
	@echo "make test runs the fast tests, the rules of MQTT, a test of each promise, and three real nodes under kill -9."
	@echo "The first run compiles Shoal and its libraries: expect about a quarter of an hour of CPU time, divided among your cores."
	@echo "Later runs repeat only the real nodes, and the tests that a change can affect."
endif
	$(SEEDED) $(RUNTEST) $(if $(AGAIN),-again )short $(PACKAGES)

quick: test

# Cheap checks come first. Vet and the linters run beside the tests in virtual time, which they cannot disturb.
test-full: test-sources test-compile
	@$(MAKE) --no-print-directory -j2 test-run test-analyses
	@command -v protoc >/dev/null || echo "Skipped: the check that generated code is current: no protoc"

# Together, test-sources, test-analyses and these are test-full. Each can run on a machine of its own.
$(TEST_PARTS): test-%: setup
	$(SEEDED) $(RUNTEST) full/$*

test-sources: format tidy licences setup generated

# Tests, vet and the linters need the same compiled packages. Beside each other, each would compile them itself.
test-compile:
	GOGC=400 $(GO) list -export -test -tags=virtualtime ./... >/dev/null

test-run:
	$(SEEDED) $(RUNTEST) full

test-analyses:
	@$(MAKE) --no-print-directory vet lint console-check

# A part that fails does not keep the others from running.
test-long:
	.ci/setup long
	$(RUNTEST) long; failed=$$?; $(MAKE) --no-print-directory portable && exit $$failed

# stress looks for tests that fail only now and then.
stress:
	$(RUNTEST) -since='$(SINCE)' -time='$(STRESSTIME)' stress

# race gives the race detector what the other sizes run without it, except whole processes.
race: setup
	$(RUNTEST) race

# chaos is the long run of what make test-full does briefly: more kills under load, more random
# commands and crashes, and the rules of MQTT on five nodes.
chaos: setup
	$(RUNTEST) chaos

# sim runs new seeds of the simulator, or one seed again. SIM has flags: see docs/contributing.md#testing.
sim:
	cd cmd/shoal/test/sim && $(GOTEST) -count=1 -timeout=0 -run '^TestSearch$$' $(SIM)

setup:
	.ci/setup

# check starts no node: format, vet, linters, tidy module, generated code, the surface.
# The import floors are a test: cmd/shoal/floors_test.go.
check: format vet lint console-check tidy generated licences surface

# surface fails if a flag, key, metric or other name of the last release is gone.
surface:
	$(GOTEST) -run '^TestSurface' ./cmd/shoal ./cmd/shoal/internal/... ./cmd/shoal/test/surfacetest

format:
	@unformatted=$$(.ci/files | grep '\.go$$' | xargs gofmt -l) || exit 1; \
	if [ -n "$$unformatted" ]; then echo "run gofmt -w on: $$unformatted"; exit 1; fi

vet:
	$(GO) vet -tags=virtualtime ./...
	$(GO) vet $(RACE) ./broker/lockorder

lint:
	.ci/lint $(STATICCHECK)
	.ci/fix

tidy:
	$(GO) mod tidy -diff

generated:
	.ci/check-generated

proto:
	proto/generate.sh

# console builds what browsers load from the sources in web. It needs npm; go build does not.
console: $(WEB)/node_modules/.installed
	cd $(WEB) && npm run --silent build

# console-check runs the TypeScript compiler and ESLint. eslint.config.js lists the files that they leave out.
console-check: $(WEB)/node_modules/.installed
	cd $(WEB) && npm run --silent check

# pictures takes docs/console*.png from the demo. It needs Chromium, and runs for a minute.
pictures:
	SHOAL_SCREENSHOTS='$(CURDIR)/docs' $(GOTEST) -count=1 -run '^TestPictures$$' ./cmd/shoal/test/e2e

$(WEB)/node_modules/.installed: $(WEB)/package-lock.json
	@command -v npm >/dev/null || .ci/setup
	cd $(WEB) && npm ci --silent
	@touch $@

licences:
	@.ci/notice | cmp -s - NOTICE || { echo "NOTICE lacks licences of what is linked in: run make notice"; exit 1; }

notice:
	.ci/notice >NOTICE

# bench measures Shoal beside other brokers, and writes docs/benchmarks.md, which says how to
# choose what is measured. BENCH has flags. With MEASURE it runs measurements of Shoal alone by
# name, such as those of docs/performance.md: make bench MEASURE=list.
bench:
ifdef MEASURE
	$(RUNTEST) measure $(foreach name,$(MEASURE),'$(name)')
else
	$(GO) build -trimpath -buildvcs=auto -o bin/ ./cmd/shoal ./cmd/bench
	bin/bench $(BENCH)
ifndef BENCH
	$(RUNTEST) measure Commands >bin/commands.txt
	bin/bench -render -commands bin/commands.txt
endif
endif

# microbench runs the benchmarks of single functions.
microbench:
	$(GOTEST) -run '^$$' -bench . -skip '^BenchmarkMeasure' -benchmem ./...

# interop installs other people's software, and compares what it does with Shoal and with
# Mosquitto. INTEROP chooses programs: make interop INTEROP='node-red spring'. With kafka, a connector
# writes to Apache Kafka.
interop:
	SHOAL_INTEROP='$(filter all kafka,$(or $(INTEROP),all))' $(GO) test -count=1 -timeout 1h -v -run '^TestInterop$$' ./cmd/shoal/internal/connector/kafka
	$(if $(filter all kafka,$(or $(INTEROP),all)),SHOAL_INTEROP=kafka $(GO) test -count=1 -timeout 1h -v -run '^TestConnectorExactlyOnce$$' ./cmd/shoal/test/e2e)
	SHOAL_INTEROP='$(filter-out kafka haproxy nginx,$(or $(INTEROP),all))' $(GO) test -count=1 -timeout 3h -v -run '^TestInterop$$' ./cmd/shoal/test/e2e
	SHOAL_INTEROP='$(or $(INTEROP),all)' $(GO) test -count=1 -timeout 1h -v -run '^TestProx(iesOfTheManual|yWithDefaults)$$' ./cmd/shoal/test/e2e

# e2e-k8s tries the chart on the Kubernetes of KUBECONFIG, see docs/contributing.md#testing. The
# programs are static: their images have nothing else.
e2e-k8s:
	@[ -n "$$SHOAL_K8S_LOAD" ] || { echo "set SHOAL_K8S_LOAD: see the comment of TestKubernetes"; exit 1; }
	CGO_ENABLED=0 $(GO) test -count=1 -timeout 4h -v -run TestKubernetes ./cmd/shoal/test/e2e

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

# release makes bin/release: archives, packages, the chart, lists of modules, checksums.
#   make release VERSION=v1.2.3 PLATFORMS='linux/amd64 darwin/arm64'
release:
	.ci/release $(VERSION)

# install-check installs the .deb and the program with go install, builds the image, and uses them. It needs root and buildah.
install-check:
	.ci/install-check

# portable runs the code that macOS has in place of Linux's own, on either system.
portable:
	$(GOTEST) -tags=portable,virtualtime -short -count=1 -vet=off ./broker ./broker/listener ./broker/transport ./storage/... \
		./cluster/internal/network/raftnet ./cluster/task ./cmd/shoal/internal/cli/operate ./cmd/shoal/internal/cli/pubsub
	$(GO) build -tags portable -trimpath -o bin/shoal-portable ./cmd/shoal
	.ci/smoke bin/shoal-portable

# openapi checks the document of the HTTP API as others would. It is not part of check: npx
# downloads the program.
openapi:
	npx --yes @redocly/cli@2.83.0 lint cmd/shoal/internal/api/openapi.json

# helm-check is not part of test-full: compiling helm takes more than a minute.
helm-check:
	GO="$(GO)" .ci/helm-check $(HELM)

clean:
	rm -rf bin
