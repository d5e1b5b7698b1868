# shellcheck shell=bash

#: before shoal connector add
/opt/e2e manual-kafka 10.0.0.100:9092 plant &
await listens kafka 9092
