#!/usr/bin/env bash
# Generates the Go code of every .proto file beside it and in peer.
# Needs protoc; its plugins are tools of go.mod, and internal/protoc-gen-shoal.
set -euo pipefail
cd "$(dirname "$0")"
bin=$(mktemp -d)
trap 'rm -rf "$bin"' EXIT
# Without -buildvcs=false, a plugin writes the commit into each file.
go build -buildvcs=false -o "$bin" google.golang.org/protobuf/cmd/protoc-gen-go \
	google.golang.org/grpc/cmd/protoc-gen-go-grpc \
	github.com/shoalmq/shoal/proto/internal/protoc-gen-shoal
protoc --plugin="$bin/protoc-gen-go" --plugin="$bin/protoc-gen-shoal" \
	-I . --go_out=. --go_opt=paths=source_relative \
	--shoal_out=. --shoal_opt=paths=source_relative \
	./*.proto
# A server need not embed defaults, so the compiler finds a call that lacks its method.
protoc --plugin="$bin/protoc-gen-go" --plugin="$bin/protoc-gen-go-grpc" \
	-I . --go_out=. --go_opt=paths=source_relative \
	--go-grpc_out=. --go-grpc_opt=paths=source_relative,require_unimplemented_servers=false \
	peer/*.proto
